package clients

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
)

const (
	// hangs bounds waits that only a broken node or client reaches.
	hangs = 90 * time.Second
	// round is the number of messages that a publisher sends for one line of input.
	round = 100
	// stream is the name of the stream or super stream in every test.
	stream = "numbers"
)

// A program is a language's program after the build.
type program struct {
	language
	dir string
	env []string
}

// A process is a running program.
type process struct {
	t     *testing.T
	name  string
	input io.Writer
	lines chan string // closed when the output ends
	kill  func()
}

// play starts the program in one of the roles that doc.go lists. It waits until a publisher is ready.
func (p program) play(t *testing.T, role, addr string) *process {
	t.Helper()
	return p.playOn(t, stream, role, addr)
}

// playOn is play with another stream.
func (p program) playOn(t *testing.T, stream, role, addr string) *process {
	t.Helper()
	_, port, err := net.SplitHostPort(addr)
	harness.Must(t, err)
	started := p.start(t, role, "ROLE="+role, "PORT="+port, "STREAM="+stream)
	if strings.HasPrefix(role, "publish") {
		started.expect("ready")
	}
	return started
}

// start runs the program until the test ends.
func (p program) start(t *testing.T, name string, env ...string) *process {
	t.Helper()
	var stderr strings.Builder
	command := exec.Command(p.command[0], p.command[1:]...)
	command.Dir = p.dir
	command.Env = slices.Concat(os.Environ(), p.env, env)
	command.Stderr = &stderr
	input, err := command.StdinPipe()
	harness.Must(t, err)
	output, err := command.StdoutPipe()
	harness.Must(t, err)
	harness.Must(t, command.Start())
	lines := make(chan string)
	go func() {
		defer close(lines)
		for scanner := bufio.NewScanner(output); scanner.Scan(); {
			lines <- scanner.Text()
		}
	}()
	kill := sync.OnceFunc(func() {
		_ = command.Process.Kill() // it may have ended already
		for range lines {
		}
		_ = command.Wait() // the error only says that it was killed
	})
	t.Cleanup(func() {
		kill()
		if t.Failed() {
			t.Logf("standard error of %s:\n%s", name, &stderr)
		}
	})
	return &process{t: t, name: name, input: input, lines: lines, kill: kill}
}

func (p *process) next() string {
	p.t.Helper()
	select {
	case line, open := <-p.lines:
		if !open {
			p.t.Fatalf("%s ended early", p.name)
		}
		return line
	case <-time.After(hangs):
		p.t.Fatalf("%s printed nothing for %v", p.name, hangs)
		return ""
	}
}

func (p *process) expect(want string) {
	p.t.Helper()
	if got := p.next(); got != want {
		p.t.Fatalf("%s printed %q, want %q", p.name, got, want)
	}
}

// publish sends the numbers from first to end-1. It waits for the confirms of each round.
func (p *process) publish(first, end int) {
	p.t.Helper()
	for n := first; n < end; n += round {
		p.startRound(n)
		p.awaitConfirms()
	}
}

func (p *process) startRound(first int) {
	p.t.Helper()
	_, err := fmt.Fprintln(p.input, first)
	harness.Must(p.t, err)
}

func (p *process) awaitConfirms() {
	p.t.Helper()
	for range round {
		p.expect("confirmed")
	}
}

// receives checks that the next messages are the numbers from first to end-1, each at its own offset.
func (p *process) receives(first, end int) {
	p.t.Helper()
	for n := first; n < end; n++ {
		p.expect(fmt.Sprintf("message %s %d %d", stream, n, n))
	}
}
