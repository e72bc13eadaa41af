package integration

import (
	"context"
	"fmt"
	"maps"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
)

// Three real processes. After every test here the replicas must be the same on
// all nodes (harness.Cluster.SameReplicas).

const (
	// gapMax is the longest time that publishers may be without a confirm when
	// any node dies.
	gapMax = 3 * time.Second
	// usableWithin is how soon a cluster must serve again after a fault (V23).
	usableWithin = 30 * time.Second
	// startMax is how long three nodes may take to found a cluster.
	startMax = 5 * time.Second
)

// clusterTest has three nodes, and three streams with traffic.
type clusterTest struct {
	t       *testing.T
	cluster *harness.Cluster
	streams []*clusterStream
	stopped bool
}

type clusterStream struct {
	name    string
	ledger  *harness.Ledger
	traffic *harness.Traffic
}

const (
	clusterStreams    = 3
	clusterPublishers = 2
)

func newClusterTest(t *testing.T, args ...string) *clusterTest {
	t.Helper()
	c := &clusterTest{t: t, cluster: harness.StartCluster(t, 3, args...)}
	t.Logf("FIGURE cluster: three nodes are ready %d ms after their start; goal %d ms", c.cluster.Ready.Milliseconds(), startMax.Milliseconds())
	if c.cluster.Ready > 5*startMax {
		t.Errorf("the cluster took %v to start", c.cluster.Ready)
	}
	c.create()
	return c
}

// create makes the streams.
func (c *clusterTest) create() {
	c.t.Helper()
	c.createWith(nil)
}

func (c *clusterTest) createWith(more map[string]string) {
	c.t.Helper()
	arguments := map[string]string{"stream-max-segment-size-bytes": "200000"}
	maps.Copy(arguments, more)
	conn := c.dial(c.cluster.Nodes[0])
	defer conn.Close()
	for i := range clusterStreams {
		s := &clusterStream{name: fmt.Sprintf("stream-%d", i+1), ledger: harness.NewLedger()}
		if err := conn.Create(c.t.Context(), s.name, arguments); err != nil {
			c.t.Fatalf("create %s: %v", s.name, err)
		}
		c.streams = append(c.streams, s)
	}
}

func (c *clusterTest) dial(n *harness.Node) *client.Conn {
	c.t.Helper()
	conn, err := c.dialWithin(n, usableWithin)
	if err != nil {
		c.t.Fatalf("dial node %s: %v", n.Name, err)
	}
	return conn
}

// dialWithin connects to a node that may be unable to serve.
func (c *clusterTest) dialWithin(n *harness.Node, patience time.Duration) (*client.Conn, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	return client.Dial(ctx, client.Config{Addr: n.Stream, Name: "cluster test", Timeout: patience})
}

// start begins the traffic, and returns once it flows.
func (c *clusterTest) start() {
	c.t.Helper()
	for _, s := range c.streams {
		s.traffic = harness.StartTraffic(c.cluster.Addrs(), s.name, s.ledger, 1, clusterPublishers)
	}
	c.flows()
}

// flows waits until every publisher gets confirms.
func (c *clusterTest) flows() {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), usableWithin)
	defer cancel()
	for _, s := range c.streams {
		if err := s.traffic.AwaitConfirms(ctx); err != nil {
			c.t.Fatal(err)
		}
	}
}

// gap returns the longest wait of any publisher for a confirm since the last call.
func (c *clusterTest) gap() (worst time.Duration) {
	for _, s := range c.streams {
		worst = max(worst, s.traffic.Gap())
	}
	return worst
}

// stop ends the traffic, once.
func (c *clusterTest) stop() {
	c.t.Helper()
	if c.stopped {
		return
	}
	c.stopped = true
	for _, s := range c.streams {
		if err := s.traffic.Stop(); err != nil {
			c.t.Error(err)
		}
	}
}

// finish ends the traffic. It then checks what readers get from every node, and compares the
// disks.
func (c *clusterTest) finish() {
	c.t.Helper()
	c.stop()
	var sent, confirmed uint64
	var stalest time.Duration
	judged := 0
	for _, s := range c.streams {
		n, m := s.ledger.Counts()
		sent, confirmed = sent+n, confirmed+m
		worst, of := s.traffic.Stalest()
		stalest, judged = max(stalest, worst), judged+of
	}
	for _, s := range c.streams {
		if err := c.cluster.AwaitLevel(s.name); err != nil {
			c.t.Fatal(err)
		}
		for _, n := range c.cluster.Nodes {
			if !isGone(n)(c.replicas(n, s)) {
				c.read(n, s)
			}
		}
	}
	if err := c.cluster.SameReplicas(); err != nil {
		c.t.Error(err)
	}
	c.t.Logf("FIGURE %s: %d messages sent, %d confirmed, each once and in order on every node that has a replica; replicas equal on all disks; stored offset at worst %d ms old at a kill (%d checks), goal %d ms",
		c.t.Name(), sent, confirmed, stalest.Milliseconds(), judged, harness.StoreWindow.Milliseconds())
}

// read compares one node's replica of a stream with the ledger.
func (c *clusterTest) read(n *harness.Node, s *clusterStream) {
	c.t.Helper()
	checkStream(c.t, n, s.name, s.ledger, s.name+" on "+n.Name)
}

