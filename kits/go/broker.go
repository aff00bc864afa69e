// Package ottla gives a test a real Kafka broker, without Docker.
//
// A call returns when clients can see its effect, or else fails the test that it is given. So one broker can
// serve several tests, also parallel ones.
package ottla

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf8"
)

// A Broker is one node or a local cluster.
type Broker struct {
	process *process
	options Options
}

// Start returns a broker that serves clients. It ends with the test, and shows its log if that has failed.
func Start(t testing.TB, options Options) *Broker {
	t.Helper()
	return start(t, options)
}

func start(t testing.TB, options Options, args ...string) *Broker {
	t.Helper()
	broker, err := launch(options, args...)
	must(t, err)
	t.Cleanup(func() {
		if err := broker.Stop(); err != nil {
			t.Error(err)
		} else if t.Failed() {
			t.Logf("the end of ottla's log:\n%s", broker.Log())
		}
	})
	return broker
}

// Launch is [Start] for TestMain. The broker ends with [Broker.Stop], or with this process.
func Launch(options Options) (*Broker, error) { return launch(options) }

func launch(options Options, args ...string) (*Broker, error) {
	settings := map[string]string{"ottla.http.port": "0", "ottla.registry.port": "0"}
	maps.Copy(settings, options.Settings)
	options.Settings = settings
	options.Variables = maps.Clone(options.Variables)
	args = append(args, "--test", "--ephemeral")
	if settings["listeners"] == "" && options.Variables["KAFKA_LISTENERS"] == "" {
		args = append(args, "--port=0")
	}
	if options.Brokers != 0 {
		args = append(args, "--brokers="+strconv.Itoa(options.Brokers))
	}
	for _, topic := range options.Topics {
		args = append(args, "--topic="+topic)
	}
	for name, value := range map[string]string{"--seed=": options.Seed, "--from=": options.From, "--as-kafka=": options.AsKafka} {
		if value != "" {
			args = append(args, name+value)
		}
	}
	running, err := startProcess(args, options.Settings, options.Variables)
	if err != nil {
		return nil, err
	}
	return &Broker{process: running, options: options}, nil
}

// BootstrapServers returns the addresses for a client, separated by commas.
func (b *Broker) BootstrapServers() string { return b.Ready("bootstrap") }

// RegistryURL returns the URL of the schema registry, or "" if the setting ottla.registry is false.
func (b *Broker) RegistryURL() string { return b.Ready("registry") }

// Ready returns a text field of the ready line, such as "http", "data_dir" or "ca_certificate", or else "".
func (b *Broker) Ready(field string) string {
	text, _ := b.process.ready[field].(string)
	return text
}

// Log returns the end of the broker's log.
func (b *Broker) Log() string { return b.process.log() }

// LogReader reads the log from its start until the broker ends. After io.EOF, it goes on with what has been logged since.
func (b *Broker) LogReader() io.Reader {
	return io.NewSectionReader(b.process.logFile, 0, math.MaxInt64)
}

// IsRunning is false once the broker has been stopped or has failed.
func (b *Broker) IsRunning() bool { return b.process.checkRunning("run") == nil }

// Reset empties all topics but those in keep, and clears faults and the journal. Schemas stay, and clients stay connected.
func (b *Broker) Reset(t testing.TB, keep ...string) {
	t.Helper()
	must(t, b.post("/test/reset", nil, 0, object{"keep": append([]string{}, keep...)}))
}

// Snapshot saves the records, topics, schemas and committed offsets, and returns the snapshot's path.
func (b *Broker) Snapshot(t testing.TB, name string) string {
	t.Helper()
	var answer struct{ Path string }
	must(t, b.post("/test/snapshot", &answer, 0, object{"name": name}))
	return answer.Path
}

// Restore goes back to a snapshot. The one named "start" has the topics and the seed of the [Options].
func (b *Broker) Restore(t testing.TB, name string) {
	t.Helper()
	must(t, b.post("/test/restore", nil, 0, object{"name": name}))
}

// Fork starts another broker with this one's settings and present state. It ends with the test.
func (b *Broker) Fork(t testing.TB) *Broker {
	t.Helper()
	// One name, so that the snapshots of many forks do not pile up. A fork that is starting survives its replacement.
	b.Snapshot(t, "ottla-fork")
	return b.ForkFrom(t, "ottla-fork")
}

// ForkFrom is [Broker.Fork] from the named snapshot.
func (b *Broker) ForkFrom(t testing.TB, name string) *Broker {
	t.Helper()
	must(t, b.process.checkRunning("fork"))
	path := filepath.Join(b.Ready("data_dir"), ".ottla-test", name)
	if _, err := os.Stat(path); err != nil {
		t.Fatalf("there is no snapshot named `%s`", name)
	}
	options := b.options
	options.Topics, options.Seed, options.From = nil, "", ""
	return start(t, options, "--fork="+path)
}

// Seed writes the records, creating missing topics, and returns their number.
func (b *Broker) Seed(t testing.TB, records ...Record) int {
	t.Helper()
	return b.SeedWith(t, SeedOptions{}, records...)
}

// SeedWith is [Broker.Seed] with options.
func (b *Broker) SeedWith(t testing.TB, options SeedOptions, records ...Record) int {
	t.Helper()
	lines := make([]object, len(records))
	for index, record := range records {
		for _, header := range record.Headers {
			// encoding/json would replace the other bytes.
			if !utf8.ValidString(header.Key) || !utf8.ValidString(header.Value) {
				t.Fatalf("a seeded header must be UTF-8, not %q", header)
			}
		}
		lines[index] = record.object()
	}
	var answer struct{ Count int }
	must(t, b.post("/test/records"+options.query(), &answer, 0, lines...))
	return answer.Count
}

