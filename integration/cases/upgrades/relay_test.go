//go:build cases

package upgrades

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// Four nodes of release 0.3 are upgraded under load, first the one without a replica. It refuses consumers
// until one replica's node is upgraded. One subscription there then lasts through all further restarts.
func TestUpgrade_relaysFromTheFirstNewReplica(t *testing.T) {
	t.Parallel()
	cluster := harness.Release03.StartCluster(t, 4)
	s := &rig.LoadedStream{Name: "orders", Ledger: harness.NewLedger()}
	c := &rig.LoadedCluster{T: t, Cluster: cluster, Streams: []*rig.LoadedStream{s}}
	harness.Must(t, c.Dial(cluster.Nodes[0]).Create(t.Context(), s.Name, nil))
	replicas := c.Replicas(cluster.Nodes[0], s)
	entry := cluster.Nodes[slices.IndexFunc(cluster.Nodes, func(n *harness.Node) bool { return rig.IsGone(n)(replicas) })]
	c.Start()
	upgrade := func(n *harness.Node) {
		c.Level(s)
		n.Stop()
		harness.Must(t, n.TryUpgrade())
		c.Flows()
	}

	upgrade(entry)
	_, err := c.Dial(entry).Subscribe(t.Context(), client.ConsumerConfig{Stream: s.Name, Offset: rig.FromFirst, Deliver: func(*client.Delivery) {}})
	if client.Code(err) != wire.CodeStreamNotAvailable {
		t.Errorf("a subscription beside old replicas: %v", err)
	}
	holders := cluster.Others(entry)
	upgrade(holders[0])
	c.Level(s)
	follower := rig.Follow(t, entry, s)
	if source := follower.Source(); source != holders[0].Name {
		t.Errorf("the source is %s, and only %s is upgraded", source, holders[0].Name)
	}
	for _, n := range []*harness.Node{holders[1], holders[2], holders[0]} {
		upgrade(n)
		follower.CatchUp()
	}
	c.Stop()
	follower.Finish()
}
