//go:build cases

package upgrades

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A cluster of 0.3 has an empty node. Its upgrade moves no replica, and status gives advice. The
// advised command then evens out the nodes in one run, and loses no message.
func TestUpgrade_balancesOnlyOnOrder(t *testing.T) {
	t.Parallel()
	const streams = 16
	c := harness.Release03.StartCluster(t, 4, "--leaders-balance", "off", "--leaders-balance-delay", "100ms")
	n1 := c.Nodes[0]
	old := rig.Site{T: t, Node: n1}
	old.RunRelease(harness.Release03, "node drain n4")
	conn := rig.Dial(t, n1)
	for i := range streams {
		harness.Must(t, conn.Create(t.Context(), fmt.Sprint("s", i), nil))
		n1.Publish(t, fmt.Sprint("s", i), []byte("kept"))
	}
	conn.Close()
	old.RunRelease(harness.Release03, "node undrain n4")
	for _, n := range c.Nodes {
		n.Stop()
	}
	upgradeAll(c)
	held := func() (replicas []int) {
		for _, m := range rig.GetJSON[admin.Cluster](t, n1, "/api/v1/cluster").Members {
			replicas = append(replicas, m.Replicas)
		}
		return replicas
	}

	// A stream that wants a fourth replica gets it. So the cluster would have balanced by then.
	advice := rig.AwaitProblem(t, n1, "nodes_uneven")
	n1.Run(t, "replica", "count", "s0", "4").Want(0)
	rig.Eventually(t, "s0 has four replicas", func() bool {
		now := rig.GetJSON[admin.Cluster](t, n1, "/api/v1/cluster")
		return now.Members[3].Replicas > 0 && len(now.Problems) == 0
	})
	n1.Run(t, "status").Want(0, "millrace replica balance --all")
	if got := held(); !slices.Equal(got, []int{streams, streams, streams, 1}) {
		t.Fatalf("after the upgrade the nodes hold %v replicas", got)
	}

	n1.Run(t, "node", "drain", "n4").Want(0)
	if out := n1.Run(t, "replica", "balance", "--all"); out.Code != 0 || !strings.Contains(out.Err, "can't finish while n4 is drained") {
		t.Errorf("a balance beside a drained node: %+v", out)
	}
	n1.Run(t, "replica", "balance", "--stop").Want(0, "stopped")
	n1.Run(t, "node", "undrain", "n4").Want(0)
	advice.Run("replica balance --all --wait", "continues until the nodes are balanced")
	if got := held(); slices.Max(got)-slices.Min(got) > 1 {
		t.Errorf("after the balance the nodes hold %v replicas", got)
	}
	advice.Ends()
	for i := range streams {
		conn := rig.Dial(t, c.Leader(fmt.Sprint("s", i)))
		if got := rig.Messages(t, conn, fmt.Sprint("s", i), 0, 1); len(got) != 1 {
			t.Errorf("V1: s%d has %d messages", i, len(got))
		}
		conn.Close()
	}
}
