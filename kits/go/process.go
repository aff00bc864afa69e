package ottla

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf16"
)

const (
	patience     = time.Minute
	logPartBytes = 8192
)

var (
	brokerVariable  = regexp.MustCompile(`^(KAFKA_|OTTLA_|CLUSTER_ID=)`)
	specialChar     = regexp.MustCompile(`[^\w.-]`)
	ignoredSettings = regexp.MustCompile(`ignoring (unknown|lines that are no) settings.*`)
	ephemeralDir    = regexp.MustCompile(`[/\\]ottla-[0-9a-f]{16}$`)
)

// A process is a running ottla. It stops when its stdin ends, so it cannot outlive the tests.
type process struct {
	ready   map[string]any
	command *exec.Cmd
	stdin   io.Closer
	// exited is closed once exitError and lastLog are set.
	exited    chan struct{}
	exitError error
	stopOnce  sync.Once

	logLock sync.Mutex
	logFile *os.File
	// Windows removes the folder only once the log in it is closed.
	folder  string
	lastLog string
}

func startProcess(args []string, settings, variables map[string]string) (*process, error) {
	program, err := Binary()
	if err != nil {
		return nil, err
	}
	folder, err := os.MkdirTemp("", "ottla-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(folder)
	file := filepath.Join(folder, "server.properties")
	if err := os.WriteFile(file, properties(settings), 0o600); err != nil {
		return nil, err
	}
	p := &process{exited: make(chan struct{}), folder: folder}
	// A file never blocks the broker. Its name goes with the folder.
	// The broker appends, because on Windows each read moves the position that they share.
	if p.logFile, err = os.OpenFile(filepath.Join(folder, "log"), os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600); err != nil {
		return nil, err
	}
	stdout, err := p.spawn(program, append([]string{"--stop-with-stdin", "--config=" + file}, args...), variables)
	if err != nil {
		p.logFile.Close()
		return nil, fmt.Errorf("cannot run %s: %w", program, err)
	}
	defer stdout.Close()
	if err := p.readReadyLine(stdout); err != nil {
		p.end(time.Second)
		return nil, p.failure("ottla was not ready (%v) and ended with %v", err, p.command.ProcessState)
	}
	// Nobody reads the log of a test that passes.
	head, _ := io.ReadAll(io.NewSectionReader(p.logFile, 0, logPartBytes))
	for _, warning := range ignoredSettings.FindAll(head, -1) {
		fmt.Fprintf(os.Stderr, "ottla is %s\n", warning)
	}
	return p, nil
}

// spawn returns the broker's stdout.
func (p *process) spawn(program string, args []string, variables map[string]string) (*os.File, error) {
	reader, writer, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer writer.Close()
	p.command = exec.Command(program, args...)
	p.command.Env = slices.DeleteFunc(os.Environ(), brokerVariable.MatchString)
	for name, value := range variables {
		p.command.Env = append(p.command.Env, name+"="+value)
	}
	p.command.Stdout, p.command.Stderr = writer, p.logFile
	p.command.SysProcAttr = ownSession()
	if p.stdin, err = p.command.StdinPipe(); err == nil {
		err = p.command.Start()
	}
	if err != nil {
		reader.Close()
		return nil, err
	}
	// This goroutine also keeps the garbage collector from closing stdin.
	go func() {
		p.exitError = p.command.Wait()
		p.log()
		p.logFile.Close()
		_ = os.RemoveAll(p.folder)
		close(p.exited)
	}()
	return reader, nil
}

func (p *process) readReadyLine(stdout *os.File) error {
	if stdout.SetReadDeadline(time.Now().Add(patience)) != nil {
		// A pipe has no deadline on Windows, but it ends with the broker.
		defer time.AfterFunc(patience, func() { _ = p.command.Process.Kill() }).Stop()
	}
	lines := bufio.NewReader(stdout)
	for {
		line, err := lines.ReadString('\n')
		if err != nil {
			return err
		}
		if fields, isReady := strings.CutPrefix(line, "ottla ready "); isReady {
			return json.Unmarshal([]byte(fields), &p.ready)
		}
	}
}

// checkRunning comes before a call, because the port of a broker that has ended may be another test's by now.
func (p *process) checkRunning(action string) error {
	select {
	case <-p.exited:
		if p.exitError != nil {
			return p.failure("cannot %s: ottla ended with %w", action, p.exitError)
		}
		return fmt.Errorf("cannot %s: the broker has been stopped", action)
	default:
		return nil
	}
}

// log returns the end of the log, or what it last read if the file is closed.
func (p *process) log() string {
	p.logLock.Lock()
	defer p.logLock.Unlock()
	if file, err := p.logFile.Stat(); err == nil {
		tail := make([]byte, min(file.Size(), logPartBytes))
		if _, err := p.logFile.ReadAt(tail, file.Size()-int64(len(tail))); err == nil {
			p.lastLog = string(tail)
		}
	}
	return p.lastLog
}

func (p *process) failure(format string, args ...any) error {
	log := p.log()
	if log == "" {
		log = fmt.Sprintf("(empty; is %s full?)", os.TempDir())
	}
	return fmt.Errorf("%w; the end of its log:\n%s", fmt.Errorf(format, args...), log)
}

func (p *process) stop() (err error) {
	p.stopOnce.Do(func() {
		if p.end(patience); p.exitError != nil {
			err = p.failure("ottla ended with %w", p.exitError)
			// A broker that was killed has left its data. Only a directory that it has named itself is removed.
			if dir, _ := p.ready["data_dir"].(string); ephemeralDir.MatchString(dir) {
				_ = os.RemoveAll(dir)
			}
		}
	})
	return err
}

func (p *process) end(limit time.Duration) {
	p.stdin.Close()
	killer := time.AfterFunc(limit, func() { _ = p.command.Process.Kill() })
	defer killer.Stop()
	<-p.exited
}

// properties writes Java's syntax, with an escape for every character that could have a meaning in it.
func properties(settings map[string]string) (text []byte) {
	escape := func(char string) (escaped string) {
		for _, unit := range utf16.Encode([]rune(char)) {
			escaped += fmt.Sprintf(`\u%04x`, unit)
		}
		return escaped
	}
	for key, value := range settings {
		text = fmt.Appendf(text, "%s=%s\n", specialChar.ReplaceAllStringFunc(key, escape), specialChar.ReplaceAllStringFunc(value, escape))
	}
	return text
}
