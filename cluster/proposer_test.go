package cluster

import (
	"context"
	"testing"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/planner"
	"github.com/millrace/millrace/replication/protocol"
)

// openThree has a stream "s" on n1 alone in a catalog that knows three nodes.
// Only n1 takes part in raft; the fake replicas answer for all.
func openThree(t *testing.T) *Cluster {
	t.Helper()
	c, err := Open(context.Background(), Config{Dir: t.TempDir(), Node: "n1", Fencer: newReplicas(newDisk(), 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	one, _ := catalog.ParseArguments(map[string]string{"initial-cluster-size": "1"})
	if err := c.CreateStream(within(t), CreateStream{VHost: "/", Name: "s", Arguments: one}); err != nil {
		t.Fatal(err)
	}
	for _, n := range []protocol.NodeID{"n2", "n3"} {
		if err := c.raft.Do(within(t), &catalog.PutNode{ID: n, Disk: "d"}); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

func stream(c *Cluster) *catalog.Stream {
	s, _ := c.View().Stream("/", "s")
	return s
}

// says has the leader propose something about a node.
func says(c *Cluster, kind protocol.ProposalKind, node protocol.NodeID) {
	s := stream(c)
	r, _ := s.Replica(node)
	c.Proposed(s.Incarnation, protocol.Proposal{
		Kind: kind, Node: node, Epoch: s.Epoch, Config: s.ConfigVersion, Registration: r.Registration,
	})
}

func voter(c *Cluster, node protocol.NodeID) func(*catalog.State) bool {
	return func(*catalog.State) bool {
		r, ok := stream(c).Replica(node)
		return ok && r.Voter && !r.NonVoting
	}
}

// A replica is replaced: the newcomer becomes a voter once the leader says that
// it has caught up and that the voters are settled; then the old one goes.
func TestProposed_replacesAReplica(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := openThree(t)
		ctx := within(t)
		i := stream(c).Incarnation
		if err := c.raft.Do(ctx, &catalog.AddReplicas{Replicas: []catalog.Added{{Stream: i, Node: "n2"}}}); err != nil {
			t.Fatal(err)
		}
		learner, _ := stream(c).Replica("n2")
		before := c.View().Version()
		unsettled := planner.NewProposals("n1")
		unsettled.Add(i, protocol.Proposal{Kind: protocol.ProposePromote, Node: "n2", Registration: learner.Registration})
		c.proposer.changeVoters(ctx, unsettled.Take())
		if c.View().Version() != before {
			t.Fatal("a change of voters was proposed before they were settled")
		}
		says(c, protocol.ProposeSettled, "n1")
		says(c, protocol.ProposePromote, "n2")
		eventually(t, c, "n2 is a voter", voter(c, "n2"))

		// n3 comes for n2, which the leader makes a learner once n3 is a voter.
		if err := c.raft.Do(ctx, &catalog.AddReplicas{Replicas: []catalog.Added{{Stream: i, Node: "n3", Instead: "n2"}}}); err != nil {
			t.Fatal(err)
		}
		says(c, protocol.ProposeSettled, "n1")
		says(c, protocol.ProposePromote, "n3")
		eventually(t, c, "n3 is a voter", voter(c, "n3"))
		says(c, protocol.ProposeSettled, "n1")
		eventually(t, c, "n2 is no voter", func(*catalog.State) bool { return !voter(c, "n2")(nil) })
		says(c, protocol.ProposeSettled, "n1")
		eventually(t, c, "n2 is gone", func(*catalog.State) bool {
			_, ok := stream(c).Replica("n2")
			return !ok
		})
	})
}

// A leaving voter is demoted even if the metadata was unavailable when the leader reported
// its voters as settled.
func TestProposed_settledUnheard(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := openThree(t)
		ctx := within(t)
		i := stream(c).Incarnation
		if err := c.raft.Do(ctx, &catalog.AddReplicas{Replicas: []catalog.Added{{Stream: i, Node: "n2", Instead: "n1"}}}); err != nil {
			t.Fatal(err)
		}
		says(c, protocol.ProposeSettled, "n1")
		says(c, protocol.ProposePromote, "n2")
		eventually(t, c, "n2 is a voter", voter(c, "n2"))
		over, cancel := context.WithCancel(ctx)
		cancel()
		// Raft has no leader for half a second after this, so the proposal can't take effect.
		if err := c.raft.Reopen(); err != nil {
			t.Fatal(err)
		}
		once := planner.NewProposals("n1")
		once.Add(i, protocol.Proposal{Kind: protocol.ProposeSettled, Node: "n1", Epoch: stream(c).Epoch, Config: stream(c).ConfigVersion})
		c.proposer.changeVoters(over, once.Take())
		eventually(t, c, "n1 is no voter", func(*catalog.State) bool { return !voter(c, "n1")(nil) })
	})
}

// A leaving voter stays until the others have a live majority, although the leader reports
// its voters as settled only once.
func TestProposed_staysForTheMajority(t *testing.T) {
	for _, row := range []struct {
		name       string
		away, back func(c *Cluster)
	}{
		{"gone", func(c *Cluster) { lose(c, "n3") }, func(c *Cluster) { c.local.Linked("n3", true) }},
		{"its link has just broken", func(c *Cluster) { c.presence.SetLinked("n3", true); c.presence.SetLinked("n3", false) },
			func(c *Cluster) { c.local.Linked("n3", true) }},
	} {
		t.Run(row.name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				c := openThree(t)
				ctx := within(t)
				i := stream(c).Incarnation
				for _, n := range []protocol.NodeID{"n2", "n3"} {
					if err := c.raft.Do(ctx, &catalog.AddReplicas{Replicas: []catalog.Added{{Stream: i, Node: n}}}); err != nil {
						t.Fatal(err)
					}
					says(c, protocol.ProposeSettled, "n1")
					says(c, protocol.ProposePromote, n)
					eventually(t, c, "it is a voter", voter(c, n))
				}
				row.away(c)
				if err := c.raft.Do(ctx, &catalog.RetireReplicas{Replicas: []catalog.Retired{{Stream: i, Node: "n2"}}}); err != nil {
					t.Fatal(err)
				}
				once := planner.NewProposals("n1")
				once.Add(i, protocol.Proposal{Kind: protocol.ProposeSettled, Node: "n1", Epoch: stream(c).Epoch, Config: stream(c).ConfigVersion})
				c.proposer.changeVoters(ctx, once.Take())
				if !voter(c, "n2")(nil) {
					t.Fatal("n2 went, and n1 is left without a majority")
				}
				row.back(c)
				eventually(t, c, "n2 is no voter", func(*catalog.State) bool { return !voter(c, "n2")(nil) })
				says(c, protocol.ProposeSettled, "n1")
				eventually(t, c, "n2 is gone", func(*catalog.State) bool {
					_, ok := stream(c).Replica("n2")
					return !ok
				})
			})
		})
	}
}

