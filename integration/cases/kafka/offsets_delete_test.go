//go:build cases

package kafka

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
)

func TestDeleteOffsets_needsTheTagAndIsAudited(t *testing.T) {
	n, owner := start(t)
	owner.create("orders", 3)
	owner.create("hidden", 1)
	owner.commitEach("app", "orders", 5, 0, 7)
	owner.commitEach("app", "hidden", 9)
	owner.commitEach("unseen", "hidden", 9)
	owner.commitEach("other", "orders", 3)
	const all = "hidden/0=9 orders/0=5 orders/1=0 orders/2=7"

	addUser(t, n, "app")
	permit(t, n, "/", "app", admin.Patterns{Read: "^orders(-[01])?$", Groups: ".*"})
	run(t, n, "user tags app administrator")
	c := login(t, n, "app")
	c.want(30, deleteGroups("app"))
	c.want(30, offsetDelete("app", "orders", 0))
	awaitLog(t, n, "DeleteGroups", "kafka-alter")
	same(t, "K4: offsets", owner.allPositions("app"), all)

	run(t, n, "user tags app kafka-alter")
	c.want(29, offsetDelete("unseen", "hidden", 0))
	c.want(69, offsetDelete("unseen", "orders", 0))
	same(t, "codes", c.deletionCodes(offsetDelete("app", "orders", 0, 2, 3)), "orders/0!0 orders/2!29 orders/3!3")
	c.want(0, offsetDelete("app", "orders", 0)) // the group still exists
	same(t, "K4: offsets", owner.allPositions("app"), "hidden/0=9 orders/1=0 orders/2=7")
	same(t, "codes", c.deletionCodes(deleteGroups("app", "unseen", "", "app", "missing")), "app!0 unseen!69 !24 missing!69")
	c.want(69, deleteGroups("app"))
	same(t, "K4: offsets", owner.allPositions("app"), "hidden/0=9 orders/2=7")
	same(t, "K4: other groups", owner.allPositions("other")+" "+owner.allPositions("unseen"), "orders/0=3 hidden/0=9")
	same(t, "the audit log", changesBy(t, n, "app"), `deleted a stored offset of stream “orders-0” reference “app” at 4, next offset 5
deleted a stored offset of stream “orders-1” reference “app” at the start, next offset 0`)

	run(t, n, "tracking set orders-0 app 4 --yes")
	owner.wantPosition("app", "orders", 5)
}

func TestDeleteOffsets_leavesNothingBehind(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1)
	c.store("orders", "a", "b")
	readAsStreamClient(t, n, "orders-0", map[string]string{"name": "started"})() // it has only a remembered start
	c.wantPosition("started", "orders", 2)
	c.want(0, annotated("app", 2, "note"))
	groups := []string{"started", "app"}
	for _, odd := range []string{"..", "a/b?c#d%2F e", "copy", strings.Repeat("long", 63)} {
		c.want(0, commit(odd, "orders", 1)) // this one is stored as a start too
		groups = append(groups, odd)
	}
	same(t, "codes", c.deletionCodes(deleteGroups(groups...)), strings.Join(groups, "!0 ")+"!0")
	same(t, "groups", c.groups(), "")
	same(t, "stored names", describe(t, n, "orders-0").StoredOffsets, 0)
	says(t, new(changesBy(t, n, "guest")), "“started” with a remembered start after 1, next offset 2")
	harness.Must(t, rig.Dial(t, n).StoreOffset("app", "orders-0", 1))
	rig.Eventually(t, "the offset is back without its metadata", func() bool { return c.allPositions("app") == "orders/0=2" })
}

func TestDeleteOffsets_sparesGroupsInUse(t *testing.T) {
	n, c := start(t, "--amqp-addr=localhost:0")
	c.create("orders", 2)
	c.create("former", 1)
	both := offsetDelete("app", "orders", 0)
	both.Topics = append(both.Topics, offsetDelete("app", "former", 0).Topics...)
	for kind, begin := range map[string]func() (stop func()){
		"a member": func() func() {
			m := dial(t, n).member("app", "range", "orders")
			m.wantJoin("orders/0 orders/1")
			return m.leave
		},
		"a stream consumer": func() func() { return readAsStreamClient(t, n, "orders-1", map[string]string{"name": "app"}) },
		"an AMQP consumer":  func() func() { return readOverAMQP(t, n, "orders-1", "app") },
	} {
		c.commitEach("app", "orders", 0, 0)
		c.commitEach("app", "former", 0)
		c.commitEach("idle", "orders", 0, 0)
		stop := begin()
		same(t, "codes beside "+kind, c.deletionCodes(deleteGroups("app", "idle")), "app!68 idle!0")
		same(t, "K4: offsets", c.allPositions("app"), "former/0=0 orders/0=0 orders/1=0")
		same(t, "codes beside "+kind, c.deletionCodes(both), "orders/0!86 former/0!0")
		same(t, "K4: offsets", c.allPositions("app"), "orders/0=0 orders/1=0")
		stop()
		c.want(0, deleteGroups("app"))
	}
}

