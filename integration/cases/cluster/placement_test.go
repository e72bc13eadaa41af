//go:build cases

package cluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// awaitSpread waits until each of three nodes leads two streams, and the named streams have the given leaders.
func awaitSpread(c *rig.LoadedCluster, when string, fixed map[string]string) {
	c.T.Helper()
	rig.Eventually(c.T, "the leaders spread "+when, func() bool {
		var list []admin.Stream
		err := c.Cluster.Nodes[0].Call("GET", "/api/v1/streams", nil, &list)
		leads := map[string]int{}
		for _, s := range list {
			if want, ok := fixed[s.Name]; ok && s.Leader != want {
				return false
			}
			leads[s.Leader]++
		}
		return err == nil && leads["n1"] == 2 && leads["n2"] == 2 && leads["n3"] == 2
	})
}

func TestPlacement_leadersSpread(t *testing.T) {
	t.Parallel()
	c := &rig.LoadedCluster{T: t, Cluster: harness.StartCluster(t, 3, "--leaders-balance", "on", "--leaders-balance-delay", "500ms")}
	n1, n3 := c.Cluster.Nodes[0], c.Cluster.Nodes[2]
	for _, line := range []string{"a", "b", "c", "busy", "pinned", "local --leader-locator client-local"} {
		rig.WantCommand(t, n1, "stream create "+line, 0, "")
	}
	rig.WantCommand(t, n1, "replica transfer local n1", 0, "") // a slow n1 may have lost the first election
	rig.WantCommand(t, n1, "replica unpin local", 0, "not pinned")
	rig.WantCommand(t, n1, "replica transfer pinned n3", 0, "")
	fixed := map[string]string{"pinned": "n3", "local": "n1"}
	awaitSpread(c, "after the creates", fixed)

	// The drain and the balancer both move this stream under load.
	rig.WantCommand(t, n1, "replica transfer busy n3", 0, "")
	c.Streams = []*rig.LoadedStream{{Name: "busy", Ledger: harness.NewLedger()}}
	c.Start()
	rig.WantCommand(t, n1, "node drain n3 --wait", 0, "")
	rig.WantCommand(t, n1, "node undrain n3", 0, "")
	awaitSpread(c, "after the undrain", map[string]string{"pinned": "n3", "busy": "n3"})
	c.Flows()
	c.Stop()
	rig.WantCommand(t, n1, "replica unpin busy", 0, "")

	n3.Kill()
	rig.Eventually(c.T, "n3 has lost its leaders", func() bool { return c.Cluster.Leader("pinned") != n3 })
	n3.Restart()
	awaitSpread(c, "after the restart", fixed)
	rig.WantCommand(t, n1, "stream describe pinned", 0, "leader n3 (pinned to n3)")
	c.Read(n1, c.Streams[0])
}

func TestPlacement_racks(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, 3, "--leaders-balance", "off", "--leaders-balance-delay", "100ms")
	for i, rack := range []string{"east", "east", "west"} {
		c.Nodes[i].AddArgs("--node-rack", rack)
	}
	c.Restart(c.Nodes...)
	n1, n2 := c.Nodes[0], c.Nodes[1]
	rig.WantCommand(t, n1, "cluster members", 0, "west")
	east := map[string]int{}
	for i := range 6 {
		var s admin.Stream
		err := n1.Call("POST", "/api/v1/streams", admin.CreateStream{Name: fmt.Sprint("s", i), Arguments: map[string]string{"initial-cluster-size": "2"}}, &s)
		if err != nil || len(s.Replicas) != 2 || s.Replicas[1] != "n3" {
			t.Fatalf("the replicas are on %v: %v", s.Replicas, err)
		}
		east[s.Replicas[0]]++
	}
	if east["n1"] == 0 || east["n2"] == 0 {
		t.Errorf("the nodes of one rack don't share its replicas: %v", east)
	}
	n2.Stop()
	n2.AddArgs("--node-rack", "north")
	n2.Restart()
	rig.WantCommand(t, n2, "node info n2", 0, "north")
	for _, n := range c.Nodes {
		if strings.Contains(n.Log(), "balancing leaders") {
			t.Errorf("%s balances although that is turned off", n.Name)
		}
	}
}
