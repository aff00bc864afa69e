package kafka

import (
	"bytes"
	"context"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/testcontainers/testcontainers-go"
)

const logPollInterval = 100 * time.Millisecond

// A logFollower passes the lines of the log to consumers. They count as stdout, where Kafka's images have them.
type logFollower struct {
	lock      sync.Mutex
	consumers []testcontainers.LogConsumer
	// source is nil while nothing is followed.
	source io.Reader
	unsent bytes.Buffer
}

func (f *logFollower) start(source io.Reader) {
	f.lock.Lock()
	defer f.lock.Unlock()
	if f.source == nil {
		f.source = source
		go f.poll()
	}
}

func (f *logFollower) poll() {
	f.lock.Lock()
	defer f.lock.Unlock()
	if f.source != nil {
		f.sendNewLines()
		time.AfterFunc(logPollInterval, f.poll)
	}
}

func (f *logFollower) stop() {
	f.lock.Lock()
	defer f.lock.Unlock()
	if f.source != nil {
		f.sendNewLines()
		f.source = nil
	}
}

func (f *logFollower) sendNewLines() {
	// Reading fails only once the broker has died, which Stop reports with the end of the log.
	_, _ = f.unsent.ReadFrom(f.source)
	for bytes.ContainsRune(f.unsent.Bytes(), '\n') {
		line, _ := f.unsent.ReadBytes('\n')
		for _, consumer := range f.consumers {
			consumer.Accept(testcontainers.Log{LogType: testcontainers.StdoutLog, Content: line})
		}
	}
}

func (c *child) Logs(context.Context) (io.ReadCloser, error) {
	switch {
	case c.broker == nil:
		return nil, errNotRunning
	case c.IsRunning():
		return io.NopCloser(c.broker.LogReader()), nil
	}
	return io.NopCloser(strings.NewReader(c.broker.Log())), nil
}

func (c *child) FollowOutput(consumer testcontainers.LogConsumer) {
	c.log.lock.Lock()
	defer c.log.lock.Unlock()
	c.log.consumers = append(c.log.consumers, consumer)
}

func (c *child) StartLogProducer(context.Context, ...testcontainers.LogProductionOption) error {
	if !c.IsRunning() {
		return errNotRunning
	}
	c.log.start(c.broker.LogReader())
	return nil
}

func (c *child) StopLogProducer() error {
	c.log.stop()
	return nil
}

func (*child) GetLogProductionErrorChannel() <-chan error { return nil }
