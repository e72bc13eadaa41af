package harness

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A Container is a node with the image's settings, on a bridge as a container engine makes it. The host
// is a namespace too, so the network leads nowhere else.
//
//	host 192.0.2.1, which publishes the ports on its loopback ─┬─ 192.0.2.2 the node
//	                                                           └─ 192.0.2.3 a neighbour
type Container struct {
	Host, Inside, Neighbour Side
	log                     lockedBuffer
}

// A Side is a network namespace from which clients reach a Container.
type Side struct {
	Address string // of the node, as clients here know it
	path    string
}

// Line returns the command line that runs a program on this side.
func (s Side) Line(words ...string) []string {
	return append([]string{"nsenter", "--net=" + s.path}, words...)
}

// Command is Line as a command.
func (s Side) Command(words ...string) *exec.Cmd {
	return exec.Command("nsenter", s.Line(words...)[1:]...)
}

// Dial connects from this side.
func (s Side) Dial(address string) (net.Conn, error) { return openOn(s, net.Dial, address) }

// StartContainer runs a stage of the Containerfile, server or development, with further variables.
// It waits until the node has printed the text ready, and skips the test if namespaces are unavailable.
func StartContainer(t testing.TB, stage, ready string, variables ...string) *Container {
	t.Helper()
	if why := NoNamespaces(); why != "" {
		t.Skip(why)
	}
	c := &Container{Host: newSide(t, "localhost"), Inside: newSide(t, "localhost"), Neighbour: newSide(t, "192.0.2.2")}
	c.Host.configure(t, "link add lan up type bridge", "address add 192.0.2.1/24 dev lan")
	for i, side := range []Side{c.Inside, c.Neighbour} {
		c.Host.configure(t, fmt.Sprintf("link add cable%d up master lan type veth peer eth0 netns %s", i, side.path))
		side.configure(t, "link set eth0 up", fmt.Sprintf("address add 192.0.2.%d/24 dev eth0", i+2), "route add default via 192.0.2.1")
	}
	for _, port := range []string{":5552", ":5672", ":9092", ":15672"} {
		c.Host.forward(t, "127.0.0.1"+port, c.Neighbour.Address+port)
	}
	program, err := Binary()
	Must(t, err)
	defaults, command := imageStage(t, stage)
	node := c.Inside.Command("unshare", "--uts", "sh", "-c", `hostname 0123456789ab && exec "$@"`, "sh", program, command,
		"--data-dir", t.TempDir(), "--disk-free-min", "64MiB", "--disk-free-min-percent", "0")
	node.Env = slices.Concat(defaults, variables, []string{"PATH=" + os.Getenv("PATH")})
	node.Stdout = &c.log
	node.Stderr = &c.log
	Must(t, node.Start())
	t.Cleanup(func() {
		_ = node.Process.Kill()
		_ = node.Wait() // the error only says that it was killed
		if t.Failed() {
			t.Logf("log of the node:\n%s", c.Log())
		}
	})
	for tick, began := time.Tick(10*time.Millisecond), time.Now(); !strings.Contains(c.Log(), ready); <-tick {
		if time.Since(began) > readyWithin {
			t.Fatalf("the node has not printed %q", ready)
		}
	}
	return c
}

// Log is what the node has printed.
func (c *Container) Log() string { return c.log.String() }

// imageStage returns the variables and the command of a stage, which builds on those before it.
func imageStage(t testing.TB, stage string) (variables []string, command string) {
	root, err := moduleRoot()
	Must(t, err)
	text, err := os.ReadFile(filepath.Join(root, "packaging", "Containerfile"))
	Must(t, err)
	before, rest, _ := strings.Cut(string(text), " AS "+stage)
	own, _, _ := strings.Cut(rest, "\nFROM ")
	for line := range strings.Lines(before + own) {
		switch instruction, value, _ := strings.Cut(strings.TrimSpace(line), " "); instruction {
		case "ENV":
			variables = append(variables, value)
		case "CMD":
			command = strings.Trim(value, `[]"`)
		}
	}
	return variables, command
}

// newSide makes a namespace that has no name, and so can't outlive the test's processes.
func newSide(t testing.TB, address string) Side {
	var held *os.File
	Must(t, onOwnThread(func() (err error) {
		if err = unix.Unshare(unix.CLONE_NEWNET); err == nil {
			held, err = os.Open("/proc/thread-self/ns/net")
		}
		return err
	}))
	t.Cleanup(func() { _ = held.Close() })
	s := Side{Address: address, path: fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), held.Fd())}
	s.configure(t, "link set lo up")
	return s
}

func (s Side) configure(t testing.TB, lines ...string) {
	for _, line := range lines {
		if out, err := s.Command(strings.Fields("ip " + line)...).CombinedOutput(); err != nil {
			t.Fatalf("ip %s: %v: %s", line, err, out)
		}
	}
}

// onOwnThread calls do on a thread that no other goroutine uses afterwards.
func onOwnThread(do func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		done <- do()
	}()
	return <-done
}

// openOn calls net.Listen or net.Dial in a side's namespace.
func openOn[T any](s Side, open func(network, address string) (T, error), address string) (socket T, err error) {
	held, err := os.Open(s.path)
	if err != nil {
		return socket, err
	}
	defer held.Close()
	err = onOwnThread(func() (err error) {
		if err = unix.Setns(int(held.Fd()), unix.CLONE_NEWNET); err == nil {
			socket, err = open("tcp4", address)
		}
		return err
	})
	return socket, err
}

// forward publishes a port as an engine's proxy does.
func (s Side) forward(t testing.TB, from, to string) {
	listener, err := openOn(s, net.Listen, from)
	Must(t, err)
	ended := make(chan struct{})
	t.Cleanup(func() {
		_ = listener.Close()
		<-ended
	})
	relay := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}
	go func() {
		defer close(ended)
		for {
			outer, err := listener.Accept()
			if err != nil {
				return
			}
			inner, err := openOn(s, net.Dial, to)
			if err != nil {
				_ = outer.Close()
				continue
			}
			go relay(inner, outer)
			go relay(outer, inner)
		}
	}()
}
