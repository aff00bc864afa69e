// starter IMAGE [redpanda [PEM] | NAME=VALUE...]: a starter (see ../modules.py) for the Kafka and Redpanda modules of Testcontainers for Go.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"strings"

	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/modules/kafka"
	"github.com/testcontainers/testcontainers-go/modules/redpanda"
	"github.com/testcontainers/testcontainers-go/network"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func startKafka(ctx context.Context, alias testcontainers.ContainerCustomizer) (testcontainers.Container, string) {
	variables := map[string]string{}
	for _, argument := range os.Args[2:] {
		name, value, _ := strings.Cut(argument, "=")
		variables[name] = value
	}
	// The cluster id is the one in the module's documentation, although it is no UUID.
	container, err := kafka.Run(ctx, os.Args[1], testcontainers.WithEnv(variables),
		kafka.WithClusterID("test-cluster"), alias)
	check(err)
	brokers, err := container.Brokers(ctx)
	check(err)
	return container, brokers[0]
}

// A file with a key and its certificate turns on TLS, logins and ACLs.
func startRedpanda(ctx context.Context, alias testcontainers.ContainerCustomizer) (testcontainers.Container, string) {
	options := []testcontainers.ContainerCustomizer{alias, redpanda.WithAutoCreateTopics()}
	if len(os.Args) > 3 {
		pem, err := os.ReadFile(os.Args[3])
		check(err)
		options = append(options, redpanda.WithTLS(pem, pem), redpanda.WithEnableSASL(),
			redpanda.WithEnableKafkaAuthorization(), redpanda.WithEnableSchemaRegistryHTTPBasicAuth(),
			redpanda.WithSuperusers("shop"), redpanda.WithNewServiceAccount("shop", "hush-shop"),
			redpanda.WithNewServiceAccount("guest", "hush-guest"))
	}
	container, err := redpanda.Run(ctx, os.Args[1], append(options, redpanda.WithListener("kafka:19092"))...)
	check(err)
	broker, err := container.KafkaSeedBroker(ctx)
	check(err)
	return container, broker
}

func main() {
	ctx := context.Background()
	shared, err := network.New(ctx)
	check(err)
	start := startKafka
	if len(os.Args) > 2 && os.Args[2] == "redpanda" {
		start = startRedpanda
	}
	container, broker := start(ctx, network.WithNetwork([]string{"kafka"}, shared))
	fmt.Println("STARTED", broker)
	_, err = io.ReadAll(os.Stdin)
	check(err)
	check(testcontainers.TerminateContainer(container))
	check(shared.Remove(ctx))
}
