package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/membership"
	"github.com/millrace/millrace/replication/protocol"
)

// A removal that is under way does not end while it would cost the metadata its
// majority.
func TestRemoveDeparted_keepsTheMajority(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		leader := leaderOf(t, sites)
		rest := others(sites, leader)
		down, leaving := rest[0], rest[1]
		down.stop()
		until(t, "the node is missed", func() bool { return !leader.Up(down.name) })
		// As after a removal that was asked for while all were there.
		if err := leader.raft.Do(within(t), &catalog.MarkNode{ID: leaving.name, Draining: true, Leaving: true}); err != nil {
			t.Fatal(err)
		}
		leader.Members().FinishRemovals(within(t))
		if _, member := leader.View().Node(leaving.name); !member {
			t.Fatalf("%s was removed while %s was down", leaving.name, down.name)
		}
		down.start(Joins{})
		eventually(t, leader.Cluster, "the node is removed", func(v *catalog.State) bool {
			_, member := v.Node(leaving.name)
			return !member
		})
	})
}

// Nodes without replicas depart at the same moment, and together they are a majority.
func TestRemove_aMajorityAtOnce(t *testing.T) {
	t.Parallel()
	for _, leaving := range []int{3, 4} {
		inVirtualTime(t, func(t *testing.T) {
			sites := newTestbed(t).gather("n1", "n2", "n3", "n4", "n5")
			voting(t, sites, 5, 0)
			leader := leaderOf(t, sites)
			leader.raft.Subscribe(func([]catalog.Change) {
				for _, s := range leader.raft.Instance().GetConfiguration().Configuration().Servers {
					if _, member := leader.View().Node(protocol.NodeID(s.ID)); !member && s.Suffrage == raft.Voter {
						t.Errorf("%s loses its links while it has a vote", s.ID)
					}
				}
			})
			var names []protocol.NodeID
			for _, s := range others(sites, leader)[:leaving] {
				names = append(names, s.name)
			}
			if err := leader.Members().Remove(within(t), names...); err != nil {
				t.Fatal(err)
			}
			eventually(t, leader.Cluster, "the nodes are removed", func(v *catalog.State) bool { return v.NodeCount() == 5-leaving })
			voting(t, append(others(sites, leader)[leaving:], leader), 5-leaving, 0)
		})
	}
}

func TestStart_afterHalfOfTheMembersHaveLeft(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3", "n4", "n5", "n6")
		voting(t, sites, 5, 1)
		time.Sleep(time.Second)
		members := sites[0].Members().Overview(within(t)).Members
		absent := sites[slices.IndexFunc(members, func(m membership.Member) bool { return !m.Voter })] // a removal waits for a voter
		absent.stop()
		leaving := others(sites, absent)[2:]
		if err := sites[0].Members().Remove(within(t), leaving[0].name, leaving[1].name, leaving[2].name); err != nil {
			t.Fatal(err)
		}
		eventually(t, sites[0].Cluster, "the nodes are removed", func(v *catalog.State) bool { return v.NodeCount() == 3 })
		for _, s := range leaving {
			s.stop()
		}
		absent.start(Joins{})
	})
}

// Dead nodes were replaced one by one, and nobody has removed them.
func TestStart_withoutTheMembersThatLostTheirVotes(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		w := newTestbed(t)
		w.replaceAfter = 2 * time.Second
		sites := w.gather("n1", "n2", "n3", "n4", "n5", "n6")
		voting(t, sites, 5, 1)
		for _, s := range sites[3:] {
			s.stop()
			time.Sleep(5 * w.replaceAfter)
		}
		sites[0].stop()
		sites[0].start(Joins{})
	})
}
