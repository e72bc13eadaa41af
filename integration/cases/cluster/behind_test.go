//go:build cases

package cluster

import (
	"fmt"
	"slices"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// A follower loses only its link to the stream's leader. The metadata's leader still reaches both,
// so no node is down, and the follower can't hear from its leader that it is behind. Its consumer stays,
// and gets the third node's chunks.
func TestConsumers_leaveAStuckFollower(t *testing.T) {
	t.Parallel()
	cluster, network := harness.StartPartitionable(t, 3)
	c := &rig.LoadedCluster{T: t, Cluster: cluster}
	c.Create()
	s, third := c.Streams[0], cluster.MetaLeader()
	leader, follower := cluster.Others(third)[0], cluster.Others(third)[1]
	for _, s := range c.Streams {
		c.Move(s, leader)
		// A move writes a chunk. Its ack must arrive before the link is cut, or the idle stream would lag too.
		rig.Eventually(c.T, "the leader has the acks of both followers", func() bool {
			followers := c.Stats(leader, s).Followers
			return len(followers) == 2 && !slices.ContainsFunc(followers, func(f admin.Follower) bool { return !f.Linked || f.Behind > 0 })
		})
	}
	consumer := rig.Follow(t, follower, s)
	offered := func(by *harness.Node) bool {
		conn := c.Dial(by)
		defer conn.Close()
		found, err := conn.Metadata(t.Context(), s.Name)
		if err != nil {
			t.Fatal(err)
		}
		return slices.ContainsFunc(found.Brokers.Slice(), func(b wire.Broker) bool { return fmt.Sprint(b.Host, ":", b.Port) == follower.Stream })
	}
	if !offered(third) {
		t.Fatal("a healthy follower is not offered")
	}

	network.CutBoth(leader, follower)
	fill(c, s, rig.FillBytes)
	consumer.CatchUp()
	if source := consumer.Source(); source != third.Name {
		t.Errorf("the consumer reads the replica on %s", source)
	}
	rig.Eventually(c.T, "no node offers the follower", func() bool { return !slices.ContainsFunc(cluster.Nodes, offered) })
	now := rig.GetJSON[admin.Cluster](t, third, "/api/v1/cluster")
	if now.UnderReplicated != 1 || !slices.ContainsFunc(now.ProblemDetails, func(p admin.Problem) bool { return p.Kind == "follower_behind" }) {
		t.Errorf("status: %d under-replicated, %q", now.UnderReplicated, now.Problems)
	}
	rig.AwaitProblem(t, third, "follower_behind").Run("replica list "+s.Name, follower.Name)

	network.Heal()
	rig.Eventually(c.T, "the follower is offered again", func() bool {
		return offered(third) && len(rig.GetJSON[admin.Cluster](t, third, "/api/v1/cluster").Problems) == 0
	})
	rig.Eventually(c.T, "the consumer is back at its node's replica", func() bool { return consumer.Source() == follower.Name })
	c.Start()
	c.Stop()
	consumer.Finish()
}
