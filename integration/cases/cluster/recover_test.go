//go:build cases

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// ordersOn starts a cluster with a stream "orders" of 100 messages. It returns the nodes with its
// replicas, the leader first, and then the others.
func ordersOn(t *testing.T, nodes, replicas int) (c *rig.LoadedCluster, s *rig.LoadedStream, with, without []*harness.Node) {
	t.Helper()
	s = &rig.LoadedStream{Name: "orders", Ledger: harness.NewLedger()}
	c = &rig.LoadedCluster{T: t, Cluster: harness.StartCluster(t, nodes), Streams: []*rig.LoadedStream{s}}
	first := c.Cluster.Nodes[0]
	rig.Eventually(t, "all nodes vote on metadata", func() bool {
		return !slices.ContainsFunc(c.Cluster.Nodes, func(n *harness.Node) bool { return !votes(first, n) })
	})
	conn := c.Dial(first)
	defer conn.Close()
	if err := conn.Create(t.Context(), s.Name, map[string]string{"initial-cluster-size": fmt.Sprint(replicas)}); err != nil {
		t.Fatal(err)
	}
	leader := c.Cluster.Leader(s.Name)
	publishOrders(c, leader, 1, 100)
	c.Level(s)
	with = append(with, leader)
	list := c.Replicas(leader, s)
	for _, n := range c.Cluster.Others(leader) {
		if rig.IsGone(n)(list) {
			without = append(without, n)
		} else {
			with = append(with, n)
		}
	}
	return c, s, with, without
}

// awaitStranded waits until status names "orders" for its lost majority.
func awaitStranded(t *testing.T, asked *harness.Node) *rig.Remedy {
	t.Helper()
	remedy := rig.AwaitProblem(t, asked, "stream_no_majority")
	if !strings.Contains(remedy.Text, "orders") {
		t.Errorf("status says %q", remedy.Text)
	}
	return remedy
}

// awaitPlan repeats a dry run until it prints part. Nodes that have just started may not answer yet.
func awaitPlan(t *testing.T, asked *harness.Node, part string) {
	t.Helper()
	rig.Retry(t, rig.FollowWithin, func() error {
		if plan := asked.Run(t, "stream", "recover", "orders", "--dry-run"); plan.Code != 0 || !strings.Contains(plan.Text(), part) {
			return fmt.Errorf("want a plan with %q: %v", part, plan)
		}
		return nil
	})
}

func awaitHealthy(t *testing.T, asked *harness.Node) {
	t.Helper()
	rig.Retry(t, rig.FollowWithin, func() error {
		if problems := rig.GetJSON[admin.Cluster](t, asked, "/api/v1/cluster").Problems; len(problems) > 0 {
			return fmt.Errorf("problems: %q", problems)
		}
		return nil
	})
}

func awaitQuarantine(t *testing.T, n *harness.Node) {
	t.Helper()
	rig.Eventually(t, n.Name+" keeps its old replica in quarantine", func() bool {
		files, _ := filepath.Glob(filepath.Join(n.DataDir, "quarantine", "*", "*.seg"))
		return len(files) > 0
	})
}

// One of two voters returns with an empty disk. The other has every confirmed message, so the stream
// needs no command. A voter that is only away starts nothing.
func TestRecover_oneOfTwoReturnsEmpty(t *testing.T) {
	t.Parallel()
	c, s, with, _ := ordersOn(t, 3, 2)
	emptied, other := with[0], with[1]
	emptied.Kill()
	if err := os.RemoveAll(emptied.DataDir); err != nil {
		t.Fatal(err)
	}
	c.Cluster.Restart(emptied)
	c.Await("the replica on the empty disk counts", s, rig.Counts(emptied))
	awaitHealthy(t, other)
	publishOrders(c, c.Cluster.Leader(s.Name), 2, 100)
	rig.CheckOrders(t, emptied, s.Ledger, "on the new disk")

	other.Kill()
	awaitStranded(t, emptied)
	awaitPlan(t, emptied, "without "+other.Name+"; no confirmed message is lost")
}

