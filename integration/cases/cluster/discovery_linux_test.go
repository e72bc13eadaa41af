//go:build cases

package cluster

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// needNamespaces skips the test unless slow cases are wanted and this process can make network
// namespaces.
func needNamespaces(t *testing.T) {
	t.Helper()
	harness.LongCase(t)
	if why := harness.NoNamespaces(); why != "" {
		t.Skip(why)
	}
}

// apart is how long a cut lasts. It is several times as long as the timeouts of raft, the links and
// discovery.
const apart = 5 * time.Second

// Nodes are cut off before the cluster is founded, after a restart, and with an emptied disk. They
// never found a second cluster, and an isolated node accepts nothing.
func TestNamespaces_founding(t *testing.T) {
	needNamespaces(t)
	cluster, wires := harness.PrepareInNamespaces(t, 3, true)
	c := &rig.LoadedCluster{T: t, Cluster: cluster}
	alone, others := cluster.Nodes[0], cluster.Nodes[1:]
	isolate := func() {
		for _, n := range others {
			wires.CutBoth(alone, n)
		}
	}
	launch := func(nodes ...*harness.Node) (ready []func() error) {
		for _, n := range nodes {
			r, err := n.Launch()
			if err != nil {
				t.Fatal(err)
			}
			ready = append(ready, r)
		}
		return ready
	}
	await := func(ready []func() error) {
		t.Helper()
		for _, r := range ready {
			if err := r(); err != nil {
				t.Fatal(err)
			}
		}
	}
	sound := func(want int) {
		t.Helper()
		if ids := rig.ClusterIDs(t, cluster.Nodes); len(ids) > want {
			t.Fatalf("clusters %v", ids)
		}
	}

	// Empty nodes, one apart from two, and all three expected.
	isolate()
	ready := launch(cluster.Nodes...)
	pass(apart) // that nothing happens takes time to see
	sound(0)
	wires.Heal()
	await(ready)
	sound(1)
	c.Create()

	// A member that comes back and finds nobody.
	alone.Kill()
	isolate()
	ready = launch(alone)
	pass(apart)
	takesNothing(c, alone)
	wires.Heal()
	await(ready)

	// The same with an empty disk.
	alone.Kill()
	if err := os.RemoveAll(alone.DataDir); err != nil {
		t.Fatal(err)
	}
	isolate()
	ready = launch(alone)
	pass(apart)
	takesNothing(c, alone)
	if ids := rig.ClusterIDs(t, []*harness.Node{alone}); len(ids) > 0 {
		t.Errorf("the emptied node is in %v", ids)
	}
	wires.Heal()
	await(ready)
	sound(1)
	c.Start()
	c.Finish()
}

// takesNothing checks that an isolated node refuses its clients.
func takesNothing(c *rig.LoadedCluster, n *harness.Node) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), 2*time.Second)
	defer cancel()
	conn, err := client.Dial(ctx, client.Config{Addr: n.Stream, Name: "nobody", Timeout: 2 * time.Second})
	if err != nil {
		return // not even clients
	}
	defer conn.Abort()
	if err := conn.Create(ctx, "rash", nil); err == nil {
		c.T.Errorf("node %s alone has made a stream", n.Name)
	}
	if addr, err := conn.Leader(ctx, c.Streams[0].Name); err == nil && addr == n.Stream {
		c.T.Errorf("node %s alone says that it leads %s", n.Name, c.Streams[0].Name)
	}
}
