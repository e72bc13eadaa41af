package peers

import (
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/cmd/millrace/cli/bench"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/speed"
)

// A subject is a broker with its settings.
type subject struct {
	name  string
	nodes int
	start func(*testing.T, *run, *subject) *broker
	// needs, if set, says why this machine can't run the peer. Its lines are then skipped with a note.
	needs func() error
	// oneStream sends a load for many streams to a single one.
	oneStream bool
	// isTailBaseline leaves the seconds with checkpoints out of goalP999.
	isTailBaseline bool
	// packs gives its topics compression.type=producer, which is Kafka's default.
	packs bool
	// syncs gives its topics flush.messages=1, so that Kafka syncs each batch before it answers.
	syncs bool
}

func (s *subject) unavailable() error {
	if s == nil || s.needs == nil {
		return nil
	}
	return s.needs()
}

func (s *subject) isOtherBroker() bool {
	return strings.HasPrefix(s.name, "RabbitMQ") || strings.HasPrefix(s.name, "NATS") || strings.HasSuffix(s.name, "Kafka")
}

var (
	millrace1   = &subject{name: "Millrace", nodes: 1, start: startMillrace}
	millrace3   = &subject{name: "Millrace", nodes: 3, start: startMillrace}
	millraceTLS = &subject{name: "Millrace with TLS", nodes: 3, start: startMillraceTLS}
	withoutTLS  = &subject{name: "without TLS", nodes: 3, start: startMillrace}
	oneStream1  = &subject{name: "one stream", nodes: 1, start: startMillrace, oneStream: true}
	released1   = &subject{name: "Millrace " + harness.LastRelease.Name, nodes: 1, start: startRelease(harness.LastRelease)}
	released3   = &subject{name: "Millrace " + harness.LastRelease.Name, nodes: 3, start: startRelease(harness.LastRelease)}
	calm1       = &subject{name: "Millrace " + harness.LastRelease.Name, nodes: 1, start: startRelease(harness.LastRelease), isTailBaseline: true}
	calm3       = &subject{name: "Millrace " + harness.LastRelease.Name, nodes: 3, start: startRelease(harness.LastRelease), isTailBaseline: true}
	rabbit1     = &subject{name: "RabbitMQ", nodes: 1, start: startRabbit}
	rabbit3     = &subject{name: "RabbitMQ", nodes: 3, start: startRabbit}
	nats1       = &subject{name: "NATS", nodes: 1, start: natsSyncing("2m")} // its default
	nats3       = &subject{name: "NATS", nodes: 3, start: natsSyncing("2m")}
	natsSync1   = &subject{name: "NATS, sync always", nodes: 1, start: natsSyncing("always")}
	kafka1      = &subject{name: "Kafka", nodes: 1, start: startKafka, needs: hasJava}
	disk        = &subject{name: "append + fdatasync", start: func(*testing.T, *run, *subject) *broker { return &broker{driver: diskDriver{}} }}
)

// A broker is a running subject.
type broker struct {
	driver     driver
	addrs      []string // for clients, one for each node
	pids       []int
	startup    time.Duration
	nodes      []*harness.Node // of Millrace only
	dataDir    string          // of the first node; not of NATS
	amqp10Addr string          // of RabbitMQ only
	// These are for Kafka's protocol on one node.
	tlsAddr, scramAddr string
	tls                *tls.Config
}

// A driver runs loads over one protocol. Each method prepares new streams, and returns the work to
// measure.
type driver interface {
	publish(*round, bench.Load) work
}

// A latencyDriver also consumes.
type latencyDriver interface {
	endToEnd(*round, bench.Load) work
}

type work func() (bench.Result, error)

func startMillrace(t *testing.T, _ *run, s *subject) *broker {
	if s.nodes == 1 {
		return millraceOf(harness.Start(t))
	}
	return millraceOf(harness.StartCluster(t, s.nodes).Nodes...)
}

func startRelease(release *harness.Release) func(*testing.T, *run, *subject) *broker {
	return func(t *testing.T, _ *run, s *subject) *broker {
		if s.nodes == 1 {
			return millraceOf(release.Start(t))
		}
		return millraceOf(release.StartCluster(t, s.nodes).Nodes...)
	}
}

func startMillraceTLS(t *testing.T, _ *run, s *subject) *broker {
	return millraceOf(harness.StartTLSCluster(t, s.nodes).Nodes...)
}

func millraceOf(nodes ...*harness.Node) *broker {
	b := &broker{driver: streamDriver{}, nodes: nodes, startup: nodes[0].Ready, dataDir: nodes[0].DataDir}
	for _, n := range nodes {
		b.addrs = append(b.addrs, n.Stream)
		b.pids = append(b.pids, n.PID())
	}
	return b
}

// startProcess starts a process that is killed when the test ends.
func startProcess(t *testing.T, cmd *exec.Cmd) {
	kill, err := speed.Start(cmd)
	check(t, err)
	t.Cleanup(kill)
}

// lastPort stays below the ports of the harness and of outgoing connections, so that nothing takes a
// port while a peer is starting.
var lastPort = 10_000 + rand.IntN(4000)

func freePort(t *testing.T) int {
	for range 1000 {
		lastPort++
		if l, err := net.Listen("tcp", loopback(lastPort)); err == nil {
			check(t, l.Close())
			return lastPort
		}
	}
	t.Fatal("found no free port")
	return 0
}

func loopback(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// await repeats try until it succeeds. The pauses grow with the wait, so that short waits are timed
// precisely and long ones cost little.
func await(t *testing.T, what string, try func() error) {
	t.Helper()
	begin := time.Now()
	for err := try(); err != nil; err = try() {
		if time.Since(begin) > 90*time.Second {
			t.Fatalf("gave up waiting for %s: %v", what, err)
		}
		time.Sleep(time.Millisecond + time.Since(begin)/50)
	}
}

// awaitStart waits until probe succeeds. It fails at once if one of the broker's processes ends.
func (b *broker) awaitStart(t *testing.T, probe func() error) {
	await(t, "the broker, which logs to "+*outDir, func() error {
		for _, pid := range b.pids {
			if speed.Ended(pid) {
				t.Fatalf("the broker ended while it started; its log is in %s", *outDir)
			}
		}
		return probe()
	})
}

// logTo sends the output of a peer to a file beside the table.
func logTo(t *testing.T, cmd *exec.Cmd, name string) {
	file, err := os.Create(filepath.Join(*outDir, name+".log"))
	check(t, err)
	t.Cleanup(func() { file.Close() })
	cmd.Stdout = file
	cmd.Stderr = file
}

var streamsNamed int

// streamNames returns names that this run has not used yet.
func streamNames(count int) (names []string) {
	for range count {
		streamsNamed++
		names = append(names, fmt.Sprintf("bench-%d", streamsNamed))
	}
	return names
}
