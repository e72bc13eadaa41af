//go:build cases

package kafka

import (
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A partition without a quorum keeps its member neither from joining nor from learning the other partitions' offsets.
func TestGroups_withholdAPartitionWithoutAQuorum(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, 3, harness.WithKafka, asGuest, patient)
	n := cluster.MetaLeader()
	doomed := cluster.Others(n)[0]
	here := map[string]string{"initial-cluster-size": "1", "queue-leader-locator": "client-local"}
	for stream, at := range map[string]*harness.Node{"lost": doomed, "sound": n} {
		harness.Must(t, rig.Dial(t, at).Create(bounded(t), stream, here))
	}
	c := dial(t, n)
	m := c.member("app", "range", "later", "lost", "sound")
	m.wantJoin("lost/0 sound/0")
	m.await(0, m.commit("lost", 0, 0))

	doomed.Kill()
	m.await(14, m.commit("lost", 0, 0))
	m.want(0, m.heartbeat())
	harness.Must(t, rig.Dial(t, n).Create(bounded(t), "later", here))
	m.want(27, m.heartbeat())
	m.await(27, m.commit("lost", 0, 0))
	m.wantJoin("later/0 sound/0")
	m.want(0, m.heartbeat())
	modern := dial(t, n).consumer("modern", m.topics...)
	modern.wantAssignment(modern.join(), "later/0 sound/0")
	epoch := modern.epoch
	modern.wantAssignment(modern.beat(), "later/0 sound/0")
	same(t, "the epoch while the partition is withheld", modern.epoch, epoch)

	doomed.Restart()
	modern.awaitAssignment("later/0 lost/0 sound/0")
	m.await(27, m.heartbeat())
	m.wantJoin("later/0 lost/0 sound/0")
	c.await(0, offsetFetch("app", "lost", 0))
	c.wantPosition("app", "lost", 0)
}

// sarama refreshes its metadata before each join, and then only every ten minutes. Until then, it would not read a
// partition that is newer than its join.
func TestGroups_withholdAPartitionThatIsNewerThanTheJoin(t *testing.T) {
	n, c := start(t)
	c.create("orders", 2)
	first := c.member("app", "range", "orders")
	second := dial(t, n).member("app", "range", "orders")
	first.wantJoin("orders/0 orders/1")
	second.beginJoin()
	first.await(27, first.heartbeat())
	run(t, n, "stream grow orders --partitions 4 --yes")
	first.wantJoin("orders/0 orders/2")
	if got := second.endJoin(); got != "orders/1" && got != "" { // it gets nothing if the growth outlasts its wait
		t.Errorf("K3: a join that began before the growth gets %s", got)
	}
	second.want(27, second.heartbeat())
	second.wantJoin("orders/1 orders/3")
	first.want(0, first.heartbeat())
}

// A new topic has no remembered start, so a member at latest would skip records while it is withheld.
func TestGroups_giveATopicThatIsNewerThanTheJoin(t *testing.T) {
	n, c := start(t, "--kafka-auto-create=off")
	c.create("orders", 2)
	first := c.member("app", "range", "orders")
	second := dial(t, n).member("app", "range", "later", "orders")
	first.wantJoin("orders/0 orders/1")
	second.beginJoin()
	first.await(27, first.heartbeat())
	c.create("later", 1)
	first.wantJoin("orders/0")
	same(t, "K3: the assignment", second.endJoin(), "later/0 orders/1")
}
