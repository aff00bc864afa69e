package kafka

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"example.com/ottla"
	tcexec "github.com/testcontainers/testcontainers-go/exec"
)

var (
	clientScript = regexp.MustCompile(`(?:^|/)kafka-(topics|configs|acls|(?:\w+-)?groups|get-offsets|console-(?:consumer|producer)` +
		`|broker-api-versions|log-dirs|features)(?:\.sh)?$`)
	shell = regexp.MustCompile(`^(\S*/)?(ba)?sh -[el]*c$`)
	// Blanks, a continued line, or a piece of a word: in single quotes, in double quotes, escaped or plain.
	shellPiece    = regexp.MustCompile(`(?s)^(?:([ \t]+)|(\\\n)|'([^']*)'|"((?:[^"\\$\x60]|\\.)*)"|\\(.)|([^\s'"\\|&;<>(){}$\x60#~]+))`)
	quotedEscape  = regexp.MustCompile(`\\(?:\n|(["\\$\x60]))`)
	addressOption = regexp.MustCompile(`^--(bootstrap-server|broker-list|zookeeper|authorizer-properties)(=|$)`)
)

// Exec runs one of Kafka's client scripts against this broker, whichever host the command names.
func (c *child) Exec(ctx context.Context, command []string, options ...tcexec.ProcessOption) (int, io.Reader, error) {
	if !c.IsRunning() {
		return 0, nil, errNotRunning
	}
	args, err := c.toolArguments(command)
	if err != nil {
		return 0, nil, err
	}
	program, err := ottla.Binary()
	if err != nil {
		return 0, nil, err
	}
	var stdout, stderr bytes.Buffer
	tool := exec.CommandContext(ctx, program, args...)
	tool.Env = slices.DeleteFunc(os.Environ(), brokerVariable.MatchString)
	tool.Stdout, tool.Stderr = &stdout, &stderr
	err = tool.Run()
	code := tool.ProcessState.ExitCode()
	if code < 0 {
		return 0, nil, errors.Join(ctx.Err(), err)
	}
	result := tcexec.NewProcessOptions(command)
	result.Reader = io.MultiReader(frame(1, &stdout), frame(2, &stderr))
	for _, option := range options {
		option.Apply(result)
	}
	return code, result.Reader, nil
}

// frame puts Docker's header before the output of a descriptor, because callers and tcexec.Multiplexed strip one.
func frame(descriptor byte, output *bytes.Buffer) io.Reader {
	if output.Len() == 0 {
		return output
	}
	header := binary.BigEndian.AppendUint32([]byte{descriptor, 0, 0, 0}, uint32(output.Len()))
	return io.MultiReader(bytes.NewReader(header), output)
}

// shellWords returns nil if the line needs more of a shell than its quoting.
func shellWords(line string) (words []string) {
	for rest, isInWord := strings.TrimSpace(line), false; rest != ""; {
		piece := shellPiece.FindStringSubmatch(rest)
		if piece == nil {
			return nil
		}
		rest = rest[len(piece[0]):]
		if piece[1] != "" {
			isInWord = false
		} else if piece[2] == "" {
			if !isInWord {
				words, isInWord = append(words, ""), true
			}
			words[len(words)-1] += piece[3] + quotedEscape.ReplaceAllString(piece[4], "$1") + piece[5] + piece[6]
		}
	}
	return words
}

// toolArguments refuses all but Kafka's client scripts, since anything else would act on this machine.
func (c *child) toolArguments(words []string) ([]string, error) {
	if len(words) == 3 && shell.MatchString(words[0]+" "+words[1]) {
		if split := shellWords(words[2]); split != nil {
			words = split
		}
	}
	if len(words) == 0 || !clientScript.MatchString(words[0]) {
		return nil, refuse(fmt.Sprintf("the command %q, which is none of Kafka's client scripts,", words))
	}
	args := []string{"tools", clientScript.FindStringSubmatch(words[0])[1], "--bootstrap-server", c.addressFor(strings.Join(words, " "))}
	for index := 1; index < len(words); index++ {
		if !addressOption.MatchString(words[index]) {
			args = append(args, words[index])
		} else if !strings.Contains(words[index], "=") {
			index++
		}
	}
	return args, nil
}

// addressFor chooses the listener. ZooKeeper asks for no login, and as a rule neither does the inter-broker listener.
func (c *child) addressFor(line string) string {
	internal := ` --(zookeeper|authorizer-properties)\b`
	for _, found := range listener.FindAllStringSubmatch(c.request.Env["KAFKA_LISTENERS"], -1) {
		if name, port := found[1], found[2]; name == c.request.Env["KAFKA_INTER_BROKER_LISTENER_NAME"] {
			internal += `| --(bootstrap-server|broker-list)[ =]\S*:` + port + `\b`
		}
	}
	if address := c.broker.Ready("inter_broker"); address != "" && regexp.MustCompile(internal).MatchString(line) {
		return address
	}
	return c.broker.BootstrapServers()
}
