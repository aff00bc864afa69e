// client : what client.py does, with franz-go.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	ctx   = context.Background()
	topic = os.Args[2]
)

func main() {
	for _, name := range []string{"assigned", "classic", "latest", "kip848"} {
		go consume(name)
	}
	idempotent, transactional := newClient(), newClient(kgo.TransactionalID(topic))
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		producer := transactional
		if words[0] == "produce" {
			producer = idempotent
		}
		if err := carryOut(producer, words[0], words[1:]); err != nil {
			fmt.Println("failed", err)
		} else {
			fmt.Println("done")
		}
	}
}

func newClient(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options,
		// Otherwise the death of a node during a connection's first request is taken for a missing login.
		kgo.AlwaysRetryEOF(),
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...), kgo.MetadataMinAge(10*time.Millisecond),
		kgo.RetryBackoffFn(func(tries int) time.Duration { return time.Duration(min(tries, 25)) * 20 * time.Millisecond }))...)
	if err != nil {
		panic(err)
	}
	return client
}

func carryOut(producer *kgo.Client, verb string, values []string) error {
	if verb == "transact" || verb == "begin" {
		if err := producer.BeginTransaction(); err != nil {
			return err
		}
	}
	var records []*kgo.Record
	for _, value := range values {
		records = append(records, &kgo.Record{Topic: topic, Value: []byte(value)})
	}
	if err := producer.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return err
	}
	if verb == "transact" || verb == "commit" || verb == "abort" {
		return producer.EndTransaction(ctx, verb != "abort")
	}
	return nil
}

func consume(name string) {
	member := []kgo.Opt{kgo.ConsumerGroup(topic + "-" + name), kgo.AutoCommitInterval(500 * time.Millisecond)}
	options := map[string][]kgo.Opt{
		"classic": member,
		"latest":  append(member, kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd())),
		"kip848":  append(member, kgo.ServerSideBalancer(), kgo.Balancers(kgo.RangeBalancer())),
	}[name]
	consumer := newClient(append(options, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))...)
	for {
		fetches := consumer.PollFetches(ctx)
		fetches.EachError(func(_ string, _ int32, err error) {
			// franz-go says that it has found the cut, and goes on.
			if loss := new(*kgo.ErrDataLoss); !errors.As(err, loss) {
				fmt.Println("error", name, err)
			}
		})
		fetches.EachRecord(func(record *kgo.Record) { fmt.Println("record", name, string(record.Value)) })
	}
}
