// client : what client.py does, with franz-go.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var ctx = context.Background()

func main() {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		count, _ := strconv.Atoi(words[3])
		answer, err := carryOut(words[0], words[1], words[2], count)
		var ofKafka *kerr.Error
		if errors.Is(err, kgo.ErrRecordTimeout) {
			answer = "TIMED_OUT"
		} else if errors.As(err, &ofKafka) {
			answer = ofKafka.Message
		} else if err != nil {
			answer = strconv.Quote(err.Error())
		}
		fmt.Println(answer)
	}
}

func carryOut(verb, bootstrap, name string, count int) (string, error) {
	options := append(map[string][]kgo.Opt{
		"plain": {kgo.DisableIdempotentWrite()},
		"impatient": {kgo.DisableIdempotentWrite(), kgo.RecordDeliveryTimeout(time.Second),
			kgo.ProduceRequestTimeout(100 * time.Millisecond), kgo.RequestTimeoutOverhead(time.Second)},
		"transact": {kgo.TransactionalID(name)},
		"consume":  {kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{name: {0: kgo.NewOffset().At(0)}})},
	}[verb],
		kgo.SeedBrokers(strings.Split(bootstrap, ",")...), kgo.ClientID(name), kgo.MetadataMinAge(10*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond }), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchMaxBytes(512), kgo.ProducerLinger(0))
	client, err := kgo.NewClient(options...)
	if err != nil {
		return "", err
	}
	defer client.Close()
	switch verb {
	case "consume":
		return consume(client, count)
	case "commit":
		return "ok", commit(client, name, count)
	case "transact":
		if err := errors.Join(client.BeginTransaction(), produce(client, name, count)); err != nil {
			return "", err
		}
		return "ok", client.EndTransaction(ctx, kgo.TryCommit)
	}
	return "ok", produce(client, name, count)
}

func produce(client *kgo.Client, topic string, count int) error {
	var records []*kgo.Record
	for value := 0; value < count; value++ {
		// Two such keys do not fit into one batch.
		records = append(records, &kgo.Record{Topic: topic, Key: make([]byte, 250), Value: []byte(strconv.Itoa(value))})
	}
	return client.ProduceSync(ctx, records...).FirstErr()
}

func consume(client *kgo.Client, count int) (string, error) {
	var values []string
	for len(values) < count {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return "", err
		}
		fetches.EachRecord(func(record *kgo.Record) { values = append(values, string(record.Value)) })
	}
	return strings.Join(values, " "), nil
}

// commit sends the request as kadm does, because the client is no member of the group.
func commit(client *kgo.Client, name string, offset int) error {
	lookup := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}
	metadata, err := lookup.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	partitions := []kmsg.OffsetCommitRequestTopicPartition{{Offset: int64(offset), LeaderEpoch: -1}}
	topic := kmsg.OffsetCommitRequestTopic{Topic: name, TopicID: metadata.Topics[0].TopicID, Partitions: partitions}
	request := kmsg.OffsetCommitRequest{Group: name, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{topic}}
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode)
}
