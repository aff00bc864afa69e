package kafka

// A child process gets those files of a container that its variables name, as copies in a private folder.

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/testcontainers/testcontainers-go"
)

type file = testcontainers.ContainerFile

// A path is a whole value, or a part of one as in -Dkey=PATH.
var pathWord = regexp.MustCompile(`[^\s=,:"']+`)

func filesOf(request testcontainers.GenericContainerRequest, config dockerConfig) []file {
	files := slices.Clone(request.Files)
	for _, mount := range request.Mounts {
		files = append(files, file{HostFilePath: mount.Source.Source(), ContainerFilePath: mount.Target.Target()})
	}
	for _, mount := range config.Mounts {
		files = append(files, file{HostFilePath: mount.Source, ContainerFilePath: mount.Target})
	}
	for _, bind := range append(config.Binds, request.Binds...) {
		source, rest, _ := strings.Cut(bind, ":")
		target, _, _ := strings.Cut(rest, ":")
		files = append(files, file{HostFilePath: source, ContainerFilePath: target})
	}
	return files
}

func (c *child) CopyToContainer(_ context.Context, content []byte, target string, _ int64) error {
	return c.addFile(file{Reader: bytes.NewReader(bytes.Clone(content)), ContainerFilePath: target})
}

func (c *child) CopyFileToContainer(_ context.Context, source, target string, _ int64) error {
	return c.addFile(file{HostFilePath: source, ContainerFilePath: target})
}

func (c *child) addFile(added file) error {
	if c.broker != nil {
		return refuse("a copy after the start")
	}
	c.files = append(c.files, added)
	return nil
}

// placeFiles returns the variables, with the path of each copy in place of its target.
func placeFiles(files []file, variables map[string]string, folder string) (map[string]string, error) {
	copies, isNamed := map[string]string{}, map[string]bool{}
	for index, given := range files {
		// Only the last name is kept, so that no target leads out of the folder.
		copies[given.ContainerFilePath] = filepath.Join(folder, fmt.Sprintf("%d-%s", index, filepath.Base(given.ContainerFilePath)))
	}
	local := maps.Clone(variables)
	for name, value := range variables {
		local[name] = pathWord.ReplaceAllStringFunc(value, func(word string) string {
			if copies[word] == "" || !strings.HasPrefix(name, "KAFKA_") {
				return word
			}
			isNamed[word] = true
			return copies[word]
		})
	}
	for _, given := range files {
		if !isNamed[given.ContainerFilePath] {
			return nil, refuse("the file `" + given.ContainerFilePath + "`, whose path is in no KAFKA_* variable,")
		}
		content, err := contentOf(given)
		if err != nil {
			return nil, err
		}
		if err := os.WriteFile(copies[given.ContainerFilePath], content, 0o600); err != nil {
			return nil, err
		}
	}
	return local, nil
}

func contentOf(given file) ([]byte, error) {
	if given.Reader != nil {
		return io.ReadAll(given.Reader)
	}
	if info, err := os.Stat(given.HostFilePath); err == nil && info.IsDir() {
		return nil, refuse("the folder `" + given.ContainerFilePath + "`")
	}
	return os.ReadFile(given.HostFilePath)
}
