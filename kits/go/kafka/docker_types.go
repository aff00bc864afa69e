package kafka

// The types of Docker's ports and descriptions come from different modules in different releases of testcontainers-go.
// So this file never names them: the compiler infers them, and their values are made from JSON, which has not changed.

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"strings"

	"github.com/testcontainers/testcontainers-go"
)

type object = map[string]any

type typedChild[PortName ~string, Port, PortMap, Description, Status any] struct{ *child }

func asContainer(c *child) testcontainers.Container {
	type model = testcontainers.Container
	return withTypesOf(c, model.MappedPort, model.Ports, model.Inspect, model.State)
}

func withTypesOf[PortName ~string, Port, PortMap, Description, Status any](
	c *child,
	_ func(testcontainers.Container, context.Context, PortName) (Port, error),
	_ func(testcontainers.Container, context.Context) (PortMap, error),
	_ func(testcontainers.Container, context.Context) (Description, error),
	_ func(testcontainers.Container, context.Context) (Status, error),
) typedChild[PortName, Port, PortMap, Description, Status] {
	return typedChild[PortName, Port, PortMap, Description, Status]{c}
}

func convert(value, target any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, target)
}

func (c typedChild[PortName, _, _, _, _]) PortEndpoint(ctx context.Context, port PortName, scheme string) (string, error) {
	if strings.TrimSuffix(string(port), "/tcp") != clientPort {
		return "", refuse(fmt.Sprintf("the port %s, which is not the clients' port %s,", port, clientPort))
	}
	return c.Endpoint(ctx, scheme)
}

func (c typedChild[PortName, Port, _, _, _]) MappedPort(ctx context.Context, port PortName) (mapped Port, err error) {
	if _, err = c.PortEndpoint(ctx, port, ""); err == nil {
		err = convert(c.localPort()+"/tcp", &mapped)
	}
	return mapped, err
}

func (c typedChild[_, _, PortMap, _, _]) Ports(context.Context) (ports PortMap, err error) {
	err = convert(c.ports(), &ports)
	return ports, err
}

func (c typedChild[_, _, _, _, Status]) State(context.Context) (status Status, err error) {
	err = convert(c.state(), &status)
	return status, err
}

func (c typedChild[_, _, _, Description, _]) Inspect(ctx context.Context) (description Description, err error) {
	name, _ := c.Name(ctx)
	var variables []string
	for name, value := range c.request.Env {
		variables = append(variables, name+"="+value)
	}
	fields := object{
		"Id":              c.GetContainerID(),
		"Name":            name,
		"State":           c.state(),
		"Config":          object{"Hostname": "localhost", "Image": c.request.Image, "Env": variables, "Labels": c.request.Labels},
		"HostConfig":      object{},
		"NetworkSettings": object{"Ports": c.ports()},
	}
	err = convert(fields, &description)
	return description, err
}

func (c *child) localPort() string {
	_, port, _ := net.SplitHostPort(c.broker.BootstrapServers())
	return port
}

func (c *child) ports() object {
	if !c.IsRunning() {
		return object{}
	}
	return object{clientPort + "/tcp": []object{{"HostIp": "127.0.0.1", "HostPort": c.localPort()}}}
}

func (c *child) state() object {
	switch {
	case c.broker == nil:
		return object{"Status": "created"}
	case c.IsRunning():
		return object{"Status": "running", "Running": true}
	}
	return object{"Status": "exited"}
}
