// client BOOTSTRAP TOPIC : what client.py does, with franz-go.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const patience = 5 * time.Minute

var (
	ctx           = context.Background()
	producer      *kgo.Client
	transactional sync.Map
)

func main() {
	producer = newClient()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		go func() {
			if result, err := carryOut(words[1], words[2:]); err != nil {
				fmt.Println("failed", words[0], strings.ReplaceAll(err.Error(), "\n", " "))
			} else {
				fmt.Println("done", words[0], result)
			}
		}()
	}
}

func carryOut(verb string, arguments []string) (int64, error) {
	switch verb {
	case "produce":
		return deliver(producer, arguments[0], arguments[1])
	case "begin":
		return 0, begin(arguments[0], arguments[1], strings.Split(arguments[2], ","))
	case "commit", "abort":
		client, _ := transactional.Load(arguments[0])
		return 0, client.(*kgo.Client).EndTransaction(ctx, verb == "commit")
	case "consume":
		consume(arguments[0])
	}
	return 0, fmt.Errorf("unknown order %s", verb)
}

func newClient(own ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(own,
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...),
		kgo.DefaultProduceTopic(os.Args[2]),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(100*time.Millisecond),
		kgo.RequestTimeoutOverhead(5*time.Second),
		kgo.RequestRetries(10_000),
		kgo.RetryTimeout(patience),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, nil)),
	)...)
	if err != nil {
		panic(err)
	}
	return client
}

func deliver(through *kgo.Client, value, partition string) (int64, error) {
	index, _ := strconv.Atoi(partition)
	record, err := through.ProduceSync(ctx, &kgo.Record{Partition: int32(index), Value: []byte(value)}).First()
	return record.Offset, err
}

func begin(id, value string, partitions []string) error {
	stored, isKnown := transactional.Load(id)
	if !isKnown {
		stored = newClient(kgo.TransactionalID(id), kgo.TransactionTimeout(patience))
		transactional.Store(id, stored)
	}
	client := stored.(*kgo.Client)
	if err := client.BeginTransaction(); err != nil {
		return err
	}
	for _, partition := range partitions {
		if _, err := deliver(client, value, partition); err != nil {
			return err
		}
	}
	return nil
}

func consume(group string) {
	client := newClient(kgo.ConsumerGroup(group), kgo.ConsumeTopics(os.Args[2]), kgo.DisableAutoCommit(),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(500*time.Millisecond))
	last, isCommitted := map[int32]*kgo.Record{}, true
	for {
		polling, done := context.WithTimeout(ctx, 200*time.Millisecond)
		client.PollFetches(polling).EachRecord(func(record *kgo.Record) {
			fmt.Println("read", group, string(record.Value))
			if before := last[record.Partition]; before == nil || before.Offset < record.Offset {
				last[record.Partition] = record
			}
			isCommitted = false
		})
		done()
		if isCommitted {
			continue
		}
		var records []*kgo.Record
		for _, record := range last {
			records = append(records, record)
		}
		if err := client.CommitRecords(ctx, records...); err != nil {
			fmt.Fprintln(os.Stderr, group, err)
			continue
		}
		isCommitted = true
		for _, record := range records {
			fmt.Println("committed", group, record.Partition, record.Offset+1)
		}
	}
}
