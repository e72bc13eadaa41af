package millracetest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/internal/nettest"
	"github.com/millrace/millrace/node"
	"github.com/millrace/millrace/node/config"
)

// Node is a node in the test's process. Its addresses stay the same when it restarts.
type Node struct {
	Name string
	// Host and Port are those of the stream protocol. Addr joins them, and URL adds the login.
	Host      string
	Port      int
	Addr, URL string
	// AMQPURL is for clients of AMQP 0-9-1, with the login.
	AMQPURL string
	// KafkaAddr is host:port for Kafka's clients. It is empty without the option WithKafka.
	KafkaAddr string
	// HTTPURL serves the console and the HTTP API, and ManagementURL RabbitMQ's management API.
	HTTPURL, ManagementURL string

	settings config.Config
	dir      string // the temporary folder
	log      logBuffer

	mu      sync.Mutex // held while the node starts or stops
	running *node.Node
}

// An Option changes a node's settings before it starts. It must leave the addresses alone.
type Option = func(*config.Config)

// WithKafka is the Option that turns the Kafka port on, at Node.KafkaAddr. As with "millrace dev --kafka", its
// clients need no login, and may create a topic by asking for it. The user guest gets the tag kafka-alter.
func WithKafka(c *config.Config) { c.KafkaAddr = anyPort }

const (
	host    = "127.0.0.1"
	anyPort = host + ":0"
	// waitTimeout bounds a start, a stop and the wait for a leader. Only a broken node reaches it.
	waitTimeout = time.Minute
)

// Start returns a node that serves clients until the test ends. A test that fails prints the node's log.
func Start(t testing.TB, options ...Option) *Node {
	t.Helper()
	n, err := Launch(options...)
	if err != nil {
		t.Fatal(err)
	}
	n.closeAfter(t)
	return n
}

// Launch is Start for TestMain and for examples, which have no testing.TB. The caller must call Close.
func Launch(options ...Option) (*Node, error) {
	n, err := prepare("n1")
	if err != nil {
		return nil, err
	}
	if err := n.configure(options); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	if err := n.start(); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	return n, nil
}

// prepare gives a node its ports and its folder.
func prepare(name string) (n *Node, err error) {
	n = &Node{Name: name, Host: host, settings: config.Dev()}
	s := &n.settings
	for _, addr := range []*string{&s.AMQPAddr, &s.HTTPAddr, &s.ManagementAddr, &s.NodeAddr, &s.GossipAddr, &s.StreamAddr} {
		if n.Port, err = nettest.TakePort(); err != nil { // the stream port comes last
			return nil, fmt.Errorf("millracetest: %w", err)
		}
		*addr = net.JoinHostPort(host, strconv.Itoa(n.Port))
	}
	if n.dir, err = os.MkdirTemp("", "millracetest"); err != nil {
		return nil, fmt.Errorf("millracetest: %w", err)
	}
	s.NodeName = name
	s.DataDir = n.dir + "/data"
	s.AdvertisedHost = host
	s.LogLevel = "info"
	s.StreamTLSAddr = anyPort
	s.AMQPIfFree = false
	s.DiskStallAfter = 0 // a busy build machine or a breakpoint is no sick disk
	n.Addr = s.StreamAddr
	n.URL = urlOf(s.StreamAddr)
	n.AMQPURL = "amqp://guest:guest@" + s.AMQPAddr + "/"
	n.HTTPURL = "http://" + s.HTTPAddr
	n.ManagementURL = "http://" + s.ManagementAddr
	return n, nil
}

func urlOf(addrs ...string) string {
	return "rabbitmq-stream://guest:guest@" + strings.Join(addrs, ",")
}

func (n *Node) configure(options []Option) error {
	for _, change := range options {
		change(&n.settings)
	}
	if n.settings.KafkaAddr == anyPort { // the address must outlast a restart
		port, err := nettest.TakePort()
		if err != nil {
			return fmt.Errorf("millracetest: %w", err)
		}
		n.settings.KafkaAddr = net.JoinHostPort(host, strconv.Itoa(port))
	}
	n.KafkaAddr = n.settings.KafkaAddr
	if err := n.settings.Validate(); err != nil {
		return fmt.Errorf("millracetest: settings: %w", err)
	}
	return nil
}

func (n *Node) closeAfter(t testing.TB) {
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the log of node %s:\n%s", n.Name, n.log.String())
		}
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
}

// Stop ends the node and keeps its data. It does not hand its streams over, so the other nodes of
// a cluster have to elect new leaders. A stopped node stays stopped.
func (n *Node) Stop(t testing.TB) {
	t.Helper()
	if err := n.stop(); err != nil {
		t.Fatal(err)
	}
}

// Restart stops the node if it runs, and starts it with its data. It returns when the node serves
// clients. In a cluster, that needs another node to be running.
func (n *Node) Restart(t testing.TB) {
	t.Helper()
	n.Stop(t)
	if err := n.start(); err != nil {
		t.Fatal(err)
	}
}

// Close stops a node from Launch, and removes its data.
func (n *Node) Close() error { return errors.Join(n.stop(), os.RemoveAll(n.dir)) }

func (n *Node) start() (err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	log := hclog.New(&hclog.LoggerOptions{Output: &n.log, Level: hclog.LevelFromString(n.settings.LogLevel)})
	if n.running, err = node.Start(ctx, n.settings, "millracetest", log); err != nil {
		return fmt.Errorf("millracetest: start node %s: %w", n.Name, err)
	}
	return nil
}

func (n *Node) stop() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	running := n.running
	n.running = nil
	if running == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	if err := errors.Join(running.Err(), running.Stop(ctx)); err != nil {
		return fmt.Errorf("millracetest: stop node %s: %w", n.Name, err)
	}
	return nil
}

// current returns the running node, or nil.
func (n *Node) current() *node.Node {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.running
}

// logBuffer keeps a node's log.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}
