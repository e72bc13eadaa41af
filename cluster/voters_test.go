package cluster

import (
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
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
