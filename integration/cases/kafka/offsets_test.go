//go:build cases

package kafka

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/lag"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/scaletest"
	"github.com/millrace/millrace/tracking"
	"github.com/millrace/millrace/wire"
)

func TestOffsets_commits(t *testing.T) {
	n, c := start(t)
	c.create("orders", 2)
	c.store("orders", "a", "b", "c")
	same(t, "a new group", positions(c.want(0, offsetFetch("app", "orders", 0, 1))), "orders/0=-1 orders/1=-1")
	for _, row := range [][2]int64{{0, 0}, {latest, -1}, {earliest, 0}, {3, 3}, {2, 2}} {
		c.want(0, commit("app", "orders", row[0]))
		c.wantPosition("app", "orders", row[1])
	}
	c.want(1, commit("app", "orders", -3))
	member := commit("app", "orders", 1)
	member.MemberID = stranger
	c.want(25, member)
	for _, group := range []string{"", strings.Repeat("g", 256), tracking.StartName("app")} {
		c.want(24, commit(group, "orders", 1))
		c.want(24, offsetFetch(group, "orders", 0))
	}
	same(t, "K4: all offsets", c.allPositions("app"), "orders/0=2")
	stored, err := rig.Dial(t, n).QueryOffset(bounded(t), "app", "orders-0")
	harness.Must(t, err)
	same(t, "K4: the offset on the stream port", stored, 1)

	harness.Must(t, n.Call("PUT", streamPath("orders-0")+"/tracking/app", admin.SetOffset{Offset: new(uint64(lag.Exempt))}, nil))
	c.wantPosition("app", "orders", -1)

	c.want(0, commit("replay", "orders", earliest))
	run(t, n, "stream trim orders-0 --all --yes")
	c.wantPosition("replay", "orders", 3)

	for offset := range int64(4) {
		c.want(0, commit("new", "orders", offset))
	}
	n.Kill()
	n.Restart()
	dial(t, n).wantPosition("new", "orders", 3)
}

// A consumer that commits each record asynchronously would otherwise lose its session behind its own commits.
func TestOffsets_queuedCommitsShareSyncs(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1)
	c.store("orders", "a", "b", "c")
	type row struct {
		q    kmsg.Request
		code int16
		want string // of an OffsetFetch
	}
	const commits = 2000
	note := fullMetadata[:300]
	var rows []row
	for i := range int64(commits) {
		rows = append(rows, row{q: annotated("app", 10+i, note)})
	}
	removed := commit("app", "orders", 7)
	removed.MemberID = stranger
	rows = append(rows,
		row{q: commit("app", "orders", -3), code: 1},
		row{q: annotated("app", 5, fullMetadata+"m"), code: offsetMetadataTooLarge},
		row{q: removed, code: 25},
		row{q: offsetFetch("app", "orders", 0), want: "orders/0=2009" + note},
		row{q: commit("app", "orders", 2)},
		row{q: offsetFetch("app", "orders", 0), want: "orders/0=2"},
		row{q: commit("app", "orders", 1)},
		row{q: commit("new", "orders", 2)},
		row{q: commit("new", "orders", latest)}, // needs the position before it
		row{q: offsetFetch("app", "orders", 0), want: "orders/0=1"},
		row{q: offsetFetch("new", "orders", 0), want: "orders/0=-1"},
	)
	before := metric(t, n, "shared_log_syncs_total")
	var requests []kmsg.Request
	for _, r := range rows {
		requests = append(requests, r.q)
	}
	c.send(requests...)
	for i, r := range rows {
		a := c.receive(r.q)
		same(t, fmt.Sprint("the code of request ", i), codeOf(a), r.code)
		if r.want != "" {
			same(t, fmt.Sprint("K4: the offset at request ", i), positions(a), r.want)
		}
	}
	if syncs := metric(t, n, "shared_log_syncs_total") - before; syncs > commits/2 {
		t.Errorf("%d commits took %d syncs", commits, syncs)
	}
}

