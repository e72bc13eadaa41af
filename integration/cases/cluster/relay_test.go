//go:build cases

package cluster

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// One subscription on a node without a replica outlives four sources under load. The commands that read
// a stream work on that node too.
func TestRelay_outlivesItsSource(t *testing.T) {
	t.Parallel()
	cluster, network := harness.StartPartitionable(t, 4)
	s := &rig.LoadedStream{Name: "orders", Ledger: harness.NewLedger()}
	c := &rig.LoadedCluster{T: t, Cluster: cluster, Streams: []*rig.LoadedStream{s}}
	cluster.Nodes[0].Run(t, "stream", "create", s.Name).Want(0)
	replicas := c.Replicas(cluster.Nodes[0], s)
	entry := cluster.Nodes[slices.IndexFunc(cluster.Nodes, func(n *harness.Node) bool { return rig.IsGone(n)(replicas) })]
	fill(c, s, 4<<20)

	entry.Run(t, "consume", s.Name, "--last", "1", "-o", "json").WantData("V10", `"offset":255`)
	entry.Run(t, "consume", s.Name, "--since", "1h", "--count", "1", "-o", "json").WantData("V10", `"offset":0`)
	entry.Run(t, "tracking", "set", s.Name, "app", "7", "--yes").Want(0)
	entry.Run(t, "tracking", "get", s.Name, "app").WantData("V13", "7")
	entry.Request("GET", "/console/streams/%2F/orders/messages?count=1", nil).Want(t, 200, `"offset"`)
	if got := entry.ReadCopyWithin(s.Name, 255, 256, time.Second); !errors.Is(got.Problem, harness.ErrRelayed) {
		t.Errorf("relayed chunks pass for the node's own copy: %v", got.Problem)
	}

	c.Start()
	follower := rig.Follow(t, entry, s)
	first := follower.Source()
	entry.Run(t, "consumer", "list").Want(0, "SOURCE", " "+first+" ")
	for _, fault := range []struct {
		name       string
		begin, end func(source *harness.Node)
	}{
		{"frozen", (*harness.Node).Pause, (*harness.Node).Continue},
		{"killed", func(n *harness.Node) { c.Kill(n) }, func(n *harness.Node) { cluster.Restart(n) }},
		{"cut off", func(n *harness.Node) { network.CutBoth(n, entry) }, func(*harness.Node) { network.Heal() }},
		{"moved", func(n *harness.Node) { entry.Run(t, "replica", "move", s.Name, n.Name, entry.Name, "--wait").Want(0) }, func(*harness.Node) {}},
	} {
		c.Level(s)
		source := cluster.Named(follower.Source())
		fault.begin(source)
		rig.Eventually(t, "the consumer leaves a source that is "+fault.name, func() bool { return follower.Source() != source.Name })
		c.Flows()
		follower.CatchUp()
		fault.end(source)
	}
	rig.Eventually(t, "the consumer reads the replica that has come to its node", func() bool { return follower.Source() == entry.Name })
	c.Stop()
	follower.Finish()
	if bytes, err := entry.Metric("/metrics", `millrace_relayed_bytes_total{racks="within"}`); err != nil || bytes < 4<<20 {
		t.Errorf("%v bytes count as relayed (%v)", bytes, err)
	}
}