// Two of five nodes die with the majority of a stream, and with messages that the third replica lacks.
// The remedy of status continues the stream. Both nodes return with their old logs, one as a stranger
// to the stream and one as its voter. Neither may bring the lost messages back.
func TestRecover_majorityIsLost(t *testing.T) {
	t.Parallel()
	c, s, with, without := ordersOn(t, 5, 3)
	stranger, voter, survivor, asked := with[0], with[1], with[2], without[0]
	rig.WantCommand(t, asked, "stream recover --all --yes", 0, "nothing to do")
	rig.WantCommand(t, asked, "stream create carts --replicas 5", 0, "")
	rig.WantCommand(t, asked, "tracking set carts checkout 7", 0, "")
	survivor.Kill()
	conn := c.Dial(stranger)
	rig.PublishOrders(t, conn, harness.NewLedger(), 9, 50)
	conn.Close()
	c.Await("the voter knows the commit", s, func(list []admin.Replica) bool {
		return slices.ContainsFunc(list, func(r admin.Replica) bool { return r.Node == voter.Name && r.NextOffset != nil && *r.NextOffset == 150 })
	})
	first := swapDisk(t, voter, "")
	stranger.Stop()
	c.Cluster.Restart(survivor)

	remedy := awaitStranded(t, asked)
	awaitPlan(t, asked, "would continue from the copy on "+survivor.Name)
	awaitPlan(t, asked, "-- carts checkout first")
	plan := func() (r admin.Recovered) {
		harness.Must(t, asked.Call("POST", "/api/v1/cluster/recover-streams", admin.Recover{All: true, DryRun: true}, &r))
		return r
	}
	earlier := plan()
	rig.WantCommand(t, asked, "stream recover --all", 2, "messages from offset 100 on may be lost; new ones begin at offset ")
	if later := plan(); later.Plan != earlier.Plan || later.Streams[0].ContinuesAt <= earlier.Streams[0].ContinuesAt {
		t.Errorf("want the same plan with a later gap: %+v, then %+v", earlier, later)
	}
	asked.Request("POST", "/api/v1/cluster/recover-streams", admin.Recover{All: true, Plan: "another"}).Want(t, 412)
	awaitStranded(t, asked)
	remedy.Run("stream recover --all --yes", "orders: continues from the copy on "+survivor.Name)
	remedy.Ends()
	rig.Retry(t, rig.FollowWithin, func() error {
		if n := c.Stats(survivor, s).NextOffset; n != 100 {
			return fmt.Errorf("V1: the stream ends at %d", n)
		}
		return nil
	})
	s.Ledger.Gap(100, c.Stats(survivor, s).ContinuesAt) // consumers have read up to 150
	publishOrders(c, survivor, 2, 20)

	c.Cluster.Restart(stranger, voter)
	awaitQuarantine(t, stranger)
	rig.WantCommand(t, asked, "replica count orders 5", 0, "")
	for _, n := range c.Cluster.Nodes {
		c.Await(n.Name+" counts", s, rig.Counts(n))
	}
	swapDisk(t, voter, first)
	c.Cluster.Restart(voter)
	awaitQuarantine(t, voter)
	rig.WantCommand(t, asked, "tracking set --yes -- carts checkout first", 0, "") // as the plan advises
	awaitHealthy(t, asked)
	publishOrders(c, c.Cluster.Leader(s.Name), 3, 20)
	c.Level(s)
	for _, n := range with {
		rig.CheckOrders(t, n, s.Ledger, "on "+n.Name)
	}
}

// The node of a sole replica starts on an empty directory, and then on its own again. The cluster
// can't know that this log is the newest, so the stream waits for the command.
func TestRecover_soleReplicaOnAnotherDisk(t *testing.T) {
	t.Parallel()
	c, s, with, without := ordersOn(t, 3, 1)
	n, asked := with[0], without[0]
	first := swapDisk(t, n, "")
	awaitStranded(t, asked)
	rig.WantCommand(t, asked, "stream recover orders --yes", 1, "no copy answers")
	c.Cluster.Restart(n)
	awaitPlan(t, asked, "all messages are lost")
	swapDisk(t, n, first)
	c.Cluster.Restart(n)
	awaitPlan(t, asked, "messages from offset 100 on may be lost")
	awaitStranded(t, asked).Run("stream recover orders --yes --no-hole", "continues")
	awaitHealthy(t, asked)
	rig.WantCommand(t, asked, "replica add orders "+asked.Name, 0, "")
	c.Await("the copy counts", s, rig.Counts(asked))
	publishOrders(c, c.Cluster.Leader(s.Name), 2, 20)
	rig.CheckOrders(t, asked, s.Ledger, "on the copy")
}