// OffsetFetch gives -1 for "no offset", so a script that copies a group's offsets commits that number.
func TestOffsets_commitOfMinusOne(t *testing.T) {
	n, c := start(t)
	c.create("orders", 3)
	c.want(0, produce("orders", batch("a", "b", "c"), batch("d", "e"), batch("f", "g", "h", "i")))
	commitAll := func(group string, offsets ...int64) {
		q := commit(group, "orders", 0)
		q.Topics[0].Partitions = nil
		for i, offset := range offsets {
			q.Topics[0].Partitions = append(q.Topics[0].Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: int32(i), Offset: offset})
		}
		for _, p := range c.ask(q).(*kmsg.OffsetCommitResponse).Topics[0].Partitions {
			same(t, "the code", p.ErrorCode, 0)
		}
	}
	commitAll("copy", 2, latest, 0)
	same(t, "K3: the offsets of a copy", c.allPositions("copy"), "orders/0=2 orders/2=0")

	commitAll("copy", 3, 2, 4) // the group runs
	commitAll("copy", 2, latest, 0)
	same(t, "K3: the offsets after the saved ones were written back", c.allPositions("copy"), "orders/0=2 orders/2=0")
	site := rig.Site{T: t, Node: n}
	if events := site.Run("events"); !strings.Contains(events, "orders-1") || !strings.Contains(events, "deleted a stored offset") {
		t.Errorf("the audit log lacks the deletion:\n%s", events)
	}

	const exempt = "18446744073709551615"
	site.Run("tracking set orders-1 copy " + exempt + " --yes")
	commitAll("copy", latest, latest, latest)
	same(t, "the offsets after a reset", c.allPositions("copy"), "")
	if stored := site.Run("tracking get orders-1 copy -o csv"); !strings.Contains(stored, exempt) {
		t.Errorf("the partition is no longer exempt:\n%s", stored)
	}
}

// Older releases of sarama send version 1 whatever the broker announces, and hide the error if it disconnects them.
func TestOffsets_commitInVersion1(t *testing.T) {
	_, c := start(t)
	c.create("orders", 1)
	c.store("orders", "a", "b", "c")
	m := c.member("app", "range", "orders")
	m.wantJoin("orders/0")
	for i, timestamp := range []int64{-1, 1} {
		q := m.commit("orders", 0, int64(2+i))
		q.Version = 1
		q.Topics[0].Partitions[0].Timestamp = timestamp
		c.want(0, q)
		c.wantPosition("app", "orders", int64(2+i))
	}
}

// franz-go drops its member id when it learns that it was removed, but keeps its generation.
func TestOffsets_ofARemovedMemberWithoutItsID(t *testing.T) {
	_, c := start(t)
	c.create("orders", 1)
	q := commit("app", "orders", 5)
	q.Generation = 1
	c.want(25, q)
	c.wantPosition("app", "orders", -1)
	q.Generation = 0 // no member has had it, so a tool has left the field unset
	c.want(0, q)
	c.wantPosition("app", "orders", 5)
}

func TestOffsets_theLastCommitOfAPartitionCounts(t *testing.T) {
	_, c := start(t)
	c.create("orders", 1)
	for round := range 10 {
		group := fmt.Sprint("app-", round)
		q := commit(group, "orders", 100)
		for offset := int64(99); offset >= 50; offset-- {
			q.Topics = append(q.Topics, commit(group, "orders", offset).Topics...)
		}
		c.want(0, q)
		c.wantPosition(group, "orders", 50)
	}
}

