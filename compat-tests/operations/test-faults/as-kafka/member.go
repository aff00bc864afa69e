// member HOST:PORT NAME : reads one record of the topic NAME in the group NAME, and commits it.
package main

import (
	"context"
	"log"
	"os"

	"github.com/IBM/sarama" // setup.sh puts an old release in its place.
)

type handler struct{}

func (handler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (handler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (handler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	session.MarkMessage(<-claim.Messages(), "")
	session.Commit()
	return nil
}

func main() {
	config := sarama.NewConfig()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	group, err := sarama.NewConsumerGroup(os.Args[1:2], os.Args[2], config)
	if err == nil {
		err = group.Consume(context.Background(), os.Args[2:], handler{})
	}
	if err != nil {
		log.Fatal(err)
	}
}
