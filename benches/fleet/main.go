// A fleet of ordinary applications: producers at a fixed rate, and consumers at the end of the log.
//
// Latency counts from the time at which a record was due, so a stall is not hidden. The program prints the line
// "measuring" after its ramp-up, and at the end a JSON object with the milliseconds at each percentile.
package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math"
	"math/rand"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	brokers    = flag.String("brokers", "", "bootstrap servers")
	mirror     = flag.String("mirror", "", "a broker from which consumers read instead")
	topic      = flag.String("topic", "", "a topic that exists")
	partitions = flag.Int("partitions", 1, "the topic's partitions")
	producers  = flag.Int("producers", 1, "clients that take turns to produce")
	consumers  = flag.Int("consumers", 1, "clients that share the partitions; with 0, latency ends at the acknowledgement")
	rate       = flag.Int("rate", 1000, "records a second")
	size       = flag.Int("size", 1000, "bytes of a value")
	seconds    = flag.Int("seconds", 20, "the time after the ramp-up")
	lingerMs   = flag.Int("linger-ms", 0, "how long a producer waits for more records")
	sessions   = flag.Bool("sessions", true, "whether consumers use fetch sessions")
	lz4        = flag.Bool("lz4", false, "whether producers compress")
	fromEnd    = flag.Bool("from-end", false, "whether consumers skip earlier records; on a slow broker they may then miss new ones")
	p99Max     = flag.Duration("p99-max", time.Hour, "the run ends as soon as its 99th percentile is sure to be above this")
)

const (
	rampUpSeconds = 3
	// Records that have not arrived this long after the last was due count as overdue by that much.
	patience = 60 * time.Second
	// Each bucket of the histogram is this much wider than the one before.
	bucketFactor = 1.01
	// The values repeat only after more bytes than any codec's window holds in a batch.
	valuePoolBytes = 8 << 20
)

type histogram struct {
	start time.Time
	count atomic.Int64
	// The records that took longer than p99Max.
	lateCount atomic.Int64
	buckets   [2400]atomic.Int64
}

// A record's key has the start of its run, and the time after that at which the record was due.
func (h *histogram) key(due time.Duration) []byte {
	key := binary.BigEndian.AppendUint64(make([]byte, 0, 16), uint64(h.start.UnixNano()))
	return binary.BigEndian.AppendUint64(key, uint64(due))
}

func (h *histogram) add(record *kgo.Record) {
	if len(record.Key) != 16 || binary.BigEndian.Uint64(record.Key) != uint64(h.start.UnixNano()) {
		return
	}
	due := time.Duration(binary.BigEndian.Uint64(record.Key[8:]))
	if due >= rampUpSeconds*time.Second {
		microseconds := max(1, (time.Since(h.start) - due).Microseconds())
		h.buckets[int(math.Log(float64(microseconds))/math.Log(bucketFactor))].Add(1)
		h.count.Add(1)
		if microseconds > p99Max.Microseconds() {
			h.lateCount.Add(1)
		}
	}
}

func (h *histogram) millisecondsAt(rank int64) float64 {
	for index := range h.buckets {
		if rank -= h.buckets[index].Load(); rank <= 0 {
			return math.Pow(bucketFactor, float64(index+1)) / 1e3
		}
	}
	return float64(patience.Milliseconds())
}

// Events in JSON, with fixed names, random ids and words from a small vocabulary.
func valuePool() []byte {
	random := rand.New(rand.NewSource(1))
	words := strings.Fields("created paid packed shipped returned green black tea pot cup gift wrap door north south express")
	word := func() string { return words[random.Intn(len(words))] }
	var pool []byte
	for len(pool) < valuePoolBytes+*size {
		pool = fmt.Appendf(pool, `{"order_id":"%016x","customer_id":%d,"timestamp":%d,"status":"%s","product":"%s %s","price":%.2f,"currency":"EUR"},`,
			random.Uint64(), random.Intn(100_000), 1_800_000_000_000+len(pool), word(), word(), word(), 100*random.Float64())
	}
	return pool
}

func connect(seeds string, options ...kgo.Opt) *kgo.Client {
	// By default, a client that meets a partition without its leader waits five seconds.
	options = append(options, kgo.SeedBrokers(strings.Split(seeds, ",")...), kgo.MetadataMinAge(100*time.Millisecond))
	client, err := kgo.NewClient(options...)
	if err != nil {
		log.Fatal(err)
	}
	return client
}

func consume(first int, latencies *histogram) {
	offset := kgo.NewOffset().AtStart()
	if *fromEnd {
		offset = offset.AtEnd()
	}
	own := map[int32]kgo.Offset{}
	for partition := first; partition < *partitions; partition += *consumers {
		own[int32(partition)] = offset
	}
	options := []kgo.Opt{kgo.FetchMaxWait(500 * time.Millisecond), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{*topic: own})}
	if !*sessions {
		options = append(options, kgo.DisableFetchSessions())
	}
	client := connect(cmp.Or(*mirror, *brokers), options...)
	for {
		client.PollFetches(context.Background()).EachRecord(latencies.add)
	}
}

func produce(pool []byte, latencies *histogram) {
	codec := kgo.NoCompression()
	if *lz4 {
		codec = kgo.Lz4Compression()
	}
	var clients []*kgo.Client
	for range *producers {
		clients = append(clients, connect(*brokers, kgo.ProducerLinger(time.Duration(*lingerMs)*time.Millisecond), kgo.ProducerBatchCompression(codec)))
	}
	onAcknowledgement := func(record *kgo.Record, err error) {
		if err != nil {
			log.Fatal(err)
		}
		if *consumers == 0 {
			latencies.add(record)
		}
	}
	for number := range *rate * (rampUpSeconds + *seconds) {
		due := time.Duration(number) * time.Second / time.Duration(*rate)
		time.Sleep(due - time.Since(latencies.start))
		value := pool[number**size%valuePoolBytes:][:*size]
		record := &kgo.Record{Topic: *topic, Key: latencies.key(due), Value: value}
		clients[number%len(clients)].Produce(context.Background(), record, onAcknowledgement)
	}
}

func main() {
	flag.Parse()
	pool := valuePool()
	latencies := &histogram{start: time.Now()}
	for first := range *consumers {
		go consume(first, latencies)
	}
	go produce(pool, latencies)
	time.Sleep(rampUpSeconds * time.Second)
	fmt.Println("measuring")
	total := int64(*rate * *seconds)
	deadline := time.Now().Add(time.Duration(*seconds)*time.Second + patience)
	for latencies.count.Load() < total && latencies.lateCount.Load() <= total/100 && time.Now().Before(deadline) {
		time.Sleep(20 * time.Millisecond)
	}
	result := map[string]float64{"missing": float64(total - latencies.count.Load())}
	for _, percentile := range []float64{50, 90, 99, 99.9, 100} {
		result[fmt.Sprint("p", percentile)] = latencies.millisecondsAt(int64(math.Ceil(percentile / 100 * float64(total))))
	}
	result["seconds"] = time.Since(latencies.start).Seconds() - rampUpSeconds
	if err := json.NewEncoder(os.Stdout).Encode(result); err != nil {
		log.Fatal(err)
	}
}
