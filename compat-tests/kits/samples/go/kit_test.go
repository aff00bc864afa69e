// The Go kit as a project uses it, with franz-go.
package orders

import (
	"errors"
	"fmt"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"example.com/ottla"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const oddText = "a\\b\\u0041 = ü😀 #!:\nnum.partitions=x\\"

func equal(t *testing.T, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %#v, want %#v", got, want)
	}
}

func connect(t *testing.T, broker *ottla.Broker, options ...kgo.Opt) *kgo.Client {
	seeds := kgo.SeedBrokers(strings.Split(broker.BootstrapServers(), ",")...)
	client, err := kgo.NewClient(append(options, seeds, kgo.ClientID("shop"), kgo.DisableIdempotentWrite())...)
	equal(t, err, nil)
	t.Cleanup(client.Close)
	return client
}

func produce(t *testing.T, broker *ottla.Broker) error {
	client := connect(t, broker)
	defer client.Close()
	return client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("sent")}).FirstErr()
}

func recordCount(t *testing.T, broker *ottla.Broker, topic string) int {
	client := connect(t, broker)
	defer client.Close()
	offset := func(timestamp int64) int {
		partition := kmsg.NewListOffsetsRequestTopicPartition()
		partition.Timestamp = timestamp
		request := kmsg.NewPtrListOffsetsRequest()
		request.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{partition}}}
		response, err := request.RequestWith(t.Context(), client)
		equal(t, err, nil)
		equal(t, kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode), nil)
		return int(response.Topics[0].Partitions[0].Offset)
	}
	return offset(-1) - offset(-2)
}

// A doomedTest records why it was ended.
type doomedTest struct {
	testing.TB
	reason chan string
}

func (d doomedTest) Fatalf(format string, args ...any) { d.Fatal(fmt.Sprintf(format, args...)) }

func (d doomedTest) Fatal(args ...any) {
	d.reason <- fmt.Sprint(args...)
	runtime.Goexit()
}

func fails(t *testing.T, words string, call func(testing.TB)) {
	t.Helper()
	doomed := doomedTest{t, make(chan string, 1)}
	go func() {
		defer close(doomed.reason)
		call(doomed)
	}()
	if reason := <-doomed.reason; !strings.Contains(reason, words) {
		t.Errorf("no %q in %q", words, reason)
	}
}

func TestOptionsArriveIntact(t *testing.T) {
	broker := ottla.Start(t, ottla.Options{Topics: []string{"orders:3"}, Settings: map[string]string{"broker.rack": oddText}})
	metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), connect(t, broker))
	equal(t, err, nil)
	equal(t, *metadata.Brokers[0].Rack, oddText)
	equal(t, len(metadata.Topics[0].Partitions), 3)
}

func TestAForkHasItsOwnRegistryWithTheParentsSchemas(t *testing.T) {
	post := func(url string) int {
		response, err := http.Post(url, "application/json", strings.NewReader(`{"schema": "\"int\""}`))
		equal(t, err, nil)
		defer response.Body.Close()
		return response.StatusCode
	}
	broker := ottla.Start(t, ottla.Options{Settings: map[string]string{"listeners": "PLAINTEXT://localhost:0"}})
	equal(t, post(broker.RegistryURL()+"/subjects/orders-value/versions"), 200)
	equal(t, post(broker.Fork(t).RegistryURL()+"/subjects/orders-value"), 200)
	equal(t, post(broker.ForkFrom(t, "start").RegistryURL()+"/subjects/orders-value"), 404)
}

func TestTheBrokerEndsWithItsTest(t *testing.T) {
	var broker *ottla.Broker
	t.Run("owner", func(t *testing.T) {
		broker = ottla.Start(t, ottla.Options{})
		_, err := os.Stat(broker.Ready("data_dir"))
		equal(t, err, nil)
	})
	_, err := os.Stat(broker.Ready("data_dir"))
	equal(t, errors.Is(err, os.ErrNotExist), true)
	equal(t, broker.Stop(), nil)
	fails(t, "has been stopped", func(t testing.TB) { broker.Reset(t) })
}

func TestAMisspeltSettingIsAWarning(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	equal(t, err, nil)
	defer func(stderr *os.File) { os.Stderr = stderr }(os.Stderr)
	os.Stderr = file
	ottla.Start(t, ottla.Options{Settings: map[string]string{"num.partitons": "3"}})
	said, _ := os.ReadFile(file.Name())
	equal(t, strings.Contains(string(said), "did you mean num.partitions"), true)
}

func TestABrokerThatDiedIsReportedAndLeavesNoData(t *testing.T) {
	binary, _ := ottla.Binary()
	script := filepath.Join(t.TempDir(), "ottla")
	equal(t, os.WriteFile(script, fmt.Appendf(nil, "#!/bin/sh\necho $$ >&2; exec %q \"$@\"", binary), 0o700), nil)
	t.Setenv("OTTLA_BIN", script)
	broker, err := ottla.Launch(ottla.Options{})
	equal(t, err, nil)
	var pid int
	_, err = fmt.Sscan(broker.Log(), &pid)
	equal(t, err, nil)
	equal(t, syscall.Kill(pid, syscall.SIGKILL), nil)
	fails(t, "ended with signal: killed", func(t testing.TB) { t.Fatal(broker.Stop()) })
	fails(t, "ended with signal: killed", func(t testing.TB) { broker.Reset(t) })
	_, err = os.Stat(broker.Ready("data_dir"))
	equal(t, errors.Is(err, os.ErrNotExist), true)
}

