// Code that was written for testcontainers-go/modules/kafka, with another import. Nothing here looks for Docker.
package orders

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"strings"
	"testing"

	"example.com/ottla"
	"example.com/ottla/kafka"
	"github.com/testcontainers/testcontainers-go"
	tcexec "github.com/testcontainers/testcontainers-go/exec"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const image = "confluentinc/confluent-local:7.5.0"

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func expect(t *testing.T, got, want any) {
	t.Helper()
	if got != want {
		t.Fatalf("got %#v, want %#v", got, want)
	}
}

func run(t *testing.T, image string, options ...testcontainers.ContainerCustomizer) *kafka.KafkaContainer {
	container, err := kafka.Run(t.Context(), image, options...)
	testcontainers.CleanupContainer(t, container)
	return must(container, err)
}

func setting(t *testing.T, container *kafka.KafkaContainer, key string) string {
	client := must(kgo.NewClient(kgo.SeedBrokers(must(container.Brokers(t.Context()))...)))
	defer client.Close()
	request := kmsg.NewPtrDescribeConfigsRequest()
	request.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1"}}
	for _, entry := range must(request.RequestWith(t.Context(), client)).Resources[0].Configs {
		if entry.Name == key && entry.Value != nil {
			return *entry.Value
		}
	}
	return ""
}

func with(request testcontainers.ContainerRequest) testcontainers.ContainerCustomizer {
	return testcontainers.CustomizeRequest(testcontainers.GenericContainerRequest{ContainerRequest: request})
}

// modifying avoids the name of Docker's type, which differs between releases.
func modifying[Config, Option any](option func(func(*Config)) Option, fields string) Option {
	return option(func(config *Config) { must(config, json.Unmarshal([]byte(fields), config)) })
}

type collectedLog struct{ strings.Builder }

func (c *collectedLog) Accept(line testcontainers.Log) { c.Write(line.Content) }

func TestTheReleaseComesFromTheTag(t *testing.T) {
	var cases []struct {
		Image, Release string
		Variables      map[string]string
	}
	expect(t, json.Unmarshal(must(os.ReadFile("releases.json")), &cases), nil)
	for _, given := range cases {
		container := run(t, given.Image, testcontainers.WithEnv(given.Variables))
		expect(t, setting(t, container, "ottla.test.as.kafka"), given.Release)
	}
	container := run(t, image, kafka.WithOttla(ottla.Options{AsKafka: "4.2"}))
	expect(t, setting(t, container, "ottla.test.as.kafka"), "4.2")
}

func TestVariablesScriptsAndLogConsumersTakeEffect(t *testing.T) {
	var log collectedLog
	create := strings.Fields("kafka-topics --create --topic orders --bootstrap-server kafka.invalid:9092")
	container := run(t, image,
		kafka.WithClusterID("any text/at all"),
		testcontainers.WithEnv(map[string]string{"KAFKA_NUM_PARTITIONS": "3", "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://kafka.invalid:1"}),
		testcontainers.WithAfterReadyCommand(testcontainers.NewRawCommand(create)),
		testcontainers.WithLogConsumers(&log),
	)
	expect(t, container.ClusterID, "any text/at all")
	expect(t, setting(t, container, "num.partitions"), "3")
	container.Ottla().Requests(t, ottla.Match{API: "CreateTopics"}, ottla.Query{Min: 1})
	code, output, err := container.Exec(t.Context(), []string{"sh", "-c", "kafka-topics --list --topic orders"}, tcexec.Multiplexed())
	expect(t, must(code, err), 0)
	expect(t, string(must(io.ReadAll(output))), "orders\n")
	expect(t, must(container.Inspect(t.Context())).State.Running, true)
	expect(t, testcontainers.TerminateContainer(container), nil)
	expect(t, must(container.State(t.Context())).Running, false)
	expect(t, strings.Count(log.String(), "is starting"), 1)
}

func TestAShellLineMayHaveQuotes(t *testing.T) {
	var cases map[string]string
	expect(t, json.Unmarshal(must(os.ReadFile("shell_lines.json")), &cases), nil)
	container := run(t, image)
	for line, expected := range cases {
		var text string
		if _, output, err := container.Exec(t.Context(), []string{"sh", "-c", line}, tcexec.Multiplexed()); err != nil {
			_, text, _ = strings.Cut(err.Error(), "scripts,")
		} else {
			text = string(must(io.ReadAll(output)))
		}
		if !strings.Contains(text, expected) {
			t.Errorf("%q: %s", line, text)
		}
	}
}

