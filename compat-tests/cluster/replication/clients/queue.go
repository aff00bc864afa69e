// load BOOTSTRAP TOPIC GROUP : the workers of a share group, until the input ends. deliveries.py explains what they print.
package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	workerCount   = 4
	shareFetchKey = 78
	flushTimeout  = 15 * time.Second
)

type worker struct {
	name   string
	client *kgo.Client
	mutex  sync.Mutex
	// By partition: whether all acknowledgements that were answered since the last call of takeResults have succeeded.
	results map[int32]bool
}

// The client's own hook reports a request only after it is written, which would be too late to order it.
type announcingConn struct {
	net.Conn
	worker string
}

func (c announcingConn) Write(request []byte) (int, error) {
	if binary.BigEndian.Uint16(request[4:]) == shareFetchKey {
		say("fetching", c.worker)
	}
	return c.Conn.Write(request)
}

func runWorkers(group string) {
	working, stop := context.WithCancel(ctx)
	var workers sync.WaitGroup
	for number := range workerCount {
		// A slow worker holds locks when a fault strikes, and a quick one has requests under way.
		workers.Go(func() { newWorker(group, number).work(working, time.Duration(number)*100*time.Millisecond) })
	}
	io.Copy(io.Discard, os.Stdin)
	stop()
	workers.Wait()
}

func newWorker(group string, number int) *worker {
	w := &worker{name: fmt.Sprint("worker-", number), results: map[int32]bool{}}
	// With one fetch at a time, a record is known to come from the worker's last.
	options := []kgo.Opt{kgo.ShareGroup(group), kgo.ConsumeTopics(os.Args[2]), kgo.MaxConcurrentFetches(1),
		kgo.FetchMaxWait(200 * time.Millisecond), kgo.Dialer(w.dial), kgo.WithHooks(w), kgo.ShareAckCallback(w.addResults)}
	if number%2 == 0 {
		options = append(options, kgo.ShareMaxRecords(15), kgo.ShareMaxRecordsStrict())
	}
	w.client = newClient(options...)
	return w
}

func (w *worker) dial(dialing context.Context, network, address string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: 5 * time.Second}).DialContext(dialing, network, address)
	if err != nil {
		return nil, err
	}
	return announcingConn{conn, w.name}, nil
}

func (w *worker) OnFetchRecordBuffered(record *kgo.Record) {
	say("delivered", w.name, record.Partition, record.Offset, string(record.Value))
}

func (w *worker) addResults(_ *kgo.Client, results kgo.ShareAckResults) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	for _, result := range results {
		if result.Err != nil {
			say("error", w.name, "acknowledging:", result.Err)
			w.results[result.Partition] = false
		} else if _, isKnown := w.results[result.Partition]; !isKnown {
			w.results[result.Partition] = true
		}
	}
}

func (w *worker) takeResults() (results map[int32]bool) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	results, w.results = w.results, map[int32]bool{}
	return results
}

func (w *worker) work(working context.Context, delay time.Duration) {
	defer w.client.Close()
	for working.Err() == nil {
		fetches := w.client.PollFetches(working)
		if err := fetches.Err(); err != nil && working.Err() == nil {
			say("error", w.name, err)
		}
		time.Sleep(delay)
		w.acknowledge(fetches.Records())
	}
}

// Releases leave unfinished records between finished ones, so that the stored state is more than a start offset.
func verdict(record *kgo.Record) kgo.AckStatus {
	switch {
	case record.Offset%5 == 0 && record.DeliveryCount() < 3:
		return kgo.AckRelease
	case record.Offset%7 == 0:
		return kgo.AckReject
	}
	return kgo.AckAccept
}

func (w *worker) acknowledge(records []*kgo.Record) {
	w.takeResults()
	var finishing []*kgo.Record
	for _, record := range records {
		if verdict(record) != kgo.AckRelease {
			say("finishing", record.Partition, record.Offset, verdict(record))
			finishing = append(finishing, record)
		}
		record.Ack(verdict(record))
	}
	// After a retriable error, franz-go before 1.22.4 sends an acknowledgement again only with a fetch, which waits for a poll.
	flushing, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	if err := w.client.FlushAcks(flushing); err != nil {
		say("error", w.name, "flushing:", err)
		return
	}
	hasSucceeded := w.takeResults()
	for _, record := range finishing {
		if hasSucceeded[record.Partition] {
			say("finished", record.Partition, record.Offset)
		}
	}
}