// Another tenant has the same names, and clients that would be in the way.
func TestAdmin_staysInItsVirtualHost(t *testing.T) {
	n, other := start(t)
	other.create("orders", 1)
	other.commitEach("app", "orders", 3)
	other.commitEach("theirs", "orders", 4)
	dial(t, n).member("app", "range", "orders").wantJoin("orders/0")
	readAsStreamClient(t, n, "orders-0", map[string]string{"name": "app"})
	run(t, n, "vhost add shop")
	loginToAlter(t, n, "app", everything)
	permit(t, n, "shop", "app", everything)

	c := login(t, n, "shop:app")
	c.create("orders", 1)
	c.commitEach("app", "orders", 1)
	c.want(0, createPartitions("orders", 2))
	c.want(0, offsetDelete("app", "orders", 0))
	c.want(69, offsetDelete("theirs", "orders", 0))
	same(t, "codes", c.deletionCodes(deleteGroups("app", "theirs")), "app!0 theirs!69")
	same(t, "the other's partitions", other.partitionCount("orders"), 1)
	same(t, "K4: the other's offsets", other.allPositions("app")+" "+other.allPositions("theirs"), "orders/0=3 orders/0=4")
}

func TestDeleteOffsets_ofManyGroups(t *testing.T) {
	_, c := start(t)
	c.create("orders", 48)
	var groups []string
	for i := range 20_000 {
		groups = append(groups, fmt.Sprint("g", i))
	}
	for _, group := range groups[:10] {
		c.commitEach(group, "orders", make([]int64, 48)...)
	}
	began := time.Now()
	codes := c.deletionCodes(deleteGroups(groups...))
	t.Logf("the request took %v", time.Since(began))
	same(t, "deleted groups", strings.Count(codes, "!0"), 10)
	same(t, "missing groups", strings.Count(codes, "!69"), len(groups)-10)
	same(t, "groups", c.groups(), "")
}

func TestDeleteOffsets_limit(t *testing.T) {
	_, c := start(t)
	c.create("orders", 1)
	var groups []string
	for i := range 1001 {
		groups = append(groups, fmt.Sprint("g", i))
		c.commitEach(groups[i], "orders", 0)
	}
	c.patience = 2 * hangs                     // as long as the request's timeout
	c.want(0, createPartitions("orders", 100)) // each group gets an offset in each new partition
	same(t, "refused groups", strings.Count(c.deletionCodes(deleteGroups(groups...)), "!44"), len(groups))
	same(t, "groups", len(strings.Fields(c.groups())), len(groups))
	c.want(0, deleteGroups(groups[0]))
}

// A connection that has committed before must not take the next commit for one that may be lost.
func TestDeleteOffsets_keepsTheNextCommitDurable(t *testing.T) {
	for _, commits := range []string{"paced", "synced"} {
		t.Run(commits, func(t *testing.T) {
			n, c := start(t, "--kafka-commits="+commits)
			c.create("orders", 1)
			deletions := map[string]func(group string){
				"by-group":   func(group string) { dial(t, n).want(0, deleteGroups(group)) },
				"by-offset":  func(group string) { dial(t, n).want(0, offsetDelete(group, "orders", 0)) },
				"by-command": func(group string) { run(t, n, "tracking delete orders-0 --yes "+group) },
			}
			for group, remove := range deletions {
				c.want(0, commit("gone", "orders", 5))
				c.want(0, commit(group, "orders", 5))
				remove(group)
				remove("gone")
				c.want(0, commit(group, "orders", 5))
				n.Kill()
				n.Restart()
				c = dial(t, n)
				c.await(0, offsetFetch(group, "orders", 0))
				c.wantPosition(group, "orders", 5)
				c.wantPosition("gone", "orders", -1)
			}
		})
	}
}