func TestAScriptReachesTheListenerThatItNames(t *testing.T) {
	var cases map[string]string
	expect(t, json.Unmarshal(must(os.ReadFile("addresses.json")), &cases), nil)
	container := run(t, image)
	for option, field := range cases {
		_, output, err := container.Exec(t.Context(), strings.Fields("kafka-broker-api-versions "+option), tcexec.Multiplexed())
		address, _, _ := strings.Cut(string(must(io.ReadAll(must(output, err)))), " ")
		expect(t, address, container.Ottla().Ready(field))
	}
}

func TestAFileThatAVariableNamesIsThereUntilTheStop(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	const source, target = "./jaas.conf", "/../jaas.conf"
	secured := kafka.WithOttla(ottla.Options{Login: "shop:secret", Variables: map[string]string{
		"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "PLAINTEXT:SASL_PLAINTEXT,BROKER:PLAINTEXT",
		"KAFKA_SASL_ENABLED_MECHANISMS":        "PLAIN",
		"KAFKA_OPTS":                           "-Djava.security.auth.login.config=" + target + " -Xmx1g",
	}})
	type file = testcontainers.ContainerFile
	copying := func(given file) testcontainers.ContainerCustomizer {
		return with(testcontainers.ContainerRequest{Files: []file{given}})
	}
	for _, option := range []testcontainers.ContainerCustomizer{
		copying(file{HostFilePath: source, ContainerFilePath: target}),
		with(testcontainers.ContainerRequest{Mounts: testcontainers.Mounts(testcontainers.BindMount(source, target))}),
		modifying(testcontainers.WithHostConfigModifier, `{"Binds":["`+source+`:`+target+`:ro"]}`),
		modifying(testcontainers.WithHostConfigModifier, `{"Mounts":[{"Type":"bind","Source":"`+source+`","Target":"`+target+`"}]}`),
		with(testcontainers.ContainerRequest{LifecycleHooks: []testcontainers.ContainerLifecycleHooks{{
			PreStarts: []testcontainers.ContainerHook{func(ctx context.Context, container testcontainers.Container) error {
				return container.CopyToContainer(ctx, must(os.ReadFile(source)), target, 0o644)
			}},
		}}}),
	} {
		container, err := kafka.Run(t.Context(), image, secured, option)
		expect(t, err, nil)
		container.Ottla().Reset(t)
		expect(t, errors.Is(container.CopyFileToContainer(t.Context(), source, target, 0o644), errors.ErrUnsupported), true)
		expect(t, container.Terminate(t.Context()), nil)
	}
	for problem, given := range map[string]file{
		"no KAFKA_* variable": {HostFilePath: source, ContainerFilePath: "/jaas.conf"},
		"the folder":          {HostFilePath: ".", ContainerFilePath: target},
		"ottla was not ready": {Reader: strings.NewReader("{"), ContainerFilePath: target},
	} {
		_, err := kafka.Run(t.Context(), image, secured, copying(given))
		expect(t, err != nil && strings.Contains(err.Error(), problem), true)
	}
	expect(t, len(must(os.ReadDir(os.TempDir()))), 0)
}

func TestAFixedPortIsAskedFor(t *testing.T) {
	taken := must(run(t, image).MappedPort(t.Context(), "9093/tcp")).Port()
	for _, option := range []testcontainers.ContainerCustomizer{
		with(testcontainers.ContainerRequest{ExposedPorts: []string{taken + ":9093/tcp"}}),
		modifying(testcontainers.WithHostConfigModifier, `{"PortBindings":{"9093/tcp":[{"HostPort":"`+taken+`"}]}}`),
	} {
		container, err := kafka.RunContainer(t.Context(), option)
		testcontainers.CleanupContainer(t, container)
		expect(t, err != nil && strings.Contains(err.Error(), ":"+taken), true)
	}
}

func TestWhatNeedsDockerIsRefused(t *testing.T) {
	for _, option := range []testcontainers.ContainerCustomizer{
		with(testcontainers.ContainerRequest{Networks: []string{"shop"}}),
		with(testcontainers.ContainerRequest{Files: []testcontainers.ContainerFile{{}}}),
		modifying(testcontainers.WithConfigModifier, `{"Cmd":["true"]}`),
	} {
		container, err := kafka.Run(t.Context(), image, option)
		testcontainers.CleanupContainer(t, container)
		expect(t, errors.Is(err, errors.ErrUnsupported), true)
	}
	container := run(t, image)
	_, _, err := container.Exec(t.Context(), []string{"true"})
	expect(t, errors.Is(err, errors.ErrUnsupported), true)
	expect(t, container.Stop(t.Context(), nil), nil)
	expect(t, errors.Is(container.Start(t.Context()), errors.ErrUnsupported), true)
}
