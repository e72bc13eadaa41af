package harness

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/replication/link"
)

// Cluster is a set of node processes that bootstrap a cluster. Each keeps its data directory and
// ports across restarts.
type Cluster struct {
	t     testing.TB
	Nodes []*Node
	// Ready is how long the start took, from the first process's start until the
	// last node was ready.
	Ready time.Duration
	// The nodes authenticate each other with either Secret or Authority.
	Secret    []byte
	Authority *link.Authority
}

// StartCluster starts n nodes n1, n2, … and waits until all are ready and vote. More args
// are added to every node's command line.
func StartCluster(t testing.TB, n int, args ...string) *Cluster {
	t.Helper()
	return startCluster(t, onLoopback(t, n, nil), sharedSecret, args)
}

// NewCluster is StartCluster without the start: Launch or Restart starts a node.
func NewCluster(t testing.TB, n int, args ...string) *Cluster {
	t.Helper()
	return prepareCluster(t, onLoopback(t, n, nil), sharedSecret, args)
}

// StartClusterAt is StartCluster with nodes that reach each other at an address of
// this machine other than loopback, as they would between machines.
func StartClusterAt(t testing.TB, host string, n int, args ...string) *Cluster {
	t.Helper()
	return startCluster(t, onHost(t, host, n), sharedSecret, args)
}

// NewClusterAt is StartClusterAt without the start.
func NewClusterAt(t testing.TB, host string, n int, args ...string) *Cluster {
	t.Helper()
	return prepareCluster(t, onHost(t, host, n), sharedSecret, args)
}

func onHost(t testing.TB, host string, n int) []nodeLocation {
	t.Helper()
	places := onLoopback(t, n, nil)
	for i := range places {
		p := &places[i]
		for _, at := range []*string{&p.node, &p.gossip, &p.advertised} {
			_, port, _ := net.SplitHostPort(*at)
			*at = net.JoinHostPort(host, port)
		}
	}
	return places
}

// StartClusterIn is StartCluster with a data directory given for each node.
func StartClusterIn(t testing.TB, dirs []string, args ...string) *Cluster {
	t.Helper()
	places := onLoopback(t, len(dirs), nil)
	for i := range places {
		places[i].dir = dirs[i]
	}
	return startCluster(t, places, sharedSecret, args)
}

// An identity writes the nodes' credentials to dir. It returns a function that gives each node's
// flags.
type identity func(c *Cluster, dir string) func(node string) []string

// sharedSecret is the identity that gives all nodes one secret.
func sharedSecret(c *Cluster, dir string) func(node string) []string {
	c.t.Helper()
	secret := filepath.Join(dir, "secret")
	var random [32]byte
	_, _ = rand.Read(random[:]) // never fails
	c.Secret = []byte(hex.EncodeToString(random[:]))
	if err := os.WriteFile(secret, append(c.Secret, '\n'), 0o600); err != nil {
		c.t.Fatal(err)
	}
	return func(string) []string { return []string{"--cluster-secret-file", secret} }
}

// nodeLocation holds a cluster node's addresses and data directory.
type nodeLocation struct {
	stream, http, node, gossip string   // host:port to listen on
	advertised                 string   // host:port that other nodes are told
	host                       string   // host advertised to clients
	enter                      []string // command prefix that enters its namespace, if any
	dir                        string   // data directory; empty for a temporary one
}

// onLoopback places n nodes on loopback. If network is not nil, their links pass through it.
func onLoopback(t testing.TB, n int, network *Network) []nodeLocation {
	t.Helper()
	ports := freePorts(t, 4*n)
	var places []nodeLocation
	for i := range n {
		at := ports[4*i : 4*i+4]
		p := nodeLocation{stream: at[0], http: at[1], node: at[2], gossip: at[3], advertised: at[2], host: "localhost"}
		if network != nil {
			p.advertised = network.proxy(t, nodeName(i), p.node)
		}
		places = append(places, p)
	}
	return places
}

func startCluster(t testing.TB, places []nodeLocation, prove identity, args []string) *Cluster {
	t.Helper()
	c := prepareCluster(t, places, prove, args)
	if _, err := Binary(); err != nil { // keep the build out of c.Ready
		t.Fatal(err)
	}
	begin := time.Now()
	c.Restart(c.Nodes...)
	c.Ready = time.Since(begin)
	c.awaitVoters()
	return c
}

// awaitVoters waits until a new cluster survives the loss of a minority. Its nodes get their votes
// one by one, a moment after they are ready. The logs tell, because a test may have no login.
func (c *Cluster) awaitVoters() {
	c.t.Helper()
	const votersMax = 5
	minority := (min(len(c.Nodes), votersMax) - 1) / 2
	for end := time.Now().Add(readyWithin); ; time.Sleep(10 * time.Millisecond) {
		promoted := 0
		for _, n := range c.Nodes {
			promoted += strings.Count(n.Log(), "a node becomes a voter")
		}
		if promoted >= 2*minority {
			return
		}
		if time.Now().After(end) {
			c.t.Fatalf("only %d of %d nodes vote", 1+promoted, len(c.Nodes))
		}
	}
}

