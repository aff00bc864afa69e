package kafka

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"

	"example.com/ottla"
	"github.com/testcontainers/testcontainers-go"
)

var errNotRunning = errors.New("the container is not running")

type (
	lifecycle = testcontainers.ContainerLifecycleHooks
	hooks     = []testcontainers.ContainerHook
)

// A child has those methods of testcontainers.Container that are the same in all its releases.
type child struct {
	// container is this child with the other methods too.
	container testcontainers.Container
	request   testcontainers.GenericContainerRequest
	options   ottla.Options
	broker    *ottla.Broker
	log       logFollower
	files     []file
	// folder has the copies of the files, and is "" if there are none.
	folder string
}

func create(ctx context.Context, request testcontainers.GenericContainerRequest, given ottla.Options) (*child, error) {
	for _, stages := range request.LifecycleHooks {
		for _, hook := range stages.PreCreates {
			if err := hook(ctx, request.ContainerRequest); err != nil {
				return nil, err
			}
		}
	}
	var config dockerConfig
	err := errors.Join(applyModifier(request.ConfigModifier, &config), applyModifier(request.HostConfigModifier, &config))
	if err != nil {
		return nil, err
	}
	options, err := optionsOf(request, config, given)
	if err != nil {
		return nil, err
	}
	c := &child{request: request, options: options, files: filesOf(request, config)}
	c.container = asContainer(c)
	if request.LogConsumerCfg != nil {
		c.log.consumers = request.LogConsumerCfg.Consumers
	}
	return c, c.runHooks(ctx, func(l lifecycle) hooks { return l.PostCreates })
}

func (c *child) runHooks(ctx context.Context, stage func(lifecycle) hooks) error {
	for _, stages := range c.request.LifecycleHooks {
		for _, hook := range stage(stages) {
			if err := hook(ctx, c.container); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *child) Start(ctx context.Context) error {
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case c.IsRunning():
		return nil
	case c.broker != nil:
		return refuse("a restart, unlike a pause,")
	}
	if err := c.runHooks(ctx, func(l lifecycle) hooks { return l.PreStarts }); err != nil {
		return err
	}
	if err := c.launch(); err != nil {
		return errors.Join(err, os.RemoveAll(c.folder))
	}
	if len(c.log.consumers) > 0 {
		c.log.start(c.broker.LogReader())
	}
	if err := c.runHooks(ctx, func(l lifecycle) hooks { return l.PostStarts }); err != nil {
		return err
	}
	return c.runHooks(ctx, func(l lifecycle) hooks { return l.PostReadies })
}

func (c *child) launch() (err error) {
	options := c.options
	if len(c.files) > 0 {
		if c.folder, err = os.MkdirTemp("", "ottla-files-"); err != nil {
			return err
		}
		if options.Variables, err = placeFiles(c.files, options.Variables, c.folder); err != nil {
			return err
		}
	}
	c.broker, err = ottla.Launch(options)
	return err
}

func (c *child) Stop(ctx context.Context, _ *time.Duration) error {
	if c.broker == nil {
		return nil
	}
	before := c.runHooks(ctx, func(l lifecycle) hooks { return l.PreStops })
	c.log.stop()
	stopped := errors.Join(c.broker.Stop(), os.RemoveAll(c.folder))
	after := c.runHooks(ctx, func(l lifecycle) hooks { return l.PostStops })
	return errors.Join(before, stopped, after)
}

// Terminate does not compile before v0.35 of testcontainers-go. Upgrade that module then.
func (c *child) Terminate(ctx context.Context, _ ...testcontainers.TerminateOption) error {
	stopped := c.Stop(ctx, nil)
	before := c.runHooks(ctx, func(l lifecycle) hooks { return l.PreTerminates })
	after := c.runHooks(ctx, func(l lifecycle) hooks { return l.PostTerminates })
	return errors.Join(stopped, before, after)
}

func (c *child) IsRunning() bool { return c.broker != nil && c.broker.IsRunning() }

func (c *child) Endpoint(_ context.Context, scheme string) (string, error) {
	if !c.IsRunning() {
		return "", errNotRunning
	}
	if scheme == "" {
		return c.broker.BootstrapServers(), nil
	}
	return scheme + "://" + c.broker.BootstrapServers(), nil
}

// GetContainerID returns an id that no container of Docker's has. Callers cut it to 12 characters.
func (c *child) GetContainerID() string {
	if c.broker == nil {
		return "ottla-not-started"
	}
	return filepath.Base(c.broker.Ready("data_dir"))
}

func (c *child) Name(context.Context) (string, error) {
	if c.request.Name == "" {
		return "/ottla", nil
	}
	return "/" + c.request.Name, nil
}

func (*child) SessionID() string                              { return "ottla" }
func (*child) Host(context.Context) (string, error)           { return "localhost", nil }
func (*child) Networks(context.Context) ([]string, error)     { return nil, refuse("a network") }
func (*child) ContainerIP(context.Context) (string, error)    { return "", refuse("a network") }
func (*child) ContainerIPs(context.Context) ([]string, error) { return nil, refuse("a network") }

func (*child) NetworkAliases(context.Context) (map[string][]string, error) {
	return nil, refuse("a network")
}

func (*child) CopyDirToContainer(context.Context, string, string, int64) error {
	return refuse("a folder")
}

func (*child) CopyFileFromContainer(context.Context, string) (io.ReadCloser, error) {
	return nil, refuse("a file")
}
