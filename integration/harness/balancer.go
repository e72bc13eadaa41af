package harness

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/internal/wait"
)

// BalancedCluster is a cluster whose nodes all advertise one load balancer.
type BalancedCluster struct {
	*Cluster
	*Balancer
	// Front has the balancer's addresses for both protocols, and the first node's for HTTP. It has
	// no process.
	Front *Node
}

// StartBehindBalancer is StartCluster behind one load balancer, with AMQP on.
func StartBehindBalancer(t testing.TB, n int, args ...string) *BalancedCluster {
	t.Helper()
	return NewCluster(t, n, args...).StartBehindBalancer()
}

// StartBehindBalancer starts a prepared cluster behind one load balancer, with AMQP on.
func (c *Cluster) StartBehindBalancer() *BalancedCluster {
	c.t.Helper()
	b := NewBalancer(c.t)
	c.StartAdvertising(b)
	b.Route(c.Nodes...)
	front := &Node{t: c.t, Name: "front", log: &lockedBuffer{}, HTTP: c.Nodes[0].HTTP, Stream: b.Stream, AMQP: b.AMQP}
	return &BalancedCluster{Cluster: c, Balancer: b, Front: front}
}

// StartAdvertising starts a prepared cluster with AMQP on. Its nodes advertise a balancer, which
// sends them clients after Route.
func (c *Cluster) StartAdvertising(b *Balancer) {
	c.t.Helper()
	for _, n := range c.Nodes {
		n.AddArgs(append(b.NodeArgs(), "--amqp-addr", freePorts(c.t, 1)[0])...)
	}
	c.Restart(c.Nodes...)
	c.awaitVoters()
}

// Balancer is a round-robin load balancer for both protocols. Its nodes can be replaced, also by
// those of another cluster.
type Balancer struct {
	// Stream and AMQP are its host:port for each protocol.
	Stream, AMQP string
	// Link is between the clients and the balancer.
	Link Link

	probes atomic.Bool // see FollowReadiness

	mu       sync.Mutex // guards what follows
	backends []*backend
	allowed  func(*Node) bool
}

// backend is a node behind a Balancer. It copies the addresses, because a restart writes to the Node.
type backend struct {
	node               *Node
	stream, amqp, http string
	unready            atomic.Bool
	routed             context.Context // ends with drop
	drop               context.CancelFunc
}

// NewBalancer starts a balancer without nodes.
func NewBalancer(t testing.TB) *Balancer {
	t.Helper()
	b := &Balancer{allowed: func(*Node) bool { return true }}
	t.Cleanup(func() { b.Route() })
	listen := func(addr func(*backend) string) string {
		return "localhost:" + strconv.Itoa(b.Link.balancer(t, smallSegments, func() []target { return b.targets(addr) }))
	}
	b.Stream = listen(func(e *backend) string { return e.stream })
	b.AMQP = listen(func(e *backend) string { return e.amqp })
	return b
}

// NodeArgs make a node advertise the balancer.
func (b *Balancer) NodeArgs() []string {
	host, port, _ := net.SplitHostPort(b.Stream)
	return []string{"--advertised-host", host, "--advertised-port", port}
}

// Route replaces the balancer's nodes, and closes the connections to those that it drops.
func (b *Balancer) Route(nodes ...*Node) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var kept []*backend
	for _, e := range b.backends {
		if slices.Contains(nodes, e.node) {
			kept = append(kept, e)
		} else {
			e.drop()
		}
	}
	for _, n := range nodes {
		if !slices.ContainsFunc(kept, func(e *backend) bool { return e.node == n }) {
			e := &backend{node: n, stream: n.Stream, amqp: n.AMQP, http: n.HTTP}
			e.routed, e.drop = context.WithCancel(context.Background())
			go b.probe(e)
			kept = append(kept, e)
		}
	}
	b.backends = kept
}

// The balancer's health check.
const (
	probeInterval = 250 * time.Millisecond
	probeTimeout  = 2 * time.Second
)

// FollowReadiness makes the balancer probe /readyz, and send no new connection to a node that fails
// the probe. Open connections stay, as they do with HAProxy's defaults.
func (b *Balancer) FollowReadiness() { b.probes.Store(true) }

func (b *Balancer) probe(e *backend) {
	for wait.Sleep(e.routed, probeInterval) {
		if b.probes.Load() {
			e.unready.Store(e.node.Request(http.MethodGet, e.http+"/readyz", nil, Anonymous, Within(probeTimeout)).Failure() != nil)
		}
	}
}

// LeadTo lets the balancer take only some nodes for its next connections.
func (b *Balancer) LeadTo(allowed func(*Node) bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.allowed = allowed
}

func (b *Balancer) targets(addr func(*backend) string) (list []target) {
	b.mu.Lock()
	backends := b.backends
	allowed := b.allowed // may call the nodes
	b.mu.Unlock()
	for _, e := range backends {
		if !e.unready.Load() && allowed(e.node) {
			list = append(list, target{addr(e), e.routed})
		}
	}
	return list
}

// Lacks reports whether the node answers, and has no replica of a stream. The stream may be missing.
func (n *Node) Lacks(stream string) bool {
	var list []admin.Stream
	return n.Call(http.MethodGet, "/api/v1/streams?vhost="+url.QueryEscape("/"), nil, &list) == nil &&
		!slices.ContainsFunc(list, func(s admin.Stream) bool { return s.Name == stream && slices.Contains(s.Replicas, n.Name) })
}

// balancerSegmentBytes keeps TCP segments small, as the nodes do. The official Go client's receive buffer
// is smaller than a segment on loopback, which would stall each delivery for 200 ms.
const balancerSegmentBytes = 8 << 10

var smallSegments = net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) (err error) {
	failed := raw.Control(func(fd uintptr) {
		err = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, balancerSegmentBytes)
	})
	return errors.Join(failed, err)
}}

// StartBalancer starts a plain TCP load balancer on loopback, and returns its port. Each connection
// goes to the next of the targets that accepts it.
func StartBalancer(t testing.TB, targets func() []string) (port int) {
	t.Helper()
	return new(Link).StartBalancer(t, targets)
}

// StartBalancer starts a load balancer whose connections pass over the link.
func (l *Link) StartBalancer(t testing.TB, targets func() []string) (port int) {
	t.Helper()
	return l.balancer(t, smallSegments, plainTargets(targets))
}

// target is an address whose connections are closed when routed ends.
type target struct {
	addr   string
	routed context.Context
}

func plainTargets(addrs func() []string) func() []target {
	return func() (list []target) {
		for _, addr := range addrs() {
			list = append(list, target{addr, context.Background()})
		}
		return list
	}
}

func (l *Link) balancer(t testing.TB, config net.ListenConfig, targets func() []target) (port int) {
	t.Helper()
	listener, err := config.Listen(t.Context(), "tcp", freePorts(t, 1)[0])
	Must(t, err)
	t.Cleanup(func() { listener.Close() })
	go func() {
		var turn atomic.Int64
		for {
			conn, err := listener.Accept()
			if err != nil {
				return // closed
			}
			go func() { l.balance(conn, targets(), &turn) }()
		}
	}()
	return listener.Addr().(*net.TCPAddr).Port
}

func (l *Link) balance(from net.Conn, targets []target, turn *atomic.Int64) {
	first := int(turn.Add(1))
	for i := range targets {
		next := targets[(first+i)%len(targets)]
		if to, err := new(net.Dialer).DialContext(next.routed, "tcp", next.addr); err == nil {
			stop := context.AfterFunc(next.routed, func() { to.Close() })
			l.Join(from, to)
			stop()
			return
		}
	}
	from.Close()
}
