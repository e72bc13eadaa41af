package harness

import (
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
)

// BalancedCluster is a cluster whose nodes all advertise one load balancer.
type BalancedCluster struct {
	*Cluster
	// Front has the balancer's addresses for both protocols, and the first node's for HTTP. It has
	// no process.
	Front *Node
	// Link is between the clients and the balancer.
	Link Link

	unready sync.Map // *Node to bool; see FollowReadiness
	allowed atomic.Pointer[func(*Node) bool]
}

// StartBehindBalancer is StartCluster behind one load balancer, with AMQP on.
func StartBehindBalancer(t testing.TB, n int, args ...string) *BalancedCluster {
	t.Helper()
	return NewCluster(t, n, args...).StartBehindBalancer()
}

// StartBehindBalancer starts a prepared cluster behind one load balancer, with AMQP on.
func (c *Cluster) StartBehindBalancer() *BalancedCluster {
	c.t.Helper()
	balanced := &BalancedCluster{Cluster: c}
	balanced.start(c.t)
	return balanced
}

func (c *BalancedCluster) start(t testing.TB) {
	t.Helper()
	c.LeadTo(func(*Node) bool { return true })
	amqp := freePorts(t, len(c.Nodes))
	streamPort, amqpPort := c.Link.StartBalancer(t, c.among(c.Addrs())), c.Link.StartBalancer(t, c.among(amqp))
	c.Front = &Node{
		t: t, Name: "front", log: &lockedBuffer{}, HTTP: c.Nodes[0].HTTP,
		Stream: "localhost:" + strconv.Itoa(streamPort), AMQP: "localhost:" + strconv.Itoa(amqpPort),
	}
	for i, node := range c.Nodes {
		node.AddArgs("--advertised-port", strconv.Itoa(streamPort), "--amqp-addr", amqp[i])
	}
	c.Restart(c.Nodes...)
	c.awaitVoters()
}

// The balancer's health check.
const (
	probeInterval = 250 * time.Millisecond
	probeTimeout  = 2 * time.Second
)

// FollowReadiness makes the balancer probe /readyz, and send no new connection to a node that fails
// the probe. Open connections stay, as they do with HAProxy's defaults.
func (c *BalancedCluster) FollowReadiness() {
	ctx := c.t.Context()
	prober := &http.Client{Timeout: probeTimeout}
	for _, node := range c.Nodes {
		probe := node.HTTP + "/readyz"
		go func() {
			for ; ctx.Err() == nil; time.Sleep(probeInterval) {
				answer, err := prober.Get(probe)
				c.unready.Store(node, err != nil || answer.StatusCode != http.StatusOK)
				if err == nil {
					answer.Body.Close()
				}
			}
		}()
	}
}

// LeadTo lets the balancer take only some nodes for its next connections.
func (c *BalancedCluster) LeadTo(allowed func(*Node) bool) { c.allowed.Store(&allowed) }

// among picks the addresses of the allowed nodes from a list with one for each node.
func (c *BalancedCluster) among(addrs []string) func() []string {
	return func() (list []string) {
		for i, addr := range addrs {
			if unready, _ := c.unready.Load(c.Nodes[i]); unready != true && (*c.allowed.Load())(c.Nodes[i]) {
				list = append(list, addr)
			}
		}
		return list
	}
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

// StartBalancer starts a plain TCP load balancer on loopback, and returns its port. Each connection
// goes to the next of the targets that accepts it.
func StartBalancer(t testing.TB, targets func() []string) (port int) {
	t.Helper()
	return new(Link).StartBalancer(t, targets)
}

// StartBalancer starts a load balancer whose connections pass over the link.
func (l *Link) StartBalancer(t testing.TB, targets func() []string) (port int) {
	t.Helper()
	small := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) (err error) {
		failed := raw.Control(func(fd uintptr) {
			err = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, balancerSegmentBytes)
		})
		return errors.Join(failed, err)
	}}
	return l.balancer(t, small, targets)
}

func (l *Link) balancer(t testing.TB, config net.ListenConfig, targets func() []string) (port int) {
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

func (l *Link) balance(from net.Conn, targets []string, turn *atomic.Int64) {
	first := int(turn.Add(1))
	for i := range targets {
		if to, err := net.Dial("tcp", targets[(first+i)%len(targets)]); err == nil {
			l.Join(from, to)
			return
		}
	}
	from.Close()
}