func TestDeleteOffsets_onAStandby(t *testing.T) {
	primary, a := start(t)
	standby := emptySite(t)
	a.create("orders", 1)
	a.store("orders", "a", "b")
	a.want(0, commit("app", "orders", 1))
	follow(standby, rig.Site{T: t, Node: primary})
	standby.Await("orders-0", mirror.CaughtUp, 2)
	b := dial(t, standby.Node)
	rig.Eventually(t, "the offset is copied", func() bool { return b.allPositions("app") == "orders/0=1" })

	standby.Run("super create own --partitions 1")
	b.want(0, commit("app", "own", 0))
	b.want(0, commit("local", "orders", 2))
	b.want(29, offsetDelete("app", "orders", 0))
	same(t, "codes", b.deletionCodes(deleteGroups("app", "local")), "app!29 local!0")
	same(t, "K4: offsets", b.allPositions("app"), "orders/0=1 own/0=0")
	tool := dial(t, standby.Node)
	tool.want(41, createPartitions("orders", 2))
	tool.wantClosed()

	a.want(0, createPartitions("orders", 2)) // the standby is no client that would miss a partition
	standby.Run("mirror switch dr")
	dial(t, primary).want(29, deleteGroups("app"))
	b.want(0, deleteGroups("app"))
}

func TestAdmin_onACluster(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, 3, harness.WithKafka, asGuest, "--kafka-commits=paced")
	run(t, cluster.Nodes[0], "user tags guest administrator kafka-alter")
	t.Run("several calls grow a topic at once", func(t *testing.T) { growsAtOnce(t, cluster) })
	t.Run("any node deletes offsets", func(t *testing.T) { deletesThroughAnyNode(t, cluster) })
	t.Run("a dead leader", func(t *testing.T) { changesNothingBesideADeadLeader(t, cluster) })
	t.Run("each node lists its replicas", func(t *testing.T) { listsOwnReplicas(t, cluster) })
}

func deletesThroughAnyNode(t *testing.T, cluster *harness.Cluster) {
	dial(t, cluster.Nodes[0]).create("spread", 3)
	for i, n := range cluster.Nodes {
		group := fmt.Sprint("through-", n.Name)
		next := cluster.Nodes[(i+1)%3]
		dial(t, next).commitEach(group, "spread", 1, 2, 3)
		if i == 0 {
			stop := readAsStreamClient(t, next, "spread-2", map[string]string{"name": group, "single-active-consumer": "true"})
			dial(t, n).want(68, deleteGroups(group))
			stop()
		}
		dial(t, n).want(0, deleteGroups(group))
		same(t, "K4: offsets", dial(t, next).allPositions(group), "")
		rig.Eventually(t, "the audit log has each partition", func() bool { return strings.Count(changesBy(t, n, "guest"), "“"+group+"” at") == 3 })
	}
}

func changesNothingBesideADeadLeader(t *testing.T, cluster *harness.Cluster) {
	n := cluster.MetaLeader()
	doomed := cluster.Others(n)[0]
	run(t, n, "super create fragile --partitions 3 --replicas 1")
	c := dial(t, n)
	c.commitEach("app", "fragile", 1, 2, 3)
	same(t, "a partition is on the doomed node", len(dial(t, doomed).sizes(kmsg.DescribeLogDirsRequestTopic{Topic: "fragile", Partitions: []int32{0, 1, 2}})), 1)
	doomed.Kill()
	growth := createPartitions("fragile", 4)
	growth.TimeoutMillis = 0 // the node's own timeout
	checks := []func(*conn){
		func(c *conn) { c.want(14, deleteGroups("app")) },
		func(c *conn) { c.want(14, deleteGroups("missing")) },
		func(c *conn) { c.want(14, offsetDelete("app", "fragile", 0, 1, 2)) },
		func(c *conn) { c.want(7, growth) },
	}
	together(t, len(checks), func(t *testing.T, i int) { checks[i](dial(t, n)) })
	doomed.Restart()
	rig.Eventually(t, "all offsets are still there", func() bool { return c.allPositions("app") == "fragile/0=1 fragile/1=2 fragile/2=3" })
	same(t, "partitions", c.partitionCount("fragile"), 3)
	c.await(0, deleteGroups("app"))
}
