package harness

import (
	"errors"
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
	c := &Command{t: t, line: "millrace " + strings.Join(args, " "), exited: make(chan struct{})}
	environment := os.Environ()
	for len(args) > 0 && strings.HasPrefix(args[0], "MILLRACE_") {
		environment, args = append(environment, args[0]), args[1:]
	}
	c.process = exec.Command(path, args...)
	c.process.Env, c.process.Stdout, c.process.Stderr = environment, &c.out, &c.err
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
		c.t.Fatalf("%s did not end within %v\nstdout: %s\nstderr: %s", c.line, within, c.Out(), c.Err())
		return -1
	}
}

// Run runs a command that has to succeed, and returns its output.
func Run(t testing.TB, args ...string) string {
	t.Helper()
	c := StartCommand(t, nil, args...)
	if code := c.Wait(readyWithin); code != 0 {
		t.Fatalf("%s: exit %d\nstdout: %s\nstderr: %s", c.line, code, c.Out(), c.Err())
	}
	return c.Out()
}

// Commands inherit the environment. They must not use the developer's profile, which may name a
// real cluster. testscript runs a test binary as millrace, and gives it an environment of its own.
func init() {
	if filepath.Base(os.Args[0]) != "millrace" {
		_ = os.Setenv("MILLRACE_PROFILE", "none")
	}
}
