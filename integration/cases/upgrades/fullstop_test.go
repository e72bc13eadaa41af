//go:build cases

package upgrades

import (
	"os"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// stopAll stops one node under load, and then kills the other two.
func stopAll(c *rig.LoadedCluster) {
	for _, s := range c.Streams {
		c.Level(s)
	}
	c.Cluster.Nodes[0].Stop()
	c.Flows()
	c.KillMajority(c.Cluster.Nodes[1:]...)
}

func upgradeAll(c *harness.Cluster) {
	for _, n := range c.Nodes {
		n.UseTested()
	}
	c.Restart(c.Nodes...)
}

// A cluster of each release is stopped under load. It starts on this build with every confirmed message and stored offset.
func TestFullStop_eachRelease(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	harness.EachRelease(t, func(t *testing.T, release *harness.Release) {
		c := rig.NewWatchedCluster(t, release.StartCluster(t, 3), nil)
		createShort(c.LoadedCluster, c.Cluster.Nodes[0], "short")
		orders := writeOrders(t, c.Cluster)
		stopAll(c.LoadedCluster)
		upgradeAll(c.Cluster)
		c.Flows()
		wantOrders(t, c.Cluster.Leader("orders"), orders)
		wantNoCopying(c.LoadedCluster, "short")
		if !release.Since(harness.Release03) {
			followAdviceOnReplicas(c.LoadedCluster, "short")
		}
		c.Judge()
	})
}

// Each older release opens its data again while a member has not started on this build.
func TestFullStop_eachReleaseCanGoBack(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	harness.EachRelease(t, func(t *testing.T, release *harness.Release) {
		if release != harness.LastRelease {
			waitForTheLastMember(t, release)
		}
	})
}

// A node stays out of a running cluster of each older release, whether it has data or not.
func TestFullStop_isNeededByEachRelease(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	harness.EachRelease(t, func(t *testing.T, release *harness.Release) {
		if release == harness.LastRelease {
			return
		}
		c := release.StartCluster(t, 3)
		n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
		awaitVotes(t, n1, 3)
		for _, empty := range []bool{false, true} {
			n3.Stop()
			if empty {
				harness.Must(t, os.RemoveAll(n3.DataDir))
			}
			launchUpgraded(t, n3)
			awaitUnready(t, n3, bothWaysOut...)
			awaitMembers(t, n1, member(n1, "up", release), member(n2, "up", release), member(n3, "down", release))
			n3.Stop()
			harness.Must(t, n3.TryDowngrade(release))
		}
	})
}

// The nodes authenticate each other by certificates, so gossip gets its key from the old metadata. Each node's Kafka port
// opens with its start.
func TestFullStop_overTLS(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	c := rig.NewWatchedCluster(t, harness.Release07.StartTLSCluster(t, 3), nil)
	stopAll(c.LoadedCluster)
	for _, n := range c.Cluster.Nodes {
		n.AddArgs(harness.WithKafka)
	}
	upgradeAll(c.Cluster)
	c.Flows()
	rig.WantCommand(t, c.Cluster.Nodes[0], "stream create topic --partitions 3", 0, "")
	for _, n := range c.Cluster.Nodes {
		harness.Must(t, rig.KafkaClient(t, n).ProduceSync(t.Context(), &kgo.Record{Topic: "topic"}).FirstErr())
	}
	c.Judge()
}

// An empty node takes the place of a member whose disk is lost during the stop.
func TestFullStop_withALostDisk(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	c := rig.NewWatchedCluster(t, harness.BelowFloor.StartCluster(t, 3), nil)
	stopAll(c.LoadedCluster)
	harness.Must(t, os.RemoveAll(c.Cluster.Nodes[2].DataDir))
	upgradeAll(c.Cluster)
	c.Flows()
	c.Judge()
}

// Two nodes are lost during the stop. This build recovers the third from its old data.
func TestFullStop_withClusterRecover(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	for _, release := range []*harness.Release{harness.Release01, harness.Release04, harness.BelowFloor} {
		t.Run(release.Name, func(t *testing.T) {
			t.Parallel()
			c := release.StartCluster(t, 3)
			orders := writeOrders(t, c)
			for _, n := range c.Nodes {
				n.Kill()
			}

			survivor := c.Nodes[1]
			survivor.UseTested()
			harness.Run(t, "cluster", "recover", "--data-dir", survivor.DataDir, "--no-gap", "--i-understand-data-loss")
			survivor.Restart()
			wantOrders(t, survivor, orders)
		})
	}
}

const (
	orderMessages = 1000
	orderOffset   = 700
)

// writeOrders fills a stream that then stays quiet. Its stored offset is on all disks, so no kill may change it.
func writeOrders(t *testing.T, c *harness.Cluster) *harness.Ledger {
	harness.Must(t, rig.Dial(t, c.Nodes[0]).Create(t.Context(), "orders", nil))
	d := newReleasedData(t, c.Leader("orders"))
	ledger := harness.NewLedger()
	rig.PublishOrders(t, d.Conn, ledger, 1, orderMessages)
	harness.Must(t, d.Conn.StoreOffset("app", "orders", orderOffset))
	d.Until("the offset is written", func(s *admin.Stream) bool { return s.StoredOffsets == 1 && s.StoredOffsetsPending == 0 })
	harness.Must(t, c.AwaitLevel("orders"))
	return ledger
}

func wantOrders(t *testing.T, n *harness.Node, ledger *harness.Ledger) {
	t.Helper()
	rig.CheckOrders(t, n, ledger, "after the full stop")
	if offset, err := rig.Dial(t, n).QueryOffset(t.Context(), "app", "orders"); offset != orderOffset || err != nil {
		t.Errorf("M3: the stored offset is %d, want %d: %v", offset, orderOffset, err)
	}
}
