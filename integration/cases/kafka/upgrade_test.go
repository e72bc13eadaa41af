//go:build cases

package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A leader of 0.9 can neither sync a commit in one request nor judge a batch, so the client's node makes up for both.
func TestUpgrade_besideALeaderOfRelease09(t *testing.T) {
	t.Parallel()
	cluster := harness.Release09.StartCluster(t, 3, harness.WithKafka, asGuest, "--leaders-balance=off")
	upgraded := cluster.Nodes[0]
	old := cluster.Nodes[1]
	run(t, old, "super create orders --partitions 1")
	upgraded.Stop()
	harness.Must(t, upgraded.TryUpgrade())
	leadAt := func(n *harness.Node) *conn {
		rig.Retry(t, hangs, func() error {
			return n.Call("PUT", streamPath("orders-0")+"/leader", admin.LeaderRequest{Node: n.Name}, nil)
		})
		rig.Eventually(t, "the upgraded node knows the leader", func() bool { return describe(t, upgraded, "orders-0").Leader == n.Name })
		return dialOnceOpen(t, upgraded, "orders")
	}

	// Nodes of 0.9 can't keep configs, so the port takes what they take, and changes no topic.
	run(t, upgraded, "user tags guest administrator kafka-alter")
	early := dialOnceOpen(t, upgraded, "orders")
	says(t, early.want(40, createTopic("new", 1, "compression.type=lz4")).(*kmsg.CreateTopicsResponse).Topics[0].ErrorMessage, "upgrade")
	says(t, early.want(40, createTopic("new", 1, "cleanup.policy=compact")).(*kmsg.CreateTopicsResponse).Topics[0].ErrorMessage, "upgrade")
	early.create("new", 1, "retention.ms=60000", "cleanup.policy=delete")
	for _, q := range changesOf("new") {
		early.want(44, q)
	}
	same(t, "the configs", early.declared("new"), "retention.ms=60000")

	// Nor can they keep a group that a client leads, or a member's custom assignors.
	for _, m := range []*ledMember{early.worker(), early.custom("mine range")} {
		m.want(23, m.joinRequest())
	}
	awaitLog(t, upgraded, "needs release 0.10 on all nodes")
	ready := early.custom("range mine")
	ready.join()
	ready.leave()

	// The client's node judges the batches, whichever release leads.
	var end int64
	var c *conn
	for i, leader := range []*harness.Node{upgraded, old} {
		c = leadAt(leader)
		from := func(sequence int32, values ...string) kmsg.Request {
			return produce("orders", sequenced(int64(7+i), sequence, values...))
		}
		c.want(59, from(2, "early"))
		c.want(0, from(0, "a", "b"))
		c.want(45, from(3, "early"))
		c.want(45, from(1, "reused", "reused"))
		c.want(45, from(0, "reused"))
		same(t, "K1: the offset of a resent batch", produced(c.want(0, from(0, "a", "b")))[0].BaseOffset, end)
		c.want(0, from(2, "c"))
		end += 3
	}

	// Release 0.9 writes a group's first offset and a rewind at once, so the last commit is neither.
	const last = 20
	for offset := range int64(last + 1) {
		c.commitOrders("app", offset, "dropped")
		c.wantOrdersCommit("app", offset, "")
	}

	// Tools must wait for the last node, but an administrator's growth goes on working.
	run(t, upgraded, "user tags guest administrator kafka-alter")
	for _, q := range []kmsg.Request{deleteGroups("app"), offsetDelete("app", "orders", 0), createPartitions("orders", 2)} {
		c.want(44, q)
	}
	same(t, "a partition has a size", c.sizes()["orders/0"] > 0, true)
	run(t, upgraded, "stream grow orders --partitions 2 --yes")

	old.Kill()
	for _, n := range cluster.Others(old) {
		n.Kill()
	}
	cluster.Restart(cluster.Nodes...)
	for _, n := range []*harness.Node{upgraded, old} {
		c := dialOnceOpen(t, n, "orders")
		c.await(0, offsetFetch("app", "orders", 0))
		c.wantOrdersCommit("app", last, "")
		c.wantLog("orders", 0, "0:a 1:b 2:c 3:a 4:b 5:c")
	}
}
