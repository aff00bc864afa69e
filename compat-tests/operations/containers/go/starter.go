// starter IMAGE [NAME=VALUE]...: a starter (see ../modules.py) for the Kafka module of Testcontainers for Go.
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
	"github.com/testcontainers/testcontainers-go/network"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	ctx := context.Background()
	shared, err := network.New(ctx)
	check(err)
	variables := map[string]string{}
	for _, argument := range os.Args[2:] {
		name, value, _ := strings.Cut(argument, "=")
		variables[name] = value
	}
	// The cluster id is the one in the module's documentation, although it is no UUID.
	container, err := kafka.Run(ctx, os.Args[1], testcontainers.WithEnv(variables),
		kafka.WithClusterID("test-cluster"), network.WithNetwork([]string{"kafka"}, shared))
	check(err)
	brokers, err := container.Brokers(ctx)
	check(err)
	fmt.Println("STARTED", brokers[0])
	_, err = io.ReadAll(os.Stdin)
	check(err)
	check(testcontainers.TerminateContainer(container))
	check(shared.Remove(ctx))
}
