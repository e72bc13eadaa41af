package cluster

import (
	"errors"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/disks"
	"github.com/millrace/millrace/replication/protocol"
)

// TestMoveLeader_refused: a leader goes only where it can. That it goes, a real
// cluster shows (integration).
func TestMoveLeader_refused(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := open(t, t.TempDir(), newReplicas(newDisk(), 1))
		if err := c.CreateStream(within(t), CreateStream{VHost: "/", Name: "orders", Creator: "guest"}); err != nil {
			t.Fatal(err)
		}
		s, _ := c.View().Stream("/", "orders")
		for _, row := range []struct {
			what string
			err  error
			want error
		}{
			{"where it is", c.MoveLeader(within(t), s.Incarnation, c.Node()), nil},
			{"a node without a replica", c.MoveLeader(within(t), s.Incarnation, "n9"), catalog.ErrReplicaMissing},
			{"a stream that is not there", c.MoveLeader(within(t), s.Incarnation+1, c.Node()), catalog.ErrStreamMissing},
		} {
			if !errors.Is(row.err, row.want) {
				t.Errorf("%s: %v, want %v", row.what, row.err, row.want)
			}
		}
		if s, _ = c.View().Stream("/", "orders"); s.Target != "" {
			t.Errorf("a wish is left: %s", s.Target)
		}
	})
}

func TestMoves_avoidSickDisks(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gossiping("n1", "n2")
		n1, n2 := sites[0].Cluster, sites[1].Cluster
		until(t, "the nodes see each other", func() bool { return n1.Up("n2") && n2.Up("n1") })
		for name, copies := range map[string]string{"a": "2", "b": "2", "c": "2", "single": "1"} {
			arguments, _ := catalog.ParseArguments(map[string]string{"initial-cluster-size": copies, "queue-leader-locator": "client-local"})
			if err := n1.CreateStream(within(t), CreateStream{VHost: "/", Name: name, Arguments: arguments}); err != nil {
				t.Fatal(err)
			}
		}
		a, _ := n1.View().Stream("/", "a")
		single, _ := n1.View().Stream("/", "single")
		planned := func() int {
			b, _ := n1.Balance(within(t), false, true)
			return len(b.Leaders)
		}
		refused := func(err error, reason string) {
			t.Helper()
			if !errors.Is(err, catalog.ErrUnsafe) || !strings.Contains(err.Error(), reason) {
				t.Errorf("want a refusal with %q: %v", reason, err)
			}
		}

		n2.SetTight(true)
		n2.SetDisk(disks.Sound)
		until(t, "n1 knows of the tight disk", func() bool { return n1.Disks()["n2"] == disks.Tight })
		refused(n1.AddReplica(within(t), single.Incarnation, "n2"), "too little free space")
		refused(n1.MoveReplica(within(t), single.Incarnation, "n1", "n2"), "too little free space")
		if planned() == 0 {
			t.Error("a tight disk gets no leader")
		}

		n2.SetDisk(disks.Slow)
		until(t, "n1 knows of the slow disk", func() bool { return n1.Disks()["n2"].Is(disks.Slow) })
		refused(n1.MoveLeader(within(t), a.Incarnation, "n2"), `the disk of node "n2" is slow;`)
		if moves := planned(); moves > 0 {
			t.Errorf("a slow disk gets %d leaders", moves)
		}
	})
}

// TestDrain_ofALeavingNode: draining a node that is being removed does not bring
// it back; undraining does.
func TestDrain_ofALeavingNode(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := openThree(t)
		ctx := within(t)
		if err := c.raft.Do(ctx, &catalog.MarkNode{ID: "n2", Leaving: true}); err != nil {
			t.Fatal(err)
		}
		for _, drain := range []bool{true, false} {
			if err := c.Members().Drain(ctx, "n2", drain); err != nil {
				t.Fatal(err)
			}
			if n, _ := c.View().Node("n2"); n.Leaving != drain || n.Draining != drain {
				t.Errorf("drain %t: leaving %t, draining %t", drain, n.Leaving, n.Draining)
			}
		}
	})
}

// Removing the new replica of a move cancels the move, so the stream keeps its replication factor.
func TestRemoveReplica_cancelsAMove(t *testing.T) {
	for name, nodeLeaves := range map[string]bool{"an operator's move": false, "off a node that is removed": true} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				c, ctx := openThree(t), within(t)
				must := func(err error) {
					t.Helper()
					if err != nil {
						t.Fatal(err)
					}
				}
				i := stream(c).Incarnation
				must(c.AddReplica(ctx, i, "n2"))
				says(c, protocol.ProposeSettled, "n1")
				says(c, protocol.ProposePromote, "n2")
				eventually(t, c, "n2 is a voter", voter(c, "n2"))
				must(c.MoveReplica(ctx, i, "n2", "n3"))
				must(c.raft.Do(ctx, &catalog.MarkNode{ID: "n2", Draining: nodeLeaves, Leaving: nodeLeaves}))
				must(c.RemoveReplica(ctx, i, "n3"))
				if s := stream(c); s.WantedCopies() != 2 {
					t.Errorf("the stream wants %d replicas", s.WantedCopies())
				}
				if !nodeLeaves {
					eventually(t, c, "n1 and n2 stay", func(*catalog.State) bool { return stream(c).Staying() == 2 && !stream(c).HasReplica("n3") })
				}
			})
		})
	}
}
