//go:build cases

package cluster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// These tests put back an earlier copy of the data directory that a node has kept using.

// copyOf stops a node, copies its data directory, and starts it again.
func copyOf(c *rig.LoadedCluster, n *harness.Node) string {
	c.T.Helper()
	n.Stop()
	copied := filepath.Join(c.T.TempDir(), n.Name)
	if err := os.CopyFS(copied, os.DirFS(n.DataDir)); err != nil {
		c.T.Fatal(err)
	}
	c.Cluster.Restart(n)
	return copied
}

// n1 and n3 confirm messages while n2 is away. n3 then returns from an old copy, and meets only n2.
// Both lack those messages, so they must wait for n1.
func TestOldCopy_isNoMajority(t *testing.T) {
	t.Parallel()
	c, s := orders(t)
	n1, n2, n3 := c.Cluster.Nodes[0], c.Cluster.Nodes[1], c.Cluster.Nodes[2]
	publishOrders(c, n1, 1, 100)
	old := copyOf(c, n3)
	n2.Stop()
	publishOrders(c, n1, 2, 100)
	n1.Kill()
	swapDisk(t, n3, old)

	var ready []func() error
	for _, n := range []*harness.Node{n2, n3} {
		await, err := n.Launch()
		if err != nil {
			t.Fatal(err)
		}
		ready = append(ready, await)
	}
	rig.Eventually(t, "n3 says what it waits for", func() bool {
		log := n3.LogSinceStart()
		if strings.Contains(log, "ready: node=n3") {
			t.Fatal("M3: n3 serves clients from its old copy")
		}
		return strings.Contains(log, "missing: n1")
	})
	c.Cluster.Restart(n1)
	for _, await := range ready {
		if err := await(); err != nil {
			t.Fatal(err)
		}
	}
	c.Await("the replica of the old copy counts", s, rig.Counts(n3))
	for _, n := range c.Cluster.Nodes {
		rig.CheckOrders(t, n, s.Ledger, "on "+n.Name)
	}
}

// The nodes are copied one after the other, so the last copy knows that the others have gone back
// in time. All start, and every stream continues from its newest copy.
func TestOldCopy_ofEveryNode(t *testing.T) {
	t.Parallel()
	c, s := orders(t)
	nodes := c.Cluster.Nodes
	for _, line := range []string{"stream create one --replicas 1", "stream create two --replicas 2"} {
		rig.WantCommand(t, nodes[0], line, 0, "")
	}
	var copies []string
	for i, n := range nodes {
		publishOrders(c, n, uint32(i+1), 100)
		c.Level(s)
		copies = append(copies, copyOf(c, n))
	}
	for i, n := range nodes {
		swapDisk(t, n, copies[i])
	}
	c.Cluster.Restart(nodes...)
	publishOrders(c, nodes[0], 4, 100)
	for _, n := range nodes {
		c.Await("every replica counts", s, rig.Counts(n))
		rig.CheckOrders(t, n, s.Ledger, "on "+n.Name)
	}
	rig.Eventually(t, "status finds no problem", func() bool {
		return nodes[0].Run(t, "status").Code == 0
	})
}

// The error for damaged metadata says how the node comes back, and that loses nothing.
func TestDamagedMetadata_adviceBringsTheNodeBack(t *testing.T) {
	t.Parallel()
	c, s := orders(t)
	n1, n3 := c.Cluster.Nodes[0], c.Cluster.Nodes[2]
	publishOrders(c, n1, 1, 100)
	n3.Stop()
	if err := os.Truncate(filepath.Join(n3.DataDir, "raft", "raft.db"), 0); err != nil {
		t.Fatal(err)
	}
	publishOrders(c, n1, 2, 100)
	err := n3.TryRestart()
	log := n3.LogSinceStart()
	if err == nil || strings.Contains(log, "back from a backup") || !strings.Contains(log, "move node.json and raft out of") {
		t.Fatalf("the start with damaged metadata: %v: %s", err, log)
	}
	for _, name := range []string{"node.json", "raft"} {
		if err := os.Rename(filepath.Join(n3.DataDir, name), filepath.Join(t.TempDir(), name)); err != nil {
			t.Fatal(err)
		}
	}
	c.Cluster.Restart(n3)
	c.Await("the replica counts again", s, rig.Counts(n3))
	n1.Kill()
	rig.CheckOrders(t, n3, s.Ledger, "on n3")
}
