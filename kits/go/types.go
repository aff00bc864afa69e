package ottla

import (
	"reflect"
	"time"
)

// Options describe a broker. The zero value is one node on a free port.
type Options struct {
	// Brokers is the size of a local cluster, whose nodes can be stopped and killed.
	Brokers int
	// Topics are created at the start. Each is name[:partitions[:replicas]][:key=value]...
	Topics []string
	// Settings are the broker's, under Kafka's names.
	Settings map[string]string
	// Seed is the path of a JSON Lines file of records.
	Seed string
	// From is the path of a snapshot to begin with.
	From string
	// AsKafka is an older Kafka whose APIs the broker offers, such as "3.9".
	AsKafka string
	// Login is user:password, which the calls need once SASL is on.
	Login string
	// Variables are as for Kafka's image, such as KAFKA_NUM_PARTITIONS. They override Settings.
	Variables map[string]string
}

// A Record is written by [Broker.Seed]. A Key or Value that is a string or a []byte, under any type name, is stored as it is,
// nil as null, and anything else as JSON.
type Record struct {
	Topic      string
	Key, Value any
	Headers    []Header
	// Partition is by default chosen by the key, as Java's producer does it.
	Partition *int
	// Timestamp is by default the present time.
	Timestamp time.Time
}

// A Header belongs to a [Record]. It must be UTF-8.
type Header struct{ Key, Value string }

// A Match chooses requests. All fields that are set must hold.
type Match struct {
	API             string `json:"api,omitempty"`
	Node            *int   `json:"node,omitempty"`
	ClientID        string `json:"client_id,omitempty"`
	Topic           string `json:"topic,omitempty"`
	Partition       *int   `json:"partition,omitempty"`
	Group           string `json:"group,omitempty"`
	TransactionalID string `json:"transactional_id,omitempty"`
}

// Int returns a pointer to n, for the fields in which 0 differs from no value.
func Int(n int) *int { return &n }

// Forever is the Count of a [Fault] that lasts until it is cleared.
const Forever = -1

// A Fault is a rule with one effect: Error, Delay or Disconnect.
type Fault struct {
	Match Match
	// Error is Kafka's name of an error, such as "NOT_LEADER_OR_FOLLOWER".
	Error      string
	Delay      time.Duration
	Disconnect bool
	// Count is how many requests it meets, by default 1.
	Count int
	// After has the request's work done first.
	After bool
}

// A FaultID is what [Broker.Inject] returns. It is never 0.
type FaultID int64

// A Query narrows [Broker.Requests], and says what it waits for.
type Query struct {
	// Fault leaves only the requests that met it.
	Fault FaultID
	// After leaves only the entries whose Seq is above it.
	After int64
	// Min is how many entries to wait for.
	Min int
	// Wait is how long to wait for them, by default 10 s.
	Wait time.Duration
}

// A Request is an entry of the journal.
type Request struct {
	Seq      int64   `json:"seq"`
	TimeMs   int64   `json:"time_ms"`
	Node     int     `json:"node"`
	ClientID string  `json:"client_id"`
	API      string  `json:"api"`
	Version  int     `json:"version"`
	Fault    FaultID `json:"fault"`
	Items    []Item  `json:"items"`
	// OmittedItems counts those that are left out of a huge request.
	OmittedItems int `json:"omitted_items"`
}

// An Item is a part of a request, such as one partition of a Produce. Fields that do not apply are zero, as is Error after a success.
type Item struct {
	Topic           string `json:"topic"`
	Partition       int    `json:"partition"`
	Group           string `json:"group"`
	TransactionalID string `json:"transactional_id"`
	Records         int    `json:"records"`
	Bytes           int    `json:"bytes"`
	Offset          int64  `json:"offset"`
	Error           string `json:"error"`
}

// A Sweep counts what [Broker.Advance] has removed.
type Sweep struct {
	DeletedSegments     int `json:"deleted_segments"`
	AbortedTransactions int `json:"aborted_transactions"`
	ExpiredOffsets      int `json:"expired_offsets"`
}

// object is a JSON object for the broker's routes.
type object map[string]any

func (o object) setIf(condition bool, name string, value any) {
	if condition {
		o[name] = value
	}
}

func (r Record) object() object {
	fields := object{"topic": r.Topic}
	for name, part := range map[string]any{"key": r.Key, "value": r.Value} {
		// By kind, because clients have types of their own, such as sarama.ByteEncoder.
		// encoding/json writes bytes in base64, and would alter a string that is not UTF-8.
		switch value := reflect.Indirect(reflect.ValueOf(part)); {
		case value.Kind() == reflect.String:
			name, part = name+"_base64", append([]byte{}, value.String()...)
		case value.Kind() == reflect.Slice && value.Type().Elem().Kind() == reflect.Uint8 && !value.IsNil():
			name, part = name+"_base64", value.Bytes()
		}
		fields[name] = part
	}
	headers := [][2]string{}
	for _, header := range r.Headers {
		headers = append(headers, [2]string{header.Key, header.Value})
	}
	fields["headers"] = headers
	fields.setIf(r.Partition != nil, "partition", r.Partition)
	fields.setIf(!r.Timestamp.IsZero(), "timestamp", r.Timestamp.UnixMilli())
	return fields
}

func (f Fault) object() object {
	fields := object{"match": f.Match, "after": f.After}
	fields.setIf(f.Error != "", "error", f.Error)
	fields.setIf(f.Delay != 0, "delay_ms", f.Delay.Milliseconds())
	fields.setIf(f.Disconnect, "disconnect", true)
	fields.setIf(f.Count != 0, "count", f.Count)
	fields.setIf(f.Count == Forever, "count", "forever")
	return fields
}