// Inject adds a fault.
func (b *Broker) Inject(t testing.TB, fault Fault) FaultID {
	t.Helper()
	var answer struct{ ID FaultID }
	must(t, b.post("/test/faults", &answer, 0, fault.object()))
	return answer.ID
}

// ClearFaults removes these faults, or all if none is named.
func (b *Broker) ClearFaults(t testing.TB, ids ...FaultID) {
	t.Helper()
	if len(ids) == 0 {
		must(t, b.post("/test/faults/clear", nil, 0, object{}))
	}
	for _, id := range ids {
		must(t, b.post("/test/faults/clear", nil, 0, object{"id": id}))
	}
}

// Requests returns the journal's matching entries. It fails the test if fewer than query.Min come,
// or if the journal has lost entries that might match.
func (b *Broker) Requests(t testing.TB, match Match, query Query) []Request {
	t.Helper()
	if query.Wait == 0 {
		query.Wait = 10 * time.Second
	}
	fields := object{"match": match, "min": query.Min, "wait_ms": query.Wait.Milliseconds()}
	fields.setIf(query.Fault != 0, "fault", query.Fault)
	fields.setIf(query.After != 0, "after", query.After)
	var journal struct {
		Requests      []Request
		Last, Dropped int64
	}
	must(t, b.post("/test/requests", &journal, query.Wait, fields))
	if journal.Dropped != 0 {
		t.Fatalf("the journal has dropped %d entries; ask with After, which is now %d", journal.Dropped, journal.Last)
	}
	if len(journal.Requests) < query.Min {
		asked, _ := json.Marshal(fields)
		t.Fatalf("only %d of %d requests came for %s", len(journal.Requests), query.Min, asked)
	}
	return journal.Requests
}

// An AdvanceOption widens [Broker.Advance].
type AdvanceOption string

// Sessions lets the members of groups expire too.
const Sessions AdvanceOption = "sessions"

// Advance runs retention, compaction and timeouts once, as if the duration had passed.
func (b *Broker) Advance(t testing.TB, duration time.Duration, options ...AdvanceOption) (sweep Sweep) {
	t.Helper()
	fields := object{"ms": duration.Milliseconds()}
	for _, option := range options {
		fields[string(option)] = true
	}
	must(t, b.post("/test/advance", &sweep, 0, fields))
	return sweep
}

// Pause makes all nodes keep their connections and answer nothing, as docker pause would.
func (b *Broker) Pause(t testing.TB) {
	t.Helper()
	must(t, b.post("/test/pause", nil, 0, object{}))
}

// Resume ends the pause of all nodes. So does a reset.
func (b *Broker) Resume(t testing.TB) {
	t.Helper()
	must(t, b.post("/test/resume", nil, 0, object{}))
}

// PauseNode pauses one node.
func (b *Broker) PauseNode(t testing.TB, id int) {
	t.Helper()
	must(t, b.post("/test/pause", nil, 0, object{"node": id}))
}

// ResumeNode ends the pause of one node.
func (b *Broker) ResumeNode(t testing.TB, id int) {
	t.Helper()
	must(t, b.post("/test/resume", nil, 0, object{"node": id}))
}

// StopNode shuts a node down as SIGTERM would.
func (b *Broker) StopNode(t testing.TB, id int) {
	t.Helper()
	must(t, b.controlNode(id, "stop"))
}

// KillNode ends a node as kill -9 would.
func (b *Broker) KillNode(t testing.TB, id int) {
	t.Helper()
	must(t, b.controlNode(id, "kill"))
}

// StartNode starts a node again, on the same port.
func (b *Broker) StartNode(t testing.TB, id int) {
	t.Helper()
	must(t, b.controlNode(id, "start"))
}

// Stop ends the broker and removes its data. It returns an error if the broker had failed. A second call does nothing.
func (b *Broker) Stop() error { return b.process.stop() }

func (b *Broker) controlNode(id int, action string) error {
	if b.process.ready["nodes"] == nil {
		return fmt.Errorf("cannot %s a node: start the broker with the option Brokers", action)
	}
	return b.post(fmt.Sprintf("/nodes/%d/%s", id, action), nil, 0)
}

// post sends each object as a line, and decodes the response into answer unless that is nil.
func (b *Broker) post(path string, answer any, wait time.Duration, lines ...object) error {
	if err := b.process.checkRunning("call " + path); err != nil {
		return err
	}
	var body bytes.Buffer
	encoder := json.NewEncoder(&body)
	encoder.SetEscapeHTML(false)
	for index, line := range lines {
		if err := encoder.Encode(line); err != nil {
			return fmt.Errorf("line %d for %s: %w", index+1, path, err)
		}
	}
	request, err := http.NewRequest(http.MethodPost, "http://"+b.Ready("http")+path, &body)
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	if user, password, hasLogin := strings.Cut(b.options.Login, ":"); hasLogin {
		request.SetBasicAuth(user, password)
	}
	// A transport of its own asks no proxy, and leaves no goroutine behind.
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: patience + wait}
	response, err := client.Do(request)
	var text []byte
	if err == nil {
		defer response.Body.Close()
		text, err = io.ReadAll(response.Body)
	}
	switch {
	case err != nil:
		return b.process.failure("ottla did not answer %s: %w", path, err)
	case response.StatusCode >= 300:
		refusal := struct{ Error string }{string(text)}
		_ = json.Unmarshal(text, &refusal)
		return fmt.Errorf("ottla answered %s with %d: %s", path, response.StatusCode, refusal.Error)
	case answer == nil:
		return nil
	}
	return json.Unmarshal(text, answer)
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