// prepareCluster creates the nodes without starting them.
func prepareCluster(t testing.TB, places []nodeLocation, prove identity, args []string) *Cluster {
	t.Helper()
	dir := t.TempDir()
	c := &Cluster{t: t}
	proof := prove(c, dir)
	var join []string
	for _, p := range places {
		join = append(join, p.advertised)
	}
	for i, p := range places {
		name := nodeName(i)
		where := []string{"--node-addr", p.node, "--node-advertised", p.advertised, "--gossip-addr", p.gossip, "--advertised-host", p.host}
		common := []string{"--node-name", name, "--bootstrap-expect", fmt.Sprint(len(places))}
		if len(places) > 1 { // a single node with --join would wait for others
			common = append(common, "--join", strings.Join(join, ","))
		}
		c.Nodes = append(c.Nodes, &Node{
			t: t, Name: name, DataDir: cmp.Or(p.dir, filepath.Join(dir, name)), log: &lockedBuffer{}, command: "server",
			Stream: p.stream, HTTP: "http://" + p.http, Management: "http://" + freePorts(t, 1)[0], Peers: p.node, Gossip: p.gossip,
			enter: p.enter, where: where, args: slices.Concat(common, proof(name), args),
		})
	}
	t.Cleanup(func() {
		for _, node := range c.Nodes {
			node.Kill()
		}
		if t.Failed() {
			for _, node := range c.Nodes {
				t.Logf("log of node %s:\n%s", node.Name, node.Log())
			}
		}
	})
	return c
}

func nodeName(i int) string { return fmt.Sprintf("n%d", i+1) }

// SwapPlaces swaps the addresses of two stopped nodes, which may belong to different clusters.
// Both get new stream ports, because a client cannot tell clusters apart and would publish to the
// wrong one.
func SwapPlaces(a, b *Node) {
	a.where, b.where = b.where, a.where
	ports := freePorts(a.t, 2)
	a.Stream = ports[0]
	b.Stream = ports[1]
	a.HTTP, b.HTTP = b.HTTP, a.HTTP
	a.Peers, b.Peers = b.Peers, a.Peers
	a.Gossip, b.Gossip = b.Gossip, a.Gossip
}

// Restart starts stopped nodes again, all at once, and waits until they are
// ready.
func (c *Cluster) Restart(nodes ...*Node) {
	c.t.Helper()
	errs := make([]error, len(nodes))
	var all sync.WaitGroup
	for i, n := range nodes {
		all.Go(func() { errs[i] = n.TryRestart() })
	}
	all.Wait()
	for i, err := range errs {
		if err != nil {
			c.t.Fatalf("start node %s: %v", nodes[i].Name, err)
		}
	}
}

// Addrs are the nodes' addresses for clients.
func (c *Cluster) Addrs() []string {
	var addrs []string
	for _, n := range c.Nodes {
		addrs = append(addrs, n.Stream)
	}
	return addrs
}

// Others are all nodes but one.
func (c *Cluster) Others(than *Node) []*Node {
	var list []*Node
	for _, n := range c.Nodes {
		if n != than {
			list = append(list, n)
		}
	}
	return list
}

// Named returns the node of a name, nil if there is none.
func (c *Cluster) Named(name string) *Node {
	for _, n := range c.Nodes {
		if n.Name == name {
			return n
		}
	}
	return nil
}

// Leader waits until a stream has a running leader, and returns it.
func (c *Cluster) Leader(stream string) *Node {
	c.t.Helper()
	var last error
	for end := time.Now().Add(readyWithin); time.Now().Before(end); {
		for _, n := range c.Nodes {
			if !n.Running() {
				continue
			}
			leader, err := c.leaderBy(n, stream)
			if err == nil && leader.Running() {
				return leader
			}
			last = err
		}
		time.Sleep(20 * time.Millisecond)
	}
	c.t.Fatalf("stream %s has no leader: %v", stream, last)
	return nil
}

func (c *Cluster) leaderBy(n *Node, stream string) (*Node, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	conn, err := client.Dial(ctx, client.Config{Addr: n.Stream, Name: "harness", Timeout: 2 * time.Second})
	if err != nil {
		return nil, err
	}
	defer conn.Abort()
	addr, err := conn.Leader(ctx, stream)
	if err != nil {
		return nil, err
	}
	for _, other := range c.Nodes {
		if other.Stream == addr {
			return other, nil
		}
	}
	return nil, fmt.Errorf("node %s names a leader at %s, where no node is", n.Name, addr)
}

// MetaLeader returns the node that leads the metadata; it waits for one that is
// alive.
func (c *Cluster) MetaLeader() *Node {
	c.t.Helper()
	var last string
	for end := time.Now().Add(readyWithin); time.Now().Before(end); {
		for _, n := range c.Nodes {
			if !n.Running() {
				continue
			}
			body, err := n.Get("/api/v1/cluster")
			if err != nil {
				last = err.Error()
				continue
			}
			var status admin.Cluster
			if err := json.Unmarshal(body, &status); err != nil {
				c.t.Fatal(err)
			}
			if leader := c.Named(status.Leader); leader != nil && leader.Running() {
				return leader
			}
			last = status.Leader
		}
		time.Sleep(20 * time.Millisecond)
	}
	c.t.Fatalf("the metadata has no leader: %s", last)
	return nil
}

// Twin prepares, but does not start, a second process with a node's name. It has its own ports and
// data directory.
func (c *Cluster) Twin(of *Node, dir string) *Node {
	c.t.Helper()
	at := freePorts(c.t, 5)
	twin := &Node{
		t: c.t, Name: of.Name, DataDir: dir, log: &lockedBuffer{}, command: of.command, args: of.args,
		Stream: at[0], HTTP: "http://" + at[1], Management: "http://" + at[4], Peers: at[2], Gossip: at[3],
	}
	host, _, _ := net.SplitHostPort(at[2])
	twin.where = []string{"--node-addr", at[2], "--node-advertised", at[2], "--gossip-addr", at[3], "--advertised-host", host}
	c.t.Cleanup(func() {
		twin.Kill()
		if c.t.Failed() {
			c.t.Logf("log of the second %s:\n%s", twin.Name, twin.Log())
		}
	})
	return twin
}
