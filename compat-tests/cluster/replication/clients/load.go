// load BOOTSTRAP TOPIC : what librdkafka.py does, with franz-go.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	patience = 5 * time.Minute
	group    = "franz-go-reader"
)

var (
	ctx     = context.Background()
	pauseMs atomic.Int64
	// Holds a channel that is closed when the pause changes.
	pauseChanged atomic.Value
)

type writer struct {
	name   string
	client *kgo.Client
	number int
}

func main() {
	if len(os.Args) > 3 {
		runWorkers(os.Args[3])
		return
	}
	pauseChanged.Store(make(chan struct{}))
	go write("plain", kgo.DisableIdempotentWrite())
	go write("idempotent")
	go write("transactional", kgo.TransactionalID("franz-go"), kgo.TransactionTimeout(patience))
	go read()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		pause, _ := strconv.ParseInt(lines.Text(), 10, 64)
		pauseMs.Store(pause)
		close(pauseChanged.Swap(make(chan struct{})).(chan struct{}))
	}
}

func waitForChange(limit time.Duration) {
	select {
	case <-pauseChanged.Load().(chan struct{}):
	case <-time.After(limit):
	}
}

func say(words ...any) {
	fmt.Println(strings.ReplaceAll(fmt.Sprintln(words...), "\n", " "))
}

func newClient(own ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(own,
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...),
		kgo.DefaultProduceTopic(os.Args[2]),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(250*time.Millisecond),
		kgo.MetadataMaxAge(3*time.Second),
		kgo.RequestTimeoutOverhead(5*time.Second),
		kgo.RequestRetries(10_000),
		kgo.RetryTimeout(patience),
		kgo.RetryBackoffFn(func(int) time.Duration { return 250 * time.Millisecond }),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, nil)),
	)...)
	if err != nil {
		panic(err)
	}
	return client
}

func write(mode string, options ...kgo.Opt) {
	w := writer{name: "franz-go-" + mode}
	for {
		w.client = newClient(options...)
		say("error", w.name, w.writeUntilError(mode == "transactional"))
		w.client.Close()
		time.Sleep(500 * time.Millisecond)
	}
}

func (w *writer) writeUntilError(isTransactional bool) error {
	for {
		if pauseMs.Load() == 0 {
			if err := w.client.Flush(ctx); err != nil {
				return err
			}
			say("resting", w.name)
		}
		for pauseMs.Load() == 0 {
			waitForChange(time.Second)
		}
		w.number++
		unit := fmt.Sprintf("%s/%d", w.name, w.number)
		if !isTransactional {
			w.send(unit, func(*kgo.Record, error) {})
		} else if err := w.transact(unit); err != nil {
			return err
		}
		waitForChange(time.Duration(pauseMs.Load()) * time.Millisecond)
	}
}

func (w *writer) send(unit string, done func(*kgo.Record, error)) {
	for place := range 3 {
		value, partition := fmt.Sprintf("%s/%d", unit, place), (w.number+place/2)%3
		say("sent", value, partition)
		record := &kgo.Record{Partition: int32(partition), Value: []byte(value)}
		w.client.Produce(ctx, record, func(record *kgo.Record, err error) {
			if err == nil {
				say("acked", value, record.Offset)
			} else {
				say("error", value, err)
			}
			done(record, err)
		})
	}
}

func (w *writer) transact(unit string) error {
	if err := w.client.BeginTransaction(); err != nil {
		return err
	}
	results := make(chan error, 3)
	w.send(unit, func(_ *kgo.Record, err error) { results <- err })
	if err := errors.Join(<-results, <-results, <-results, w.client.Flush(ctx)); err != nil {
		return err
	}
	outcome := "aborted"
	if w.number%4 != 0 {
		outcome = "committed"
		say("committing", unit)
	}
	if err := w.client.EndTransaction(ctx, outcome == "committed"); err != nil {
		return err
	}
	say(outcome, unit)
	return nil
}

func read() {
	client := newClient(kgo.ConsumerGroup(group), kgo.ConsumeTopics(os.Args[2]), kgo.DisableAutoCommit(),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(time.Second))
	highest, unstored := map[int32]int64{}, map[int32]*kgo.Record{}
	for {
		polling, done := context.WithTimeout(ctx, time.Second)
		fetches := client.PollFetches(polling)
		done()
		fetches.EachError(func(_ string, _ int32, err error) {
			// The client joins again by itself after it has lost its session.
			var lostSession *kgo.ErrGroupSession
			if !errors.Is(err, context.DeadlineExceeded) && !errors.As(err, &lostSession) {
				say("error", group, err)
			}
		})
		fetches.EachRecord(func(record *kgo.Record) {
			say("read", group, record.Partition, record.Offset, string(record.Value))
			if record.Offset >= highest[record.Partition] {
				highest[record.Partition], unstored[record.Partition] = record.Offset+1, record
			}
		})
		if len(unstored) > 0 {
			store(client, unstored)
		}
		time.Sleep(time.Second)
	}
}

func store(client *kgo.Client, last map[int32]*kgo.Record) {
	var records []*kgo.Record
	for _, record := range last {
		say("storing", group, record.Partition, record.Offset+1)
		records = append(records, record)
	}
	if err := client.CommitRecords(ctx, records...); err != nil {
		fmt.Fprintln(os.Stderr, group, err)
		return
	}
	for _, record := range records {
		say("stored", group, record.Partition, record.Offset+1)
	}
	clear(last)
}
