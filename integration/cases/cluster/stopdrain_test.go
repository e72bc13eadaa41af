//go:build cases

package cluster

import (
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// TestStop_drainsUntilTheRestart stops a leader that drains itself. Its restart ends that
// drain, but not one that an operator has asked for.
func TestStop_drainsUntilTheRestart(t *testing.T) {
	t.Parallel()
	c, s := orders(t, "--stop-drain-timeout", "1m")
	n := c.Cluster.Leader(s.Name)
	other := c.Cluster.Others(n)[0]
	publishOrders(c, n, 1, 100)
	if code := n.Stop(); code != 0 || !strings.Contains(n.Log(), "drained: leaders_left=0") {
		t.Fatalf("exit code %d, and no complete drain in the log:\n%s", code, n.Log())
	}
	awaitDraining(t, other, n, true)
	c.Cluster.Restart(n)
	awaitDraining(t, other, n, false)

	n.Stop()
	other.Run(t, "node", "drain", n.Name).Want(0)
	c.Cluster.Restart(n)
	n.Stop()
	c.Cluster.Restart(n)
	publishOrders(c, n, 2, 100)
	awaitDraining(t, n, n, true)
}

// TestStop_waitsForQuorum stops a node while another one is down. The node serves until the
// other is back. A stream with a single replica does not hold it up.
func TestStop_waitsForQuorum(t *testing.T) {
	t.Parallel()
	c, _ := orders(t, "--stop-drain-timeout", "10m", "--stop-quorum-timeout", "10m")
	n, down := c.Cluster.Nodes[0], c.Cluster.Nodes[2]
	n.Run(t, "stream", "create", "single", "--replicas", "1").Want(0)
	c.Cluster.Nodes[1].Run(t, "stream", "create", "elsewhere").Want(0)
	down.Kill()
	if err := syscall.Kill(n.PID(), syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	rig.Eventually(t, "the stop to wait", func() bool { return strings.Contains(n.Log(), `the stop waits: why="metadata: `) })
	publishOrders(c, n, 1, 100)
	c.Cluster.Restart(down)
	rig.Eventually(t, "the node to stop", func() bool { return !n.Running() })
	if !strings.Contains(n.Log(), "drained: leaders_left=1") || strings.Contains(n.Log(), "stopping although") {
		t.Errorf("the node did not wait and then drain:\n%s", n.Log())
	}
}

// A node stops although the others need it for their majority.
func TestStop_quorumTimeout(t *testing.T) {
	t.Parallel()
	c, _ := orders(t, "--stop-quorum-timeout", "300ms")
	n := c.Cluster.Nodes[0]
	c.Cluster.Nodes[2].Kill()
	if code := n.Stop(); code != 0 || !strings.Contains(n.Log(), "stopping although") {
		t.Errorf("exit code %d, and no warning in the log:\n%s", code, n.Log())
	}
}

// TestStop_drainTimeout stops a leader that has too little time to hand over.
func TestStop_drainTimeout(t *testing.T) {
	t.Parallel()
	c, s := orders(t, "--stop-drain-timeout", "1ms")
	n := c.Cluster.Leader(s.Name)
	if code := n.Stop(); code != 0 || !strings.Contains(n.Log(), "stopping before the drain is complete") {
		t.Errorf("exit code %d, and no warning in the log:\n%s", code, n.Log())
	}
}

func awaitDraining(t *testing.T, asked, of *harness.Node, want bool) {
	t.Helper()
	rig.Eventually(t, "the drain mark of "+of.Name, func() bool {
		var c admin.Cluster
		if asked.Call("GET", "/api/v1/cluster", nil, &c) != nil {
			return false
		}
		for _, m := range c.Members {
			if m.Node == of.Name {
				return m.Draining == want
			}
		}
		return false
	})
}

// A maintenance loop forgets to undrain.
func TestDrain_sparesTheLastNode(t *testing.T) {
	t.Parallel()
	n := harness.StartCluster(t, 3).Nodes[0]
	n.Run(t, "node", "drain", "n3").Want(0)
	n.Run(t, "node", "drain", "n2").Want(0)
	n.Run(t, "node", "drain", "n1").Want(7, "undrain")
	n.Run(t, "node", "drain", "n1", "--force").Want(0)
}