// No other replica can vouch for a sole voter, so its election clears it (D2).
func TestProposed_soleVoterCountsOnceElected(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := openThree(t)
		says(c, protocol.ProposeRegister, "n1")
		eventually(t, c, "the sole voter leads again", func(*catalog.State) bool { return stream(c).Led() && stream(c).Epoch == 2 })
		eventually(t, c, "it counts again", voter(c, "n1"))
		if err := c.View().CanAdd(stream(c), "n2", func(protocol.NodeID) bool { return true }); err != nil {
			t.Errorf("it can't be copied: %v", err)
		}
	})
}

// An operator moves the leader, then drains the node that it went to.
func TestCoordinator_movesLeaders(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := openThree(t)
		ctx := within(t)
		i := stream(c).Incarnation
		if err := c.raft.Do(ctx, &catalog.AddReplicas{Replicas: []catalog.Added{{Stream: i, Node: "n2"}}}); err != nil {
			t.Fatal(err)
		}
		says(c, protocol.ProposeSettled, "n1")
		says(c, protocol.ProposePromote, "n2")
		eventually(t, c, "n2 is a voter", voter(c, "n2"))
		if err := c.raft.Do(ctx, &catalog.TransferLeaders{Transfers: []catalog.Transfer{{Stream: i, To: "n2"}}}); err != nil {
			t.Fatal(err)
		}
		eventually(t, c, "n2 leads", func(*catalog.State) bool { return stream(c).Leader.Node == "n2" })
		if s := stream(c); s.Epoch != 2 || s.Target != "" {
			t.Errorf("after the transfer: epoch %d, target %q", s.Epoch, s.Target)
		}
		if err := c.raft.Do(ctx, &catalog.MarkNode{ID: "n2", Draining: true}); err != nil {
			t.Fatal(err)
		}
		eventually(t, c, "n1 leads", func(*catalog.State) bool { return stream(c).Leader.Node == "n1" })
	})
}

// A leader's node that is gone costs the stream its epoch, and what is new goes
// elsewhere.
func TestSee_goneNode(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := openThree(t)
		ctx := within(t)
		i := stream(c).Incarnation
		for _, n := range []protocol.NodeID{"n2", "n3"} {
			if err := c.raft.Do(ctx, &catalog.AddReplicas{Replicas: []catalog.Added{{Stream: i, Node: n}}}); err != nil {
				t.Fatal(err)
			}
			says(c, protocol.ProposeSettled, "n1")
			says(c, protocol.ProposePromote, n)
			eventually(t, c, "it is a voter", voter(c, n))
		}
		if err := c.raft.Do(ctx, &catalog.TransferLeaders{Transfers: []catalog.Transfer{{Stream: i, To: "n3"}}}); err != nil {
			t.Fatal(err)
		}
		eventually(t, c, "n3 leads", func(*catalog.State) bool { return stream(c).Leader.Node == "n3" })
		lose(c, "n3")
		eventually(t, c, "another leads", func(*catalog.State) bool { return stream(c).Led() && stream(c).Leader.Node != "n3" })
		two, _ := catalog.ParseArguments(map[string]string{"initial-cluster-size": "2"})
		if err := c.CreateStream(ctx, CreateStream{VHost: "/", Name: "t", Arguments: two}); err != nil {
			t.Fatal(err)
		}
		s, _ := c.View().Stream("/", "t")
		if _, ok := s.Replica("n3"); ok {
			t.Error("a new stream went to a node that is gone")
		}
		c.local.Linked("n3", true)
	})
}

// lose makes a node without a link count as gone at once.
func lose(c *Cluster, node protocol.NodeID) {
	c.presence.Expect(node)
	c.presence.Suspect(node)
	c.presence.Check(time.Now())
}
