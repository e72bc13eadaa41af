package rig

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
)

const (
	// ConfirmWaitMax is the longest time that publishers may be without a confirm when
	// any node dies.
	ConfirmWaitMax = 3 * time.Second
	// UsableWithin is how soon a cluster must serve again after a fault (V23).
	UsableWithin = 30 * time.Second
	// StartMax is how long three nodes may take to found a cluster.
	StartMax = 5 * time.Second
)

// LoadedCluster has three nodes, and three streams with traffic.
type LoadedCluster struct {
	T       *testing.T
	Cluster *harness.Cluster
	Streams []*LoadedStream
	stopped bool
}

// LoadedStream is a stream with its publishers, and the ledger of what they sent.
type LoadedStream struct {
	Name    string
	Ledger  *harness.Ledger
	Traffic *harness.Traffic
}

const (
	LoadedStreams    = 3
	StreamPublishers = 2
)

// NewLoadedCluster starts three nodes and creates the streams. Start begins the traffic.
func NewLoadedCluster(t *testing.T, args ...string) *LoadedCluster {
	t.Helper()
	c := &LoadedCluster{T: t, Cluster: harness.StartCluster(t, 3, args...)}
	t.Logf("FIGURE cluster: three nodes are ready %d ms after their start; goal %d ms", c.Cluster.Ready.Milliseconds(), StartMax.Milliseconds())
	if c.Cluster.Ready > 5*StartMax {
		t.Errorf("the cluster took %v to start", c.Cluster.Ready)
	}
	c.Create()
	return c
}

// Create makes the streams.
func (c *LoadedCluster) Create() {
	c.T.Helper()
	c.CreateWith(nil)
}

func (c *LoadedCluster) CreateWith(more map[string]string) {
	c.T.Helper()
	arguments := map[string]string{"stream-max-segment-size-bytes": "200000"}
	maps.Copy(arguments, more)
	conn := c.Dial(c.Cluster.Nodes[0])
	defer conn.Close()
	for i := range LoadedStreams {
		s := &LoadedStream{Name: fmt.Sprintf("stream-%d", i+1), Ledger: harness.NewLedger()}
		if err := conn.Create(c.T.Context(), s.Name, arguments); err != nil {
			c.T.Fatalf("create %s: %v", s.Name, err)
		}
		c.Streams = append(c.Streams, s)
	}
}

func (c *LoadedCluster) Dial(n *harness.Node) *client.Conn {
	c.T.Helper()
	conn, err := c.DialWithin(n, UsableWithin)
	if err != nil {
		c.T.Fatalf("dial node %s: %v", n.Name, err)
	}
	return conn
}

// DialWithin connects to a node that may be unable to serve.
func (c *LoadedCluster) DialWithin(n *harness.Node, timeout time.Duration) (*client.Conn, error) {
	ctx, cancel := context.WithTimeout(c.T.Context(), timeout)
	defer cancel()
	return client.Dial(ctx, client.Config{Addr: n.Stream, Name: "cluster test", Timeout: timeout})
}

// Start begins the traffic, and returns once it flows.
func (c *LoadedCluster) Start() {
	c.T.Helper()
	for _, s := range c.Streams {
		s.Traffic = harness.StartTraffic(c.Cluster.Addrs(), s.Name, s.Ledger, 1, StreamPublishers)
		harness.ReportAtEnd(c.T, s.Traffic.Problems)
	}
	c.Flows()
}

// Flows waits until every publisher gets confirms.
func (c *LoadedCluster) Flows() {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), UsableWithin)
	defer cancel()
	for _, s := range c.Streams {
		if err := s.Traffic.AwaitConfirms(ctx); err != nil {
			c.T.Fatal(err)
		}
	}
}

// LongestConfirmWait returns the longest wait of any publisher for a confirm since the last call.
func (c *LoadedCluster) LongestConfirmWait() (worst time.Duration) {
	for _, s := range c.Streams {
		worst = max(worst, s.Traffic.LongestConfirmWait())
	}
	return worst
}

// Kill ends nodes at one moment while the traffic runs. Stored offsets are judged against that
// moment, so no node waits until the one before it has exited.
func (c *LoadedCluster) Kill(nodes ...*harness.Node) {
	now := time.Now()
	for _, s := range c.Streams {
		s.Traffic.Killed(now)
	}
	killAtOnce(nodes)
}

// KillMajority is Kill for so many nodes that stored offsets may fall back by their stream's announced window.
func (c *LoadedCluster) KillMajority(nodes ...*harness.Node) {
	c.T.Helper()
	var widest time.Duration
	for _, s := range c.Streams {
		stats := c.Stats(c.Cluster.Leader(s.Name), s)
		if stats.WindowMS <= 0 {
			c.T.Errorf("%s announces a window of %d ms", s.Name, stats.WindowMS)
		}
		widest = max(widest, time.Duration(stats.WindowMS)*time.Millisecond)
	}
	now := time.Now()
	for _, s := range c.Streams {
		s.Traffic.KilledAll(now, widest)
	}
	killAtOnce(nodes)
}

func killAtOnce(nodes []*harness.Node) {
	var dying sync.WaitGroup
	for _, n := range nodes {
		dying.Go(n.Kill)
	}
	dying.Wait()
}

