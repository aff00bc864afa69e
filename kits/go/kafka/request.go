package kafka

// This file says what the image, the variables and the ports of a request mean for a child process.

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"example.com/ottla"
	"github.com/testcontainers/testcontainers-go"
)

const clientPort = "9093"

var (
	knownImage = regexp.MustCompile(`(?:^|/)(?:(?:apache|bitnami\w*)/kafka(?:-native)?|(cp-kafka|cp-server|confluent-local)):(\d+)\.(\d+)`)
	// --as-kafka offers only what a release has by default.
	earlyAccess = regexp.MustCompile(`(?i)^KAFKA_(CFG_)?((UNSTABLE_\w+|GROUP_COORDINATOR_NEW)_ENABLE=true|(GROUP_SHARE|GROUP_STREAMS|SHARE)_` +
		`|GROUP_COORDINATOR_REBALANCE_PROTOCOLS=.*(consumer|share|streams))`)
	brokerVariable = regexp.MustCompile(`^(KAFKA_|OTTLA_|CLUSTER_ID\b)`)
	// Addresses, directories and the quorum hold only inside a container.
	containerOnly = regexp.MustCompile(`^KAFKA_(CFG_)?((ADVERTISED_)?LISTENERS|PROCESS_ROLES|(METADATA_)?LOG_DIRS?|ZOOKEEPER_.*` +
		`|CONTROLLER_(QUORUM_.*|LISTENER_NAMES))$`)
	clusterID   = regexp.MustCompile(`^[[:graph:]]+$`)
	listener    = regexp.MustCompile(`([\w-]+)://[^,]*:(\d+)`)
	portBinding = regexp.MustCompile(`(?:^|:)(\d+):(\d+)(?:/tcp)?$`)
)

// dockerConfig has the fields of Docker's Config and HostConfig that matter here.
type dockerConfig struct {
	Env, Cmd, Entrypoint, Binds []string
	Mounts                      []struct{ Source, Target string }
	NetworkMode                 string
	PortBindings                map[string][]struct{ HostPort string }
}

// applyModifier gives a modifier a config that is never sent, and reads what it has set.
func applyModifier[Config any](modifier func(*Config), result *dockerConfig) error {
	if modifier == nil {
		return nil
	}
	var config Config
	if err := convert(object{"Labels": object{}, "ExposedPorts": object{}, "PortBindings": object{}}, &config); err != nil {
		return err
	}
	modifier(&config)
	return convert(config, result)
}

func optionsOf(request testcontainers.GenericContainerRequest, config dockerConfig, options ottla.Options) (ottla.Options, error) {
	for _, variable := range config.Env {
		name, value, _ := strings.Cut(variable, "=")
		request.Env[name] = value
	}
	if err := checkSupported(request, config); err != nil {
		return options, err
	}
	if options.AsKafka == "" {
		options.AsKafka = releaseOf(request.Image, request.Env)
	}
	options.Variables = localVariables(request.Env)
	var err error
	options.Variables["KAFKA_LISTENERS"], err = localListeners(request.Env, fixedPorts(request.ExposedPorts, config))
	return options, err
}

func checkSupported(request testcontainers.GenericContainerRequest, config dockerConfig) error {
	switch {
	case len(request.Networks)+len(request.NetworkMode)+len(request.HostAccessPorts)+len(config.NetworkMode) > 0:
		return refuse("a network")
	case len(request.Cmd)+len(request.Entrypoint)+len(config.Cmd)+len(config.Entrypoint) > 0:
		return refuse("a command for the start")
	case request.ShouldBuildImage():
		return refuse("a Dockerfile")
	case request.Reuse:
		return refuse("reuse")
	case strings.Contains(request.Env["KAFKA_CONTROLLER_QUORUM_VOTERS"], ","):
		return refuse("a quorum of several voters")
	}
	return nil
}

// releaseOf returns one of the releases that the binary knows, from 3.0 to 4.4, or else "".
func releaseOf(image string, variables map[string]string) string {
	found := knownImage.FindStringSubmatch(image)
	if found == nil {
		return ""
	}
	for name, value := range variables {
		if name == "OTTLA_TEST_AS_KAFKA" || earlyAccess.MatchString(name+"="+value) {
			return ""
		}
	}
	major, _ := strconv.Atoi(found[2])
	minor, _ := strconv.Atoi(found[3])
	if found[1] != "" {
		// Confluent's 7.N is Kafka's 3.N.
		major -= 4
	}
	switch {
	case major < 3:
		return "3.0"
	case major == 3, major == 4 && minor <= 4:
		return fmt.Sprintf("%d.%d", major, minor)
	}
	return ""
}

func localVariables(variables map[string]string) map[string]string {
	local := map[string]string{}
	for name, value := range variables {
		if brokerVariable.MatchString(name) && !containerOnly.MatchString(name) {
			local[name] = value
		}
	}
	// The original takes any text, because it formats the storage with a random id.
	if !clusterID.MatchString(local["CLUSTER_ID"]) {
		delete(local, "CLUSTER_ID")
	}
	if local["KAFKA_AUTHORIZER_CLASS_NAME"] == "kafka.security.authorizer.AclAuthorizer" {
		local["KAFKA_AUTHORIZER_CLASS_NAME"] = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
	}
	return local
}

// fixedPorts maps ports of the container to those of this machine that the request asks for.
func fixedPorts(exposed []string, config dockerConfig) map[string]string {
	fixed := map[string]string{}
	for _, port := range exposed {
		if found := portBinding.FindStringSubmatch(port); found != nil {
			fixed[found[2]] = found[1]
		}
	}
	for port, bindings := range config.PortBindings {
		if len(bindings) > 0 {
			fixed[strings.TrimSuffix(port, "/tcp")] = bindings[0].HostPort
		}
	}
	return fixed
}

// localListeners puts the clients' listener first, because the ready line names that one.
func localListeners(variables, fixed map[string]string) (string, error) {
	controllers := strings.Split(variables["KAFKA_CONTROLLER_LISTENER_NAMES"], ",")
	var first, others []string
	for _, found := range listener.FindAllStringSubmatch(variables["KAFKA_LISTENERS"], -1) {
		name, port := found[1], found[2]
		if slices.Contains(controllers, name) {
			continue
		}
		local := name + "://localhost:0"
		if fixed[port] != "" {
			local = name + "://localhost:" + fixed[port]
		}
		if port == clientPort {
			first = append(first, local)
		} else {
			others = append(others, local)
		}
	}
	if first == nil {
		return "", errors.New("KAFKA_LISTENERS has no listener for clients on the port " + clientPort)
	}
	return strings.Join(append(first, others...), ","), nil
}
