//go:build cases

package remedies

import (
	"fmt"
	"slices"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// filled is a cluster whose stream "orders" has confirmed messages on all its replicas.
type filled struct{ *rig.Operators }

func fill(t *testing.T, c *harness.Cluster) filled {
	t.Helper()
	f := filled{&rig.Operators{T: t, Cluster: c, Next: map[string]int{}}}
	f.Create("orders", 100, nil)
	if err := c.AwaitFollowed("orders"); err != nil {
		t.Fatal(err)
	}
	return f
}

// wantAll checks that the stream takes messages, and has lost none.
func (f filled) wantAll() {
	f.T.Helper()
	f.Publish("orders", 1)
	end := uint64(f.Next["orders"])
	conn := rig.Dial(f.T, f.Cluster.Leader("orders"))
	defer conn.Close()
	if got := len(rig.Messages(f.T, conn, "orders", 0, end)); got != int(end) {
		f.T.Errorf("V1: %d of %d messages are left", got, end)
	}
}

// Nodes go missing, and the remedies that status names end the problems.
func TestRemedy_ofMissingNodes(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	f, n1 := fill(t, c), c.Nodes[0]
	c.Nodes[2].Kill()
	short := rig.AwaitProblem(t, n1, "under_replicated")
	short.Run("stream list", "orders")
	short.Run("replica list orders", "n3")

	c.Nodes[1].Kill()
	unled := rig.AwaitProblem(t, n1, "metadata_unled")
	unled.Run("cluster members", "down")
	c.Restart(c.Nodes[1:]...)
	unled.Ends()
	short.Ends()
	f.wantAll()
}

func TestRemedy_ofARemovalThatWaitsForADeadVoter(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 4)
	n1 := c.Nodes[0]
	c.Nodes[2].Kill()
	rig.AwaitProblem(t, n1, "node_down")
	rig.WantCommand(t, n1, "cluster remove n4 --yes", 0, "n4 is leaving")
	waiting := rig.AwaitProblem(t, n1, "removal_waiting")
	waiting.Run("cluster remove n3 --yes --wait", "n3 is removed")
	waiting.Ends()
}

func TestRemedy_ofAMajorityThatIsLostForGood(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	f, n1 := fill(t, c), c.Nodes[0]
	c.Nodes[1].Kill()
	c.Nodes[2].Kill()
	remedy := rig.AwaitProblem(t, n1, "no_majority")
	remedy.Names("cluster recover")
	rig.WantCommand(t, n1, "stream describe orders", 0, "it has lost quorum")
	n1.Stop()
	harness.Run(t, "cluster", "recover", "--no-gap", "--i-understand-data-loss", "--data-dir", n1.DataDir)
	n1.Restart()
	remedy.Ends()
	c.Nodes = c.Nodes[:1]
	f.wantAll()
}

// A paused node is silent until its links end.
func TestRemedy_ofASilentNode(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	asked := c.MetaLeader()
	f, silent := fill(t, c), c.Others(asked)[0]
	reports := func(kind string) bool {
		problems := rig.GetJSON[admin.Cluster](t, asked, "/api/v1/cluster").ProblemDetails
		return slices.ContainsFunc(problems, func(p admin.Problem) bool { return p.Kind == kind })
	}
	silent.Pause()
	remedy := rig.AwaitProblem(t, asked, "node_silent")
	silent.Continue()
	remedy.Ends()
	rig.Eventually(t, "all nodes are up", func() bool { return !reports("node_down") })
	remedy.At = silent
	remedy.Names("status")
	rig.Eventually(t, "status is content", func() bool { return silent.Run(t, "status").Code == 0 })
	f.wantAll()
}

func TestRemedy_ofTooFewNodes(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 2)
	f := fill(t, c)
	remedy := rig.AwaitProblem(t, c.Nodes[0], "few_nodes")
	remedy.Run("replica count orders 2", "")
	remedy.Ends()
	f.wantAll()
}

func TestRemedy_ofANeededRack(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, 4)
	for i, n := range c.Nodes {
		n.AddArgs("--node-rack", []string{"a", "a", "b", "c"}[i])
	}
	c.Restart(c.Nodes...)
	f, n1 := fill(t, c), c.Nodes[0]
	replicas := rig.GetJSON[admin.Stream](t, n1, "/api/v1/streams/%2F/orders").Replicas
	spare := c.Nodes[slices.IndexFunc(c.Nodes, func(n *harness.Node) bool { return !slices.Contains(replicas, n.Name) })]
	if spare.Name == "n2" { // otherwise the stream was placed before all racks had joined
		rig.WantCommand(t, n1, fmt.Sprintf("replica move orders n4 %s --wait", spare.Name), 0, "")
	}
	remedy := rig.AwaitProblem(t, n1, "rack_needed")
	remedy.Run("replica balance --all", "")
	remedy.Ends()
	f.wantAll()
}

func TestRemedy_ofAStreamWithoutALeader(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	f := fill(t, c)
	leader := c.Leader("orders")
	asked := c.Others(leader)[0]
	rig.WantCommand(t, asked, "replica remove orders "+asked.Name+" --yes --wait", 0, "")
	leader.Kill()
	remedy := rig.AwaitProblem(t, asked, "stream_unled")
	remedy.Run("replica list orders", leader.Name)
	leader.Restart()
	remedy.Ends()
	f.wantAll()
}

// The link between the two replicas of a stream is cut, while a message waits for its confirm.
func TestRemedy_ofACutLink(t *testing.T) {
	t.Parallel()
	c, network := harness.StartPartitionable(t, 3)
	f, third := fill(t, c), c.MetaLeader()
	leader, follower := c.Others(third)[0], c.Others(third)[1]
	rig.WantCommand(t, third, "replica transfer orders "+leader.Name, 0, "")
	rig.WantCommand(t, third, "replica remove orders "+third.Name+" --yes --wait", 0, "")
	conn := rig.Dial(t, leader)
	defer conn.Abort()
	publisher, err := conn.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: "orders"})
	if err != nil {
		t.Fatal(err)
	}
	network.CutBoth(leader, follower)
	if _, err := publisher.Publish(rig.NumberedMessage(f.Next["orders"])); err != nil || publisher.Flush() != nil {
		t.Fatal("the message was not sent:", err)
	}
	remedy := rig.AwaitProblem(t, third, "stream_stuck")
	remedy.Run("replica list orders", follower.Name)
	network.Heal()
	remedy.Ends()
	rig.Eventually(t, "status is content", func() bool { return leader.Run(t, "status").Code == 0 })
	f.wantAll()
}
