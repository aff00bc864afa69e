// member HOST:PORT PROTOCOL : prints the first record of "orders" that it gets in the group "far".
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	options := map[string][]kgo.Opt{
		"classic":  {kgo.ConsumerGroup("far")},
		"consumer": {kgo.ConsumerGroup("far"), kgo.ServerSideBalancer(), kgo.Balancers(kgo.RangeBalancer())},
		"share":    {kgo.ShareGroup("far")},
	}[os.Args[2]]
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(os.Args[1]), kgo.ConsumeTopics("orders"))...)
	for err == nil {
		fetches := client.PollFetches(context.Background())
		if err = fetches.Err(); err == nil && !fetches.Empty() {
			fmt.Println(string(fetches.Records()[0].Value))
			return
		}
	}
	log.Fatal(err)
}