func TestAPausedBrokerAnswersOnceItIsResumed(t *testing.T) {
	broker := ottla.Start(t, ottla.Options{})
	client := connect(t, broker)
	waitsFor := func(resume func()) {
		answer := make(chan error, 1)
		go func() { answer <- client.Ping(t.Context()) }()
		time.Sleep(100 * time.Millisecond)
		equal(t, len(answer), 0)
		resume()
		equal(t, <-answer, nil)
	}
	broker.Pause(t)
	waitsFor(func() { broker.ResumeNode(t, 1) })
	broker.PauseNode(t, 1)
	waitsFor(func() { broker.Resume(t) })
}

func TestForksShareNoPortOrIDAndLeaveOneSnapshot(t *testing.T) {
	broker := ottla.Start(t, ottla.Options{Settings: map[string]string{
		"listeners":                      "PLAINTEXT://localhost:0,OTHER://localhost:0",
		"advertised.listeners":           "PLAINTEXT://127.0.0.1:1,OTHER://localhost:2",
		"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,OTHER:PLAINTEXT,CONTROLLER:PLAINTEXT",
		"ottla.cluster.id":               "MkU3OEVBNTcwNTJENDM2Qg",
	}})
	for _, field := range []string{"bootstrap", "cluster_id"} {
		equal(t, broker.Fork(t).Ready(field) == broker.Ready(field), false)
	}
	withStart, _ := os.ReadDir(filepath.Join(broker.Ready("data_dir"), ".ottla-test"))
	equal(t, len(withStart), 2)
}

func TestSeededRecordsKeepTheirBytesAndDigits(t *testing.T) {
	type ownBytes []byte
	broker, one := ottla.Start(t, ottla.Options{Topics: []string{"orders:2"}}), ottla.Int(1)
	first := ottla.Record{Topic: "orders", Partition: one, Key: ownBytes{255, 0}, Value: map[string]any{"id": math.MaxInt64, "to": "<ü>"}}
	first.Headers, first.Timestamp = []ottla.Header{{Key: "h", Value: "v"}}, time.UnixMilli(1234)
	equal(t, broker.Seed(t, first, ottla.Record{Topic: "orders", Partition: one, Key: "", Value: ownBytes(nil)}), 2)
	broker.Seed(t, ottla.Record{Topic: "orders", Partition: one, Key: []byte{}, Value: "\xff"})
	var found []*kgo.Record
	for consumer := connect(t, broker, kgo.ConsumeTopics("orders")); len(found) < 3; {
		found = append(found, consumer.PollFetches(t.Context()).Records()...)
	}
	equal(t, [][]byte{found[0].Key, found[0].Value}, [][]byte{{255, 0}, []byte(`{"id":9223372036854775807,"to":"<ü>"}`)})
	equal(t, [][]byte{found[1].Key, found[1].Value}, [][]byte{{}, nil})
	equal(t, [][]byte{found[2].Key, found[2].Value}, [][]byte{{}, {255}})
	equal(t, found[0].Headers, []kgo.RecordHeader{{Key: "h", Value: []byte("v")}})
	equal(t, []int64{int64(found[0].Partition), found[0].Timestamp.UnixMilli()}, []int64{1, 1234})
}

func TestResetSparesWhatIsKeptAndAdvanceExpiresTheRest(t *testing.T) {
	broker := ottla.Start(t, ottla.Options{})
	broker.Seed(t, ottla.Record{Topic: "orders", Value: "a"}, ottla.Record{Topic: "schemas", Value: "b"})
	broker.Reset(t, "schemas")
	equal(t, []int{recordCount(t, broker, "orders"), recordCount(t, broker, "schemas")}, []int{0, 1})
	equal(t, broker.Advance(t, 8*24*time.Hour, ottla.Sessions).DeletedSegments > 0, true)
	equal(t, recordCount(t, broker, "schemas"), 0)
}

func TestSnapshotsAreRestoredAndForked(t *testing.T) {
	seed := filepath.Join(t.TempDir(), "seed.jsonl")
	equal(t, os.WriteFile(seed, []byte(`{"topic":"orders","value":"a"}`), 0o600), nil)
	broker := ottla.Start(t, ottla.Options{Seed: seed})
	equal(t, produce(t, broker), nil)
	equal(t, recordCount(t, broker.ForkFrom(t, "start"), "orders"), 1)
	path := broker.Snapshot(t, "two")
	broker.Restore(t, "start")
	equal(t, recordCount(t, ottla.Start(t, ottla.Options{From: path}), "orders"), 2)
	for range 4 {
		t.Run("parallel", func(t *testing.T) {
			t.Parallel()
			fork := broker.Fork(t)
			equal(t, produce(t, fork), nil)
			equal(t, recordCount(t, fork, "orders"), 2)
		})
	}
}

