package harness

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Terminal is a pseudo-terminal with a command running in its foreground.
type Terminal struct {
	t       testing.TB
	keys    *os.File // the user's side: keys go in, output comes out
	line    *os.File // the command's side
	shown   *lockedBuffer
	command *exec.Cmd
	ended   chan struct{}
}

// StartTerminal runs the millrace command on a terminal of its own. More environment
// variables have the form NAME=value.
func StartTerminal(t testing.TB, environment []string, args ...string) *Terminal {
	t.Helper()
	path, err := Binary()
	if err != nil {
		t.Fatal(err)
	}
	keys, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	number, err := unix.IoctlGetInt(int(keys.Fd()), unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(keys.Fd()), unix.TIOCSPTLCK, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	line, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	x := &Terminal{t: t, keys: keys, line: line, shown: &lockedBuffer{}, command: exec.Command(path, args...), ended: make(chan struct{})}
	x.command.Env = append(os.Environ(), environment...)
	x.command.Stdin = line
	x.command.Stdout = line
	x.command.Stderr = line
	x.command.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := x.command.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		var some [4096]byte
		for {
			n, err := keys.Read(some[:])
			if err != nil {
				return
			}
			_, _ = x.shown.Write(some[:n]) // never fails
		}
	}()
	go func() {
		_ = x.command.Wait() // how it ended is in ProcessState
		close(x.ended)
	}()
	t.Cleanup(func() {
		_ = x.command.Process.Kill() // it may have ended
		<-x.ended
		_ = line.Close()
		_ = keys.Close()
	})
	return x
}

// Await waits until the terminal shows a text.
func (x *Terminal) Await(text string) {
	x.t.Helper()
	for deadline := time.Now().Add(readyWithin); !strings.Contains(x.Shown(), text); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			x.t.Fatalf("the terminal does not show %q within %v, but %q", text, readyWithin, x.Shown())
		}
	}
}

// Shown is all that the terminal has shown.
func (x *Terminal) Shown() string { return x.shown.String() }

// All returns the complete output of a finished command. Unlike Shown, it waits for buffered
// output.
func (x *Terminal) All() string {
	x.t.Helper()
	const end = "<end of the command>"
	if _, err := x.line.WriteString(end); err != nil {
		x.t.Fatal(err)
	}
	x.Await(end)
	return strings.TrimSuffix(x.Shown(), end)
}

// Type types keys; \x03 is Ctrl-C.
func (x *Terminal) Type(keys string) {
	x.t.Helper()
	if _, err := x.keys.WriteString(keys); err != nil {
		x.t.Fatal(err)
	}
}

// Signal sends a signal to the command.
func (x *Terminal) Signal(s os.Signal) { _ = x.command.Process.Signal(s) }

// Exit waits for the command and returns its exit code. ok is false on timeout.
func (x *Terminal) Exit(timeout time.Duration) (code int, ok bool) {
	select {
	case <-x.ended:
		return x.command.ProcessState.ExitCode(), true
	case <-time.After(timeout):
		return 0, false
	}
}

// Modes returns the terminal's ECHO, ICANON and ISIG flags.
func (x *Terminal) Modes() (echo, lines, interrupts bool) {
	x.t.Helper()
	is, err := unix.IoctlGetTermios(int(x.line.Fd()), unix.TCGETS)
	if err != nil {
		x.t.Fatal(err)
	}
	return is.Lflag&unix.ECHO != 0, is.Lflag&unix.ICANON != 0, is.Lflag&unix.ISIG != 0
}
