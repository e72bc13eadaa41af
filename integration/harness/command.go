package harness

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Command is a run of the command line, as a person or a script starts it.
type Command struct {
	t       testing.TB
	line    string
	begun   time.Time
	process *exec.Cmd
	out     lockedBuffer
	err     lockedBuffer
	exited  chan struct{}
}

// StartCommand starts `millrace` with the arguments. In is its standard input; nil is
// an empty one. Variables of the form MILLRACE_NAME=value go into its environment. It
// is killed when the test ends.
func StartCommand(t testing.TB, in io.Reader, args ...string) *Command {
	t.Helper()
	path, err := Binary()
	if err != nil {
		t.Fatal(err)
	}
	c := &Command{t: t, line: "millrace " + strings.Join(args, " "), begun: time.Now(), exited: make(chan struct{})}
	environment := os.Environ()
	for len(args) > 0 && strings.HasPrefix(args[0], "MILLRACE_") {
		environment = append(environment, args[0])
		args = args[1:]
	}
	c.process = exec.Command(path, args...)
	c.process.Env = environment
	c.process.Stdout = &c.out
	c.process.Stderr = &c.err
	var input io.WriteCloser
	if in != nil { // use our own pipe, or Wait would block until in ends
		if input, err = c.process.StdinPipe(); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.process.Start(); err != nil {
		t.Fatal(err)
	}
	if in != nil {
		go func() {
			_, _ = io.Copy(input, in) // the command may end before its input
			input.Close()
		}()
	}
	go func() {
		_ = c.process.Wait() // how it ended is in ProcessState
		close(c.exited)
	}()
	t.Cleanup(func() {
		c.Signal(syscall.SIGKILL)
		<-c.exited
	})
	return c
}

// Signal sends a signal, if the command still runs.
func (c *Command) Signal(s syscall.Signal) {
	if err := c.process.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		c.t.Errorf("%s: %v", c.line, err)
	}
}

// Out and Err return the command's standard output and standard error so far.
func (c *Command) Out() string { return c.out.String() }
func (c *Command) Err() string { return c.err.String() }

// Exited is closed when the command has ended.
func (c *Command) Exited() <-chan struct{} { return c.exited }

// Wait waits for the end and returns the exit code.
func (c *Command) Wait(within time.Duration) int {
	c.t.Helper()
	select {
	case <-c.exited:
		return c.process.ProcessState.ExitCode()
	case <-time.After(within):
		if strings.Contains(c.line, " consume ") && strings.Contains(c.line, " --count ") {
			c.t.Error("V10: the consumer still waits for messages")
		}
		c.t.Fatalf("%s did not end within %v\nstdout: %s\nstderr: %s", c.line, within, c.Out(), c.Err())
		return -1
	}
}

// Outcome is the result of a command that has ended.
type Outcome struct {
	Out, Err string
	Code     int
	Took     time.Duration

	t    testing.TB
	line string
}

// Finish waits for the end of the command.
func (c *Command) Finish() Outcome {
	c.t.Helper()
	code := c.Wait(answerWithin)
	return Outcome{Out: c.Out(), Err: c.Err(), Code: code, Took: time.Since(c.begun), t: c.t, line: c.line}
}

// Text is all that the command has printed.
func (o Outcome) Text() string { return o.Out + o.Err }

// exitDegraded is the exit code of a verification that finds damaged or missing data.
const exitDegraded = 8

// Want fails the test unless the command has the exit code and has printed all parts. It returns
// the standard output.
func (o Outcome) Want(code int, parts ...string) string {
	o.t.Helper()
	if code == 0 && o.Code == exitDegraded && strings.Contains(o.line, " verify") {
		o.t.Fatalf("V20: %v\nwant exit code 0", o)
	}
	if o.Code != code || !containsAll(o.Text(), parts) {
		o.t.Fatalf("%v\nwant exit code %d and %q", o, code, parts)
	}
	return o.Out
}

// WantData is Want(0, parts...) for parts that show messages, their number or a stored offset. It
// names an invariant if the command succeeds and prints something else.
func (o Outcome) WantData(invariant string, parts ...string) string {
	o.t.Helper()
	if o.Code == 0 && !containsAll(o.Text(), parts) {
		o.t.Fatalf("%s: %v\nwant %q", invariant, o, parts)
	}
	return o.Want(0, parts...)
}

func (o Outcome) String() string {
	return fmt.Sprintf("%s: exit code %d\nstdout: %s\nstderr: %s", o.line, o.Code, o.Out, o.Err)
}

// Run runs a command against the node, and waits for its end.
func (n *Node) Run(t testing.TB, args ...string) Outcome {
	t.Helper()
	return n.StartCommand(t, nil, args...).Finish()
}

// StartCommand starts a command against the node, for a test that gives it input or acts while it
// runs.
func (n *Node) StartCommand(t testing.TB, in io.Reader, args ...string) *Command {
	t.Helper()
	return StartCommand(t, in, append([]string{"MILLRACE_ADDR=" + n.HTTP, "MILLRACE_STREAM=" + n.Stream}, args...)...)
}

// Run runs a command that has to succeed, and returns its output. It is for a command that needs no
// node, or whose way to the node is under test.
func Run(t testing.TB, args ...string) string {
	t.Helper()
	return StartCommand(t, nil, args...).Finish().Want(0)
}

// Commands inherit the environment. They must not use the developer's profile, which may name a
// real cluster. testscript runs a test binary as millrace, and gives it an environment of its own.
func init() {
	if filepath.Base(os.Args[0]) != "millrace" {
		_ = os.Setenv("MILLRACE_PROFILE", "none")
	}
}
