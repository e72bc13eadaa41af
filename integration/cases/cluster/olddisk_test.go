//go:build cases

package cluster

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// These tests replace a stopped node's data directory with an empty one, and later put the first
// one back. The first directory lacks what the node confirmed on the second.

// swapDisk stops a node and puts another folder in the place of its data
// directory; "" is an empty one. It returns where the old one is now.
func swapDisk(t *testing.T, n *harness.Node, with string) (old string) {
	t.Helper()
	if code := n.Stop(); code != 0 {
		t.Errorf("stop %s: exit code %d", n.Name, code)
	}
	old = filepath.Join(t.TempDir(), n.Name)
	if err := os.Rename(n.DataDir, old); err != nil {
		t.Fatal(err)
	}
	if with != "" {
		if err := os.Rename(with, n.DataDir); err != nil {
			t.Fatal(err)
		}
	}
	return old
}

// orders starts a cluster with a stream "orders" on all nodes.
func orders(t *testing.T, args ...string) (*rig.LoadedCluster, *rig.LoadedStream) {
	t.Helper()
	s := &rig.LoadedStream{Name: "orders", Ledger: harness.NewLedger()}
	c := &rig.LoadedCluster{T: t, Cluster: harness.StartCluster(t, 3, args...), Streams: []*rig.LoadedStream{s}}
	conn := c.Dial(c.Cluster.Nodes[0])
	defer conn.Close()
	if err := conn.Create(t.Context(), s.Name, nil); err != nil {
		t.Fatal(err)
	}
	return c, s
}

// publishOrders publishes messages through a node, and waits for the confirms.
func publishOrders(c *rig.LoadedCluster, at *harness.Node, producer uint32, messages uint64) {
	c.T.Helper()
	conn := c.Dial(at)
	defer conn.Close()
	rig.PublishOrders(c.T, conn, c.Streams[0].Ledger, producer, messages)
}

// TestOldDisk_comesBack puts a node's first data directory back after the node has
// run with a second one. The node returns by itself, and its replica holds what was
// confirmed meanwhile before it counts.
func TestOldDisk_comesBack(t *testing.T) {
	t.Parallel()
	c, s := orders(t)
	n1, n3 := c.Cluster.Nodes[0], c.Cluster.Nodes[2]
	publishOrders(c, n1, 1, 500)
	first := swapDisk(t, n3, "")
	c.Cluster.Restart(n3)
	c.Await("the replica on the empty disk counts", s, rig.Counts(n3))
	publishOrders(c, n1, 2, 500)
	swapDisk(t, n3, first)
	begin := time.Now()
	c.Cluster.Restart(n3)
	c.Await("the replica on the old disk counts", s, rig.Counts(n3))
	t.Logf("FIGURE old disk: the node counts again %d ms after its start; goal 3000 ms", time.Since(begin).Milliseconds())
	for _, r := range c.Replicas(n1, s) {
		if r.NextOffset == nil || *r.NextOffset != 1000 {
			t.Errorf("I27: the replica on %s counts with %v of 1000 messages", r.Node, r.NextOffset)
		}
	}
	publishOrders(c, n3, 3, 500)
	for _, n := range c.Cluster.Nodes {
		rig.CheckOrders(t, n, s.Ledger, "on "+n.Name)
	}
}

// emptyFor is how long a node runs alone with an outdated one. Raft and the coordinator could hold
// several elections in that time.
const emptyFor = 4 * time.Second

// One node and the second disk of another confirm messages and a new stream. The first node then
// stops, and the third node meets the other's first disk. Both lack what was confirmed, so they
// must not form a majority.
func TestOldDisk_isNoMajority(t *testing.T) {
	t.Parallel()
	c, s := orders(t)
	n1, n2, n3 := c.Cluster.Nodes[0], c.Cluster.Nodes[1], c.Cluster.Nodes[2]
	publishOrders(c, n1, 1, 500)
	first := swapDisk(t, n3, "")
	c.Cluster.Restart(n3)
	c.Await("the replica on the empty disk counts", s, rig.Counts(n3))
	rig.Eventually(c.T, "n3 votes on metadata", func() bool { return votes(n1, n3) })

	n2.Kill()
	publishOrders(c, n1, 2, 500)
	conn := c.Dial(n1)
	if err := conn.Create(t.Context(), "late", nil); err != nil {
		t.Fatal(err)
	}
	conn.Close()
	n1.Kill()
	swapDisk(t, n3, first)

	var ready []chan error
	for _, n := range []*harness.Node{n2, n3} {
		done := make(chan error, 1)
		go func() { done <- n.TryRestart() }()
		ready = append(ready, done)
	}
	for end := time.After(emptyFor); end != nil; { // a majority would elect somebody several times over
		select {
		case err := <-ready[0]:
			t.Fatalf("M3: n2 serves clients though only an old disk is with it (%v)", err)
		case err := <-ready[1]:
			t.Fatalf("M3: n3 serves clients with its old disk and no other current node (%v)", err)
		case <-end:
			end = nil
		}
	}
	c.Cluster.Restart(n1)
	for i, done := range ready {
		if err := <-done; err != nil {
			t.Fatalf("n%d: %v", i+2, err)
		}
	}
	c.Await("all replicas count", s, rig.Counts(n3))
	for _, n := range c.Cluster.Nodes {
		rig.CheckOrders(t, n, s.Ledger, "on "+n.Name)
		var late admin.Stream
		if err := n.Call("GET", "/api/v1/streams/%2F/late", nil, &late); err != nil {
			t.Errorf("the stream that was made last, on %s: %v", n.Name, err)
		}
	}
}

// votes tells whether a node votes on metadata, as another one sees it.
func votes(asked, node *harness.Node) bool {
	var now admin.Cluster
	return asked.Call("GET", "/api/v1/cluster", nil, &now) == nil &&
		slices.ContainsFunc(now.Members, func(m admin.Member) bool { return m.Node == node.Name && m.Voter })
}

// A node hangs while a second process starts under its name. Only one of the two runs in the end,
// and no confirmed message is lost.
func TestOldDisk_pausedTwin(t *testing.T) {
	t.Parallel()
	c, s := orders(t)
	n1, n3 := c.Cluster.Nodes[0], c.Cluster.Nodes[2]
	publishOrders(c, n1, 1, 500)
	twin := c.Cluster.Twin(n3, filepath.Join(t.TempDir(), "twin"))
	if err := twin.TryRestart(); err == nil || !strings.Contains(twin.Log(), "another node of this name is running") {
		t.Fatalf("a second node of the same name: %v: %s", err, twin.Log())
	}
	n3.Pause()
	if err := twin.TryRestart(); err != nil {
		t.Fatal(err)
	}
	c.Await("the replica of the second process counts", s, rig.Counts(n3))
	publishOrders(c, n1, 2, 500)
	n3.Continue()
	rig.Eventually(c.T, "the process that hung ends", func() bool { return !n3.Running() })
	if log := n3.LogSinceStart(); n3.ExitCode() != rig.ExitFailed || !strings.Contains(log, "another node of this name is running") {
		t.Errorf("it ends with %d and says %s", n3.ExitCode(), log)
	}
	twin.Stop()
	c.Cluster.Restart(n3) // with the older of the two data directories
	c.Await("the replica of the first process counts", s, rig.Counts(n3))
	for _, n := range c.Cluster.Nodes {
		rig.CheckOrders(t, n, s.Ledger, "on "+n.Name)
	}
}