func TestOffsets_ofStreamConsumers(t *testing.T) {
	n, c := start(t, "--stream-untracked-consumers=^live$")
	c.create("orders", 2)
	c.want(0, produce("orders", sequenced(7, 0, "a", "b")))
	// A node remembers the starts of the Java client's consumers.
	stream, err := client.Dial(bounded(t), client.Config{Addr: n.Stream, Properties: map[string]string{"product": "RabbitMQ Stream", "platform": "Java"}})
	harness.Must(t, err)
	defer stream.Abort()
	subscribe := func(properties map[string]string) *client.Consumer {
		consumer, err := stream.Subscribe(bounded(t), client.ConsumerConfig{
			Stream: "orders-0", Offset: client.Next(), Properties: properties,
			Deliver: func(*client.Delivery) {}, Update: func(bool) wire.OffsetSpec { return client.Next() },
		})
		harness.Must(t, err)
		return consumer
	}
	harness.Must(t, subscribe(map[string]string{"name": "late"}).Close(bounded(t)))
	harness.Must(t, stream.StoreOffset(tracking.StartName("live"), "orders-0", 1))
	member := subscribe(map[string]string{"name": "app", "single-active-consumer": "true"})
	c.store("orders", "c")
	c.wantPosition("late", "orders", 2) // its remembered start
	c.wantPosition("live", "orders", -1)
	harness.Must(t, stream.StoreOffset("late", "orders-0", 0)) // as Java's manual tracking does by itself
	if stored, err := stream.QueryOffset(bounded(t), "late", "orders-0"); stored != 0 || err != nil {
		t.Fatalf("the stored offset is %d: %v", stored, err)
	}
	c.wantPosition("late", "orders", 2)
	c.want(0, commit("late", "orders", 1))
	c.wantPosition("late", "orders", 1)
	c.want(0, commit("slow", "orders", 1))
	harness.Must(t, subscribe(map[string]string{"name": "slow"}).Close(bounded(t))) // Java takes the 0 for no offset
	c.wantPosition("slow", "orders", 1)

	q := commit("app", "orders", 0)
	c.want(25, q)
	q.Topics[0].Partitions[0].Partition = 1
	c.want(0, q)
	harness.Must(t, member.Close(bounded(t)))
	c.await(0, commit("app", "orders", 3))
}

// A past producer does not block growth, and a group at "latest" gets the first records of the new partition.
func TestOffsets_afterGrowth(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1)
	c.want(0, produce("orders", sequenced(7, 0, "a")))
	c.want(0, commit("app", "orders", 1))
	run(t, n, "stream grow orders --partitions 2 --yes")
	same(t, "the code of the new partition", produced(c.ask(produce("orders", batch("b"), batch("c"))))[1].ErrorCode, 0)
	same(t, "K4: offsets", c.allPositions("app"), "orders/0=1 orders/1=0")
}

func TestOffsets_aMillionCommitsPushOutNoMessage(t *testing.T) {
	const connections, groups = 20, 20
	n, c := start(t, slices.Concat(rig.RetainOften, rig.TrackingSettings)...)
	c.create("orders", 1, "segment.bytes=65536", "retention.bytes=131072")
	for range 12 {
		c.store("orders", filler(10, 1000)...)
	}
	rounds := int64(scaletest.Pick(20_000, 1_000_000) / connections / groups)
	together(t, connections, func(t *testing.T, i int) {
		c := dial(t, n)
		requests := make([]kmsg.Request, groups)
		for round := range rounds {
			for g := range requests {
				requests[g] = commit(fmt.Sprintf("group-%d-%0100d", i, g), "orders", (round+1)%120) // long names fill the log sooner
			}
			c.send(requests...)
			for _, q := range requests {
				same(t, "the code", codeOf(c.receive(q)), 0)
			}
		}
	})
	harness.Must(t, n.Call("POST", streamPath("orders-0")+"/retention/run", nil, nil))
	stats := describe(t, n, "orders-0")
	same(t, "the commits alone exceed the retention", int64(stats.TrackingBytes)+int64(stats.Compaction.Dropped) > 131072, true)
	same(t, "V1: the first offset", c.offset("orders", earliest), 0)
	same(t, "V10: the end", c.offset("orders", latest), 120)
	consume(t, n, "orders", 120)
	c.wantPosition(fmt.Sprintf("group-0-%0100d", 0), "orders", rounds%120)

	for range 12 { // far fewer bytes of messages do push some out
		c.store("orders", filler(10, 1000)...)
	}
	rig.Eventually(t, "retention deletes records", func() bool { return c.offset("orders", earliest) > 0 })
}