// number reads a count from the environment.
func number(t *testing.T, key string, otherwise int) int {
	t.Helper()
	text := os.Getenv(key)
	if text == "" {
		return otherwise
	}
	n, err := strconv.Atoi(text)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// level waits until all replicas follow again, so that the next fault meets a complete
// cluster.
func (c *clusterTest) level(s *clusterStream) {
	c.t.Helper()
	if err := c.cluster.AwaitFollowed(s.name); err != nil {
		c.t.Fatal(err)
	}
}

// window is how far stored offsets may fall back when all nodes die.
func (c *clusterTest) window() (widest time.Duration) {
	c.t.Helper()
	for _, s := range c.streams {
		figures := c.figures(c.cluster.Leader(s.name), s)
		if figures.WindowMS <= 0 {
			c.t.Errorf("%s announces a window of %d ms", s.name, figures.WindowMS)
		}
		widest = max(widest, time.Duration(figures.WindowMS)*time.Millisecond)
	}
	return widest
}

// move makes a node the leader of a stream. moveBy sends that request to another node.
func (c *clusterTest) move(s *clusterStream, to *harness.Node) {
	c.t.Helper()
	c.moveBy(to, s, to)
}

func (c *clusterTest) moveBy(asked *harness.Node, s *clusterStream, to *harness.Node) {
	c.t.Helper()
	if status, body, err := asked.Put("/api/v1/streams/%2F/"+s.name+"/leader", admin.LeaderRequest{Node: to.Name}); err != nil || status != 200 {
		c.t.Fatalf("move %s to %s: %d, %v: %s", s.name, to.Name, status, err, body)
	}
}

// figures describes a node's replica of a stream.
func (c *clusterTest) figures(n *harness.Node, s *clusterStream) admin.Stream {
	c.t.Helper()
	return getJSON[admin.Stream](c.t, n, "/api/v1/streams/%2F/"+s.name+"?node="+n.Name)
}

func (c *clusterTest) until(what string, ok func() bool) {
	c.t.Helper()
	eventually(c.t, what, ok)
}

// overtakeFollower kills a follower of a new stream, and waits until retention has deleted all
// the offsets that it had.
func (c *clusterTest) overtakeFollower() (s *clusterStream, away *harness.Node, had uint64) {
	c.t.Helper()
	conn := c.dial(c.cluster.Nodes[0])
	s = &clusterStream{name: "short", ledger: harness.NewLedger()}
	err := conn.Create(c.t.Context(), s.name, map[string]string{"stream-max-segment-size-bytes": "100000", "max-length-bytes": "300000"})
	conn.Close()
	if err != nil {
		c.t.Fatal(err)
	}
	c.streams = []*clusterStream{s}
	c.start()
	away = c.cluster.Others(c.cluster.Leader(s.name))[0]
	c.until("the replica has something", func() bool { return c.figures(away, s).NextOffset > 100 })
	had = c.figures(away, s).NextOffset
	away.Kill()
	leader := c.cluster.Leader(s.name)
	c.until("the leader has given up all that it had", func() bool { return c.figures(leader, s).FirstOffset > had+1000 })
	return s, away, had
}

// A follower that retention has overtaken drops its log and begins at its leader's log start.
func TestCluster_behindRetention(t *testing.T) {
	harness.Case(t)
	c := newClusterTest(t)
	s, away, had := c.overtakeFollower()
	c.cluster.Restart(away)
	c.level(s)
	if first := c.figures(away, s).FirstOffset; first <= had {
		t.Errorf("it begins at %d still, and had up to %d", first, had)
	}
	if err := s.traffic.Stop(); err != nil {
		t.Error(err)
	}
	if err := c.cluster.SameReplicas(); err != nil {
		t.Error(err)
	}
}

// TestCluster_movesWithoutData moves the leader of an idle stream around, with
// restarts between: epochs without messages must not keep replicas apart.
func TestCluster_movesWithoutData(t *testing.T) {
	harness.Case(t)
	c := newClusterTest(t)
	s := c.streams[0]
	c.streams = c.streams[:1]
	for i := range 6 {
		from := c.cluster.Leader(s.name)
		to := c.cluster.Others(from)[i%2]
		c.until("the leader moves", func() bool {
			status, _, err := c.cluster.Nodes[i%3].Put("/api/v1/streams/%2F/"+s.name+"/leader", admin.LeaderRequest{Node: to.Name})
			return err == nil && status == 200
		})
		if i%3 == 2 {
			from.Kill()
			c.cluster.Restart(from)
		}
		c.level(s)
	}
	begin := time.Now()
	c.start()
	c.level(s)
	t.Logf("FIGURE cluster idle moves: all replicas follow %d ms after the first message", time.Since(begin).Milliseconds())
	c.finish()
}

// TestCluster_transferToHungNode asks a leader to move to a node that hangs. The leader
// goes on serving, and the move ends once the node continues.
func TestCluster_transferToHungNode(t *testing.T) {
	harness.LongCase(t)
	c := newClusterTest(t)
	c.start()
	s := c.streams[0]
	from := c.cluster.Leader(s.name)
	to := c.cluster.Others(from)[0]
	if to == c.cluster.MetaLeader() {
		to = c.cluster.Others(from)[1]
	}
	s.traffic.Gap()
	to.Pause()
	var move sync.WaitGroup
	move.Go(func() {
		if status, body, err := from.Put("/api/v1/streams/%2F/"+s.name+"/leader", admin.LeaderRequest{Node: to.Name}); err != nil || status != 200 {
			t.Errorf("the move ends with status %d, %v: %s", status, err, body)
		}
	})
	pass(7 * time.Second) // a transfer waits five seconds for its target
	if leader, gap := c.cluster.Leader(s.name), s.traffic.Gap(); leader != from || gap > gapMax {
		t.Errorf("%s leads after a gap of %v, and %s led before", leader.Name, gap, from.Name)
	}
	to.Continue()
	move.Wait()
	c.finish()
}