func TestAFaultLastsUntilItIsClearedAndIsInTheJournal(t *testing.T) {
	broker := ottla.Start(t, ottla.Options{Topics: []string{"orders"}})
	match := ottla.Match{API: "Produce", ClientID: "shop", Partition: ottla.Int(0)}
	fault := broker.Inject(t, ottla.Fault{Match: match, Error: "INVALID_RECORD", Count: ottla.Forever})
	equal(t, []error{produce(t, broker), produce(t, broker)}, []error{kerr.InvalidRecord, kerr.InvalidRecord})
	broker.ClearFaults(t, fault)
	delay := broker.Inject(t, ottla.Fault{Match: match, Delay: time.Millisecond, After: true})
	equal(t, produce(t, broker), nil)
	last := broker.Requests(t, ottla.Match{}, ottla.Query{Fault: fault, Min: 2})[1]
	success := broker.Requests(t, match, ottla.Query{After: last.Seq})[0]
	equal(t, []any{last.Items[0].Error, success.Fault, success.Items[0].Records}, []any{"INVALID_RECORD", delay, 1})
}

func TestMistakesAreNamed(t *testing.T) {
	broker := ottla.Start(t, ottla.Options{Settings: map[string]string{"ottla.sasl": "admin:sécret"}, Login: "admin:sécret"})
	broker.ClearFaults(t)
	fails(t, "0.1", func(t testing.TB) { ottla.Start(t, ottla.Options{AsKafka: "0.1"}) })
	fails(t, "Prodcue", func(t testing.TB) {
		broker.Inject(t, ottla.Fault{Match: ottla.Match{API: "Prodcue"}, Disconnect: true})
	})
	fails(t, "only 0 of 1", func(t testing.TB) {
		broker.Requests(t, ottla.Match{API: "Produce"}, ottla.Query{Min: 1, Wait: time.Millisecond})
	})
	fails(t, "option Brokers", func(t testing.TB) { broker.KillNode(t, 1) })
	fails(t, "no snapshot named `nope`", func(t testing.TB) { broker.ForkFrom(t, "nope") })
	fails(t, "header must be UTF-8", func(t testing.TB) {
		broker.Seed(t, ottla.Record{Topic: "orders", Headers: []ottla.Header{{Key: "h", Value: "\xff"}}})
	})
}

func TestANodeReturnsWithItsRecordsAfterAStopAndAKill(t *testing.T) {
	broker := ottla.Start(t, ottla.Options{Brokers: 1, Topics: []string{"orders"}})
	equal(t, produce(t, broker), nil)
	broker.StopNode(t, 1)
	broker.StartNode(t, 1)
	broker.KillNode(t, 1)
	broker.StartNode(t, 1)
	equal(t, strings.Contains(broker.Log(), "action=Kill"), true)
	equal(t, recordCount(t, broker, "orders"), 1)
}

func TestRecordsAreReadAsTheyWereSeeded(t *testing.T) {
	broker := ottla.Start(t, ottla.Options{})
	headers, at := []ottla.Header{{Key: "a", Value: "ü"}}, time.UnixMilli(5)
	broker.SeedWith(t, ottla.SeedOptions{Gaps: true},
		ottla.Record{Topic: "orders", Key: []byte{255}, Value: "tea", Headers: headers, Timestamp: at},
		ottla.Record{Topic: "orders", Value: "", Timestamp: at})
	equal(t, broker.Read(t, "orders", ottla.ReadQuery{Min: 2, Partition: ottla.Int(0), Decode: true}), []ottla.StoredRecord{
		{Timestamp: at, Key: []byte{255}, Value: []byte("tea"), Headers: headers},
		{Offset: 2, Timestamp: at, Value: []byte{}},
	})
}

func TestAGroupLosesACommitAndGetsItsRecordsAgain(t *testing.T) {
	broker := ottla.Start(t, ottla.Options{Topics: []string{"orders"}})
	// With a cooperative balancer, franz-go keeps its position when it joins again after a failed commit.
	client := connect(t, broker, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(),
		kgo.HeartbeatInterval(100*time.Millisecond), kgo.Balancers(kgo.RangeBalancer()))
	values := make(chan string, 10)
	go func() {
		for t.Context().Err() == nil {
			records := client.PollFetches(t.Context()).Records()
			for _, record := range records {
				values <- string(record.Value)
			}
			_ = client.CommitRecords(t.Context(), records...)
		}
	}()
	broker.WaitForAssignment(t, "g", ottla.Members(1))
	broker.Evict(t, "g")
	broker.Seed(t, ottla.Record{Topic: "orders", Value: "tea"})
	broker.WaitUntilCaughtUp(t, "g", ottla.Within(time.Minute))
	equal(t, len(values), 2)
	broker.Redeliver(t, "g")
	equal(t, len(values), 3)
}
