// copy HOST:PORT NAME START LOG : what copy.py does, with franz-go.
package main

import (
	"context"
	"fmt"
	"math/rand"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	workers      = 2
	batch        = 200
	abortedOneIn = 8
)

var (
	bootstrap, name, start string
	log                    *os.File
)

func main() {
	bootstrap, name, start = os.Args[1], os.Args[2], os.Args[3]
	file, err := os.Create(os.Args[4])
	if err != nil {
		panic(err)
	}
	log = file
	ctx, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	var running sync.WaitGroup
	for number := range workers {
		running.Add(1)
		go func() {
			defer running.Done()
			if err := work(ctx, number); err != nil {
				say("ended %s/%s/%d %s", name, start, number, strings.ReplaceAll(err.Error(), "\n", " "))
			}
		}()
	}
	running.Wait()
}

func say(format string, values ...any) {
	fmt.Fprintf(log, format+"\n", values...)
}

func work(stopping context.Context, number int) error {
	session, err := kgo.NewGroupTransactSession(
		kgo.SeedBrokers(bootstrap),
		kgo.TransactionalID(fmt.Sprintf("copy-%s-%d", name, number)),
		kgo.TransactionTimeout(20*time.Second),
		kgo.ConsumerGroup("copy-"+name),
		kgo.ConsumeTopics("in"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.RequireStableFetchOffsets(),
		kgo.SessionTimeout(3*time.Second),
		kgo.HeartbeatInterval(500*time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.DefaultProduceTopic("out-"+name),
		kgo.ProducerLinger(2*time.Millisecond),
	)
	if err != nil {
		return err
	}
	defer session.Close()
	for count := 1; stopping.Err() == nil; {
		polling, done := context.WithTimeout(stopping, 200*time.Millisecond)
		records := session.PollRecords(polling, batch).Records()
		done()
		if len(records) == 0 {
			continue
		}
		if err := transaction(session, fmt.Sprintf("%s/%s/%d/%d", name, start, number, count), records); err != nil {
			return err
		}
		count++
	}
	return nil
}

func transaction(session *kgo.GroupTransactSession, tag string, records []*kgo.Record) error {
	if err := session.Begin(); err != nil {
		return err
	}
	ctx := context.Background()
	outcome := kgo.AbortingFirstErrPromise(session.Client())
	for place, record := range records {
		value := fmt.Sprintf("%d %s %s %d %d", record.Offset, record.Value, tag, place, len(records))
		session.Produce(ctx, &kgo.Record{Partition: record.Partition, Value: []byte(value)}, outcome.Promise())
	}
	commit := outcome.Err() == nil && rand.Intn(abortedOneIn) != 0
	if commit {
		say("commit %s %d", tag, time.Now().UnixMicro())
	} else {
		say("abort %s", tag)
	}
	committed, err := session.End(ctx, kgo.TransactionEndTry(commit))
	switch {
	case err != nil:
		return err
	case committed:
		say("committed %s", tag)
	case !commit:
		say("aborted %s", tag)
	}
	return nil
}
