package harness

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// readyWithin bounds a node's start. It is over ten times the target, because the machine may be
// busy.
const readyWithin = 30 * time.Second

// Node is one broker process and its data directory. Its addresses are chosen
// by the first start and kept by later ones.
type Node struct {
	t    testing.TB
	args []string
	// program is the binary to run. If it is empty, Binary is used.
	program string
	// defaultBalance leaves leaders.balance unset. The last release does not know the setting.
	defaultBalance bool
	// command is "dev", or "server" in a Cluster.
	command string
	// enter is a prefix for the command line, for example to enter a namespace.
	enter []string
	// where holds a cluster node's address flags.
	where []string

	// Name is the node's name in its cluster.
	Name string
	// DataDir is the node's data directory; tests may damage what is in it
	// while the node is stopped.
	DataDir string
	// Stream is host:port of the stream protocol; HTTP and Management are URLs.
	Stream, HTTP, Management string
	// AMQP is host:port of AMQP 0-9-1, if the test has given the node one.
	AMQP string
	// Kafka is host:port of the Kafka port, if the node was started WithKafka.
	Kafka string
	// Peers and Gossip are a cluster node's host:port for other nodes.
	Peers, Gossip string
	// Ready is how long the last start took, from the process's start to its
	// ready line.
	Ready time.Duration

	process *exec.Cmd
	exited  chan struct{} // closed when the process has been waited for
	log     *lockedBuffer
	stderr  *logReader
	before  int // length of log when the last start began
}

// Start starts `millrace dev` with free ports in a new data directory and
// waits until it is ready. More args are added to the command line; those of the
// form MILLRACE_NAME=value go into the node's environment. The node is killed when
// the test ends; if the test failed, its log is shown.
func Start(t testing.TB, args ...string) *Node {
	t.Helper()
	return StartIn(t, t.TempDir(), args...)
}

// StartIn is Start in a data directory of the caller's choice.
func StartIn(t testing.TB, dir string, args ...string) *Node {
	t.Helper()
	return startNode(t, "", dir, args)
}

// startNode starts a standalone node. An empty program means Binary.
func startNode(t testing.TB, program, dir string, args []string) *Node {
	t.Helper()
	n := newNode(t, program, dir, args)
	at := freePorts(t, 3)
	n.start(at[0], at[1], at[2])
	return n
}

// newNode creates a standalone node without starting it.
func newNode(t testing.TB, program, dir string, args []string) *Node {
	n := &Node{t: t, program: program, args: args, command: "dev", Name: "dev", DataDir: dir, log: &lockedBuffer{}}
	t.Cleanup(func() {
		n.Kill()
		if t.Failed() {
			t.Logf("log of the node:\n%s", n.Log())
		}
	})
	return n
}

// Restart starts the node again on its data directory and addresses.
func (n *Node) Restart() {
	n.t.Helper()
	n.start(n.Stream, hostPort(n.HTTP), hostPort(n.Management))
}

func (n *Node) start(stream, http, management string) {
	n.t.Helper()
	if err := n.tryStart(stream, http, management); err != nil {
		n.t.Fatalf("start a node: %v\n%s", err, n.Log())
	}
}

// readyLine is what `dev` prints once clients are served.
var readyLine = regexp.MustCompile(`ready after .*streams (\S+).*(?:console|page) http://(\S+).*management http://(\S+)`)

// amqpPart is in the ready line of a node with --amqp-addr.
var amqpPart = regexp.MustCompile(`· AMQP (\S+:\d+)`)

func (n *Node) tryStart(stream, http, management string) error {
	ready, err := n.launch(stream, http, management)
	if err != nil {
		return err
	}
	return ready()
}

// Launch restarts the node without waiting. Call ready to wait until it is ready.
func (n *Node) Launch() (ready func() error, err error) {
	return n.launch(n.Stream, hostPort(n.HTTP), hostPort(n.Management))
}

// AddArgs extends the command line of the node's later starts.
func (n *Node) AddArgs(args ...string) { n.args = slices.Concat(n.args, args) }

// Use sets the binary of the node's later starts, which may be of any release. SetClock works if
// the binary comes from BuildWithClock.
func (n *Node) Use(program string) {
	n.program = program
	n.defaultBalance = true
	n.AddArgs(clockFileEnv + "=" + n.clockFile())
}

