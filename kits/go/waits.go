package ottla

import (
	"encoding/base64"
	"testing"
	"time"
)

// SeedOptions say how [Broker.SeedWith] writes its records.
type SeedOptions struct {
	// Encode takes keys and values as JSON, which the latest schemas of their topics encode.
	Encode bool
	// Gaps leaves an offset without a record after each one.
	Gaps bool
}

// A ReadQuery narrows [Broker.Read], and says what it waits for.
type ReadQuery struct {
	// Min is how many records to wait for.
	Min       int
	Partition *int
	// Offset leaves out the records below it.
	Offset int64
	// Decode replaces each key and value that names a schema by its JSON.
	Decode bool
	// Wait is how long to wait, by default 30 s.
	Wait time.Duration
}

// A StoredRecord is what a consumer would get. A null Key or Value is nil, and a null header is empty.
type StoredRecord struct {
	Partition  int
	Offset     int64
	Timestamp  time.Time
	Key, Value []byte
	Headers    []Header
}

// A GroupOption changes what a call for a group waits for.
type GroupOption func(fields object)

// Within replaces the 30 s that a call waits by default.
func Within(wait time.Duration) GroupOption {
	return func(fields object) { fields["wait_ms"] = wait.Milliseconds() }
}

// Members has [Broker.WaitForAssignment] wait for at least so many, instead of one.
func Members(count int) GroupOption {
	return func(fields object) { fields["members"] = count }
}

// Read returns the topic's committed records, by partition and offset. It fails the test if fewer than query.Min come.
func (b *Broker) Read(t testing.TB, topic string, query ReadQuery) []StoredRecord {
	t.Helper()
	fields := object{"topic": topic, "min": query.Min, "partition": query.Partition, "offset": query.Offset, "decode": query.Decode}
	fields.setIf(query.Wait != 0, "wait_ms", query.Wait.Milliseconds())
	var answer struct{ Records []readFields }
	must(t, b.wait("/test/read", &answer, fields))
	records := make([]StoredRecord, len(answer.Records))
	for index, fields := range answer.Records {
		records[index] = fields.record()
	}
	return records
}

// WaitForAssignment waits until the group has its members, and would get each new record.
func (b *Broker) WaitForAssignment(t testing.TB, group string, options ...GroupOption) {
	t.Helper()
	must(t, b.wait("/test/assigned", nil, groupFields(group, options)))
}

// WaitUntilCaughtUp waits until the group has committed all that its topics hold now.
func (b *Broker) WaitUntilCaughtUp(t testing.TB, group string, options ...GroupOption) {
	t.Helper()
	must(t, b.wait("/test/caught_up", nil, groupFields(group, options)))
}

// Redeliver lets a running group catch up, and then read and commit all its records once more.
func (b *Broker) Redeliver(t testing.TB, group string, options ...GroupOption) {
	t.Helper()
	must(t, b.wait("/test/redeliver", nil, groupFields(group, options)))
}

// Evict adds a fault that removes the next member that commits from the group.
func (b *Broker) Evict(t testing.TB, group string) FaultID {
	t.Helper()
	var answer struct{ ID FaultID }
	must(t, b.post("/test/evict", &answer, 0, object{"group": group}))
	return answer.ID
}

func (b *Broker) wait(path string, answer any, fields object) error {
	// The default wait is within the patience of any call.
	waitMs, _ := fields["wait_ms"].(int64)
	return b.post(path, answer, time.Duration(waitMs)*time.Millisecond, fields)
}

func groupFields(group string, options []GroupOption) object {
	fields := object{"group": group}
	for _, option := range options {
		option(fields)
	}
	return fields
}

func (o SeedOptions) query() string {
	switch {
	case o.Encode && o.Gaps:
		return "?encode&gaps"
	case o.Encode:
		return "?encode"
	case o.Gaps:
		return "?gaps"
	}
	return ""
}

// readFields is a record as the broker writes it: as text where it can, and otherwise in base64.
type readFields struct {
	Partition         int
	Offset, Timestamp int64
	Key, Value        *string
	KeyBase64         []byte `json:"key_base64"`
	ValueBase64       []byte `json:"value_base64"`
	Headers           [][2]string
	HeadersBase64     [][2]string `json:"headers_base64"`
}

func (f readFields) record() StoredRecord {
	record := StoredRecord{f.Partition, f.Offset, time.UnixMilli(f.Timestamp), f.KeyBase64, f.ValueBase64, nil}
	if f.Key != nil {
		record.Key = []byte(*f.Key)
	}
	if f.Value != nil {
		record.Value = []byte(*f.Value)
	}
	for _, header := range f.Headers {
		record.Headers = append(record.Headers, Header{header[0], header[1]})
	}
	for _, header := range f.HeadersBase64 {
		// The broker writes valid base64.
		value, _ := base64.StdEncoding.DecodeString(header[1])
		record.Headers = append(record.Headers, Header{header[0], string(value)})
	}
	return record
}
