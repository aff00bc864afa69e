// Package kafka takes the place of testcontainers-go/modules/kafka. The broker is a child process, so it needs no Docker.
//
// It uses the project's own testcontainers-go, from v0.35 on. The kit's go.mod does not name that module, so that
// projects without this package do not get it.
package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"example.com/ottla"
	"github.com/testcontainers/testcontainers-go"
)

// A KafkaContainer is a broker of the release that the image's tag names.
type KafkaContainer struct {
	testcontainers.Container
	ClusterID string
	child     *child
}

// Run returns when the broker serves clients, so wait strategies are not asked.
func Run(ctx context.Context, image string, customizers ...testcontainers.ContainerCustomizer) (*KafkaContainer, error) {
	request := testcontainers.GenericContainerRequest{Started: true}
	request.Image = image
	request.Env = map[string]string{
		"KAFKA_LISTENERS":                      "PLAINTEXT://0.0.0.0:" + clientPort + ",BROKER://0.0.0.0:9092",
		"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
		"KAFKA_INTER_BROKER_LISTENER_NAME":     "BROKER",
		"KAFKA_CONTROLLER_LISTENER_NAMES":      "CONTROLLER",
	}
	var given ottla.Options
	for _, customizer := range customizers {
		if own, isOwn := customizer.(ownOptions); isOwn {
			given = ottla.Options(own)
		}
		if err := customizer.Customize(&request); err != nil {
			return nil, err
		}
	}
	process, err := create(ctx, request, given)
	if err != nil {
		return nil, err
	}
	container := &KafkaContainer{Container: process.container, ClusterID: request.Env["CLUSTER_ID"], child: process}
	if !request.Started {
		return container, nil
	}
	return container, container.Start(ctx)
}

// RunContainer is [Run] with the original's default image.
func RunContainer(ctx context.Context, customizers ...testcontainers.ContainerCustomizer) (*KafkaContainer, error) {
	return Run(ctx, "confluentinc/confluent-local:7.5.0", customizers...)
}

// WithClusterID sets the variable CLUSTER_ID.
func WithClusterID(id string) testcontainers.CustomizeRequestOption {
	return testcontainers.WithEnv(map[string]string{"CLUSTER_ID": id})
}

// WithOttla sets the kit's own options, such as Topics, Login or AsKafka.
func WithOttla(options ottla.Options) testcontainers.ContainerCustomizer { return ownOptions(options) }

type ownOptions ottla.Options

func (o ownOptions) Customize(request *testcontainers.GenericContainerRequest) error {
	maps.Copy(request.Env, o.Variables)
	return nil
}

// Brokers returns the address for a client.
func (c *KafkaContainer) Brokers(ctx context.Context) ([]string, error) {
	address, err := c.Endpoint(ctx, "")
	if err != nil {
		return nil, err
	}
	return []string{address}, nil
}

// Ottla has the kit's own calls. It is nil until the container is started.
func (c *KafkaContainer) Ottla() *ottla.Broker { return c.child.broker }

func refuse(what string) error {
	const format = "%w: %s needs a real container, but Ottla runs as a child process here; use Testcontainers for this test"
	return fmt.Errorf(format, errors.ErrUnsupported, what)
}