func (n *Node) launch(stream, http, management string) (awaitReady func() error, err error) {
	program := n.program
	if program == "" {
		if program, err = Binary(); err != nil {
			return nil, err
		}
	}
	line := append(slices.Clone(n.enter), program)
	line = append(line, n.command, "--data-dir", n.DataDir, "--stream-addr", stream, "--http-addr", http,
		"--management-addr", management, "--node-addr", "localhost:0", "--gossip-addr", "localhost:0", "--log-level", "info")
	if n.command == "dev" && n.program == "" {
		line = append(line, "--amqp-addr=") // dev would take a fixed port
	}
	// Keep a nearly full test machine from raising disk alarms. Tests of low disks override these
	// variables with flags.
	environment := append(os.Environ(), "MILLRACE_DISK__FREE_MIN=67108864", "MILLRACE_DISK__FREE_MIN_PERCENT=0")
	if n.command == "server" && !n.defaultBalance { // most tests rely on leaders that stay put
		environment = append(environment, "MILLRACE_LEADERS__BALANCE=off")
	}
	if n.program == "" { // most tests stop a node to cause a failover
		environment = append(environment, "MILLRACE_DEFAULT_STOP__DRAIN_TIMEOUT=0s")
	}
	line = append(line, n.where...)
	for _, arg := range n.args {
		switch {
		case arg == WithKafka:
			flags, err := n.kafkaFlags(stream)
			if err != nil {
				return nil, err
			}
			line = append(line, flags...)
		case strings.HasPrefix(arg, "MILLRACE_") || strings.HasPrefix(arg, "GOMEMLIMIT="):
			environment = append(environment, arg)
		default:
			line = append(line, arg)
		}
	}
	n.process = exec.Command(line[0], line[1:]...)
	n.process.Env = environment
	stderr := &logReader{to: n.log, stops: make(chan logStop, 1), ended: make(chan struct{})}
	n.stderr = stderr
	n.process.Stderr = stderr
	n.before = len(n.Log())
	out, err := n.process.StdoutPipe()
	if err != nil {
		return nil, err
	}
	begin := time.Now()
	if err := n.process.Start(); err != nil {
		return nil, err
	}
	ready := make(chan []string, 1)
	exited := make(chan struct{})
	process := n.process
	n.exited = exited
	ours := n.program == "" // a release's crash can't be fixed, and the torture judges its own binary
	before := n.before
	go func() {
		lines := bufio.NewScanner(out)
		for lines.Scan() {
			fmt.Fprintln(n.log, lines.Text())
			if found := readyLine.FindStringSubmatch(lines.Text()); found != nil {
				ready <- append(found, amqpPart.FindStringSubmatch(lines.Text())...)
			}
		}
		close(stderr.ended)
		_ = process.Wait() // how it ended is in ProcessState
		if ours {
			n.reportCrash(n.Log()[before:])
		}
		close(exited)
	}()
	return func() error {
		select {
		case found := <-ready:
			n.Ready = time.Since(begin)
			n.Stream = found[1]
			n.HTTP = "http://" + found[2]
			n.Management = "http://" + found[3]
			if len(found) > 4 {
				n.AMQP = found[5]
			}
			return nil
		case <-exited:
			return fmt.Errorf("it ended before it was ready: %v", process.ProcessState)
		case <-time.After(readyWithin):
			return fmt.Errorf("not ready within %v", readyWithin)
		}
	}, nil
}

var crashLine = regexp.MustCompile(`(?m)^(panic|fatal error): .*`)

// reportCrash fails the test if the log of an ended process shows a crash. Few tests would notice one
// during a stop, or on a node that the cluster can spare.
func (n *Node) reportCrash(log string) {
	if line := crashLine.FindString(log); line != "" {
		n.t.Errorf("V24: node %s has crashed: %s", n.Name, line)
	}
}

// TryRestart is Restart for a node that may refuse to start: it returns why.
func (n *Node) TryRestart() error {
	return n.tryStart(n.Stream, hostPort(n.HTTP), hostPort(n.Management))
}

// Kill ends the process by SIGKILL and waits until it is gone.
func (n *Node) Kill() { n.signal(syscall.SIGKILL); n.wait() }

// Stop ends the process by SIGTERM, waits, and returns its exit code.
func (n *Node) Stop() int {
	n.signal(syscall.SIGTERM)
	n.wait()
	return n.process.ProcessState.ExitCode()
}

// ExitCode returns the exit code of the node's last process.
func (n *Node) ExitCode() int { return n.process.ProcessState.ExitCode() }

// Pause stops the process by SIGSTOP. On a busy machine, its other threads can answer a request before one of them has taken
// the signal, so Pause waits for all. That wait is bounded, because a thread in a hung disk does not stop.
func (n *Node) Pause() {
	n.signal(syscall.SIGSTOP)
	for begin := time.Now(); n.hasRunningThread() && time.Since(begin) < time.Second; {
		time.Sleep(time.Millisecond)
	}
}

// hasRunningThread is false on systems without /proc.
func (n *Node) hasRunningThread() bool {
	if n.process == nil || n.process.Process == nil {
		return false
	}
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", n.process.Process.Pid)) // the pattern is valid
	return slices.ContainsFunc(threads, func(file string) bool {
		status, _ := os.ReadFile(file) // the thread may have ended
		return runningState.Match(status)
	})
}

var runningState = regexp.MustCompile(`(?m)^State:\s+[RSD]`)

// Continue ends a Pause.
func (n *Node) Continue() { n.signal(syscall.SIGCONT) }

func (n *Node) signal(s syscall.Signal) {
	if n.process == nil || n.process.Process == nil {
		return
	}
	select {
	case <-n.exited:
	default:
		_ = n.process.Process.Signal(s) // it may just have ended
	}
}

func (n *Node) wait() {
	if n.exited == nil {
		return
	}
	select {
	case <-n.exited:
	case <-time.After(readyWithin):
		n.t.Errorf("the node did not end within %v", readyWithin)
		_ = n.process.Process.Kill()
	}
}

// Running tells whether the process lives, paused or not.
func (n *Node) Running() bool {
	if n.exited == nil {
		return false
	}
	select {
	case <-n.exited:
		return false
	default:
		return true
	}
}

// PID is the process's id.
func (n *Node) PID() int { return n.process.Process.Pid }

// Log is what the node has printed since its first start.
func (n *Node) Log() string { return n.log.String() }

// LogSinceStart is what the node has printed since its last start.
func (n *Node) LogSinceStart() string { return n.Log()[n.before:] }

func hostPort(url string) string { return url[len("http://"):] }

// lockedBuffer is written by the process's copier and read by tests.
type lockedBuffer struct {
	mu sync.Mutex // guards b
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}