// Stop ends the traffic, once.
func (c *LoadedCluster) Stop() {
	c.T.Helper()
	if c.stopped {
		return
	}
	c.stopped = true
	for _, s := range c.Streams {
		if err := s.Traffic.Stop(); err != nil {
			c.T.Error(err)
		}
	}
}

// Finish ends the traffic. It then checks what readers get from every node, and compares the
// disks.
func (c *LoadedCluster) Finish() {
	c.T.Helper()
	c.Stop()
	var sent, confirmed uint64
	var stalest time.Duration
	judged := 0
	for _, s := range c.Streams {
		n, m := s.Ledger.Counts()
		sent += n
		confirmed += m
		worst, of := s.Traffic.Stalest()
		stalest = max(stalest, worst)
		judged += of
	}
	for _, s := range c.Streams {
		if err := c.Cluster.AwaitLevel(s.Name); err != nil {
			c.T.Fatal(err)
		}
		for _, n := range c.Cluster.Nodes {
			if !IsGone(n)(c.Replicas(n, s)) {
				c.Read(n, s)
			}
		}
	}
	if err := c.Cluster.SameReplicas(); err != nil {
		c.T.Error(err)
	}
	c.T.Logf("FIGURE %s: %d messages sent, %d confirmed, each once and in order on every node that has a replica; replicas equal on all disks; stored offset at worst %d ms old at a kill (%d checks), goal %d ms",
		c.T.Name(), sent, confirmed, stalest.Milliseconds(), judged, harness.StoreWindow.Milliseconds())
}

// Read compares one node's replica of a stream with the ledger.
func (c *LoadedCluster) Read(n *harness.Node, s *LoadedStream) {
	c.T.Helper()
	CheckStream(c.T, n, s.Name, s.Ledger, s.Name+" on "+n.Name)
}

// Level waits until all replicas follow again, so that the next fault meets a complete
// cluster.
func (c *LoadedCluster) Level(s *LoadedStream) {
	c.T.Helper()
	if err := c.Cluster.AwaitFollowed(s.Name); err != nil {
		c.T.Fatal(err)
	}
}

// Move makes a node the leader of a stream. MoveBy sends that request to another node.
func (c *LoadedCluster) Move(s *LoadedStream, to *harness.Node) {
	c.T.Helper()
	c.MoveBy(to, s, to)
}

func (c *LoadedCluster) MoveBy(asked *harness.Node, s *LoadedStream, to *harness.Node) {
	c.T.Helper()
	asked.Request("PUT", "/api/v1/streams/%2F/"+s.Name+"/leader", admin.LeaderRequest{Node: to.Name}).Want(c.T, 200)
}

// Stats describes a node's replica of a stream.
func (c *LoadedCluster) Stats(n *harness.Node, s *LoadedStream) admin.Stream {
	c.T.Helper()
	return GetJSON[admin.Stream](c.T, n, "/api/v1/streams/%2F/"+s.Name+"?node="+n.Name)
}

// ClusterIDs returns the cluster ids that the nodes have stored. It skips nodes without one.
func ClusterIDs(t *testing.T, nodes []*harness.Node) map[string][]string {
	t.Helper()
	found := map[string][]string{}
	for _, n := range nodes {
		text, err := os.ReadFile(filepath.Join(n.DataDir, "node.json"))
		if os.IsNotExist(err) {
			continue
		}
		var id struct{ Cluster string }
		if err == nil {
			err = json.Unmarshal(text, &id)
		}
		if err != nil {
			t.Fatalf("node %s: %v", n.Name, err)
		}
		if id.Cluster != "" {
			found[id.Cluster] = append(found[id.Cluster], n.Name)
		}
	}
	return found
}

const (
	// FillDefault is what a stream holds before a replica is added.
	FillDefault  = 8 << 20
	FillProducer = 98
	FillBytes    = 16 << 10
	// FollowWithin bounds how long a replica may take to catch up.
	FollowWithin = 5 * time.Minute
)

// Replicas asks any node for a stream's replicas.
func (c *LoadedCluster) Replicas(asked *harness.Node, s *LoadedStream) []admin.Replica {
	c.T.Helper()
	return GetJSON[[]admin.Replica](c.T, asked, "/api/v1/streams/%2F/"+s.Name+"/replicas")
}

// Await waits until replicas are as wanted, and returns how long that took.
func (c *LoadedCluster) Await(what string, s *LoadedStream, ok func([]admin.Replica) bool) time.Duration {
	c.T.Helper()
	return Retry(c.T, FollowWithin, func() error {
		if list := c.Replicas(c.Cluster.Nodes[0], s); !ok(list) {
			return fmt.Errorf("still not true: %s: %+v", what, list)
		}
		return nil
	})
}

// Counts is a condition for Await: the node's replica counts towards the majority.
func Counts(node *harness.Node) func([]admin.Replica) bool {
	return func(list []admin.Replica) bool {
		return slices.ContainsFunc(list, func(r admin.Replica) bool { return r.Node == node.Name && r.Voter })
	}
}

// IsGone is a condition for Await: the node has no replica.
func IsGone(node *harness.Node) func([]admin.Replica) bool {
	return func(list []admin.Replica) bool {
		return !slices.ContainsFunc(list, func(r admin.Replica) bool { return r.Node == node.Name })
	}
}
