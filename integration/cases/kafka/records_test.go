//go:build cases

package kafka

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
	"github.com/millrace/millrace/segstore/segfile"
)

// deleteBefore returns the low watermark of partition 0.
func (c *conn) deleteBefore(topic string, offset int64) int64 {
	c.t.Helper()
	return c.want(0, deleteRecords(topic, offset)).(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0].LowWatermark
}

// firstOnDisk returns where the oldest unit of a stream begins, which may be in the bucket.
func firstOnDisk(t *testing.T, n *harness.Node, stream string) int64 {
	t.Helper()
	return int64(rig.GetJSON[admin.Retention](t, n, streamPath(stream)+"/retention").FirstOffset)
}

// wantStart checks each call that shows where partition 0 begins. The partition has a record there.
func (c *conn) wantStart(topic string, want int64) {
	c.t.Helper()
	same(c.t, "the earliest offset", c.offset(topic, earliest), want)
	same(c.t, "the offset for the time 0", c.offset(topic, 0), want)
	p := fetched(c.want(0, fetch(topic, want)))[0]
	records := recordsOf(c.t, p) // as on Kafka, a packed batch comes whole
	same(c.t, "the first batch has the start", records[0].Offset <= want && want <= records[len(records)-1].Offset, true)
	same(c.t, "the log start offset", p.LogStartOffset, want)
	if want > 0 {
		c.want(1, fetch(topic, want-1))
		c.want(1, fetch(topic, 0))
	}
}

func TestDeleteRecords_setsAnExactStart(t *testing.T) {
	n, c := start(t)
	c.create("orders", 48)
	c.want(0, commit("new", "orders", earliest))
	c.store("orders", "a", "b", "c", "d")
	c.store("orders", "e")
	reader := dial(t, n)
	one := fetch("orders", 0)
	one.MaxBytes = 1
	reader.want(0, one)

	same(t, "the low watermark", c.deleteBefore("orders", 2), 2)
	reader.want(1, fetch("orders", 1)) // its reader was open at that offset
	c.wantStart("orders", 2)
	c.wantPosition("new", "orders", 2)
	same(t, "a lower offset", c.deleteBefore("orders", 1), 2)
	c.want(1, deleteRecords("orders", 6))
	c.want(1, deleteRecords("orders", earliest))
	same(t, "another port's messages", len(rig.Messages(t, rig.Dial(t, n), "orders-0", 0, 5)), 3)

	offsets := make([]int64, 49)
	offsets[0] = 3
	offsets[1] = 1
	offsets[2] = latest
	var got []string
	for _, p := range c.ask(deleteRecords("orders", offsets...)).(*kmsg.DeleteRecordsResponse).Topics[0].Partitions {
		if p.Partition < 4 || p.Partition == 48 {
			got = append(got, fmt.Sprint(p.LowWatermark, "!", p.ErrorCode))
		}
	}
	same(t, "the answers", fmt.Sprint(got), "[3!0 -1!1 0!0 0!0 -1!3]")

	run(t, n, "super delete orders --yes")
	run(t, n, "super undelete orders")
	n.Kill()
	n.Restart()
	c = dialOnceOpen(t, n, "orders")
	c.wantStart("orders", 3)

	same(t, "the low watermark at the end", c.deleteBefore("orders", latest), 5)
	same(t, "the earliest offset", c.offset("orders", earliest), 5)
	c.store("orders", "f")
	c.wantStart("orders", 5)
	deletions := 0
	for _, e := range rig.GetJSON[admin.EventList](t, n, admin.EventsPath).Events {
		if e.Action == "deleted records of topic" {
			deletions++
			same(t, "the audit entry", e.Details, "before partition:offset 0:5")
		}
	}
	same(t, "audit entries", deletions, 1)
}

// A group that is sent to a hidden record is out of range, and most then skip to the end.
func TestDeleteRecords_aRewindEndsAtTheStart(t *testing.T) {
	n, c := start(t, "--retention-interval=100ms")
	c.create("orders", 1, "segment.bytes=65536")
	for range 30 {
		c.store("orders", filler(10, 1000)...)
	}
	hidden := time.UnixMilli(c.search("orders", 0).Timestamp).UTC().Format(time.RFC3339Nano)
	for _, start := range []int64{5, 105} { // before and after the first trim
		c.deleteBefore("orders", start)
		rig.Eventually(t, "the units are gone", func() bool { return firstOnDisk(t, n, "orders-0") > start-100 })
		for _, to := range []string{"first", "@" + hidden} {
			c.want(0, commit("billing", "orders", 300))
			run(t, n, "tracking set orders billing --yes "+to)
			c.wantPosition("billing", "orders", start)
		}
	}
}

func TestDeleteRecords_countsAsExpired(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1)
	c.store("orders", filler(100, 1)...)
	c.want(0, commit("slow", "orders", 10))
	c.want(0, commit("fast", "orders", 60))
	c.deleteBefore("orders", 60)
	for group, want := range map[string]string{"slow": "40 50 50", "fast": "40 0 0"} {
		e := rig.GetJSON[admin.TrackingEntry](t, n, streamPath("orders-0")+"/tracking/"+group)
		same(t, "the lag and the expired messages of "+group, fmt.Sprint(*e.Lag, e.Expired, e.ExpiredTotal), want)
	}
	n.Run(t, "check", "lag").Want(1, "50 messages expired before slow")
	// A program that deletes what it has processed looks the same until its next commit, so no alert may fire.
	rig.Eventually(t, "the metrics have the lag, but no loss", func() bool {
		metrics := n.Request("GET", "/metrics/streams", nil).Body
		return regexp.MustCompile(`lag_messages\S*"slow"\S* 40\n`).MatchString(metrics) && regexp.MustCompile(`expired_messages_total\S*"slow"\S* 0\n`).MatchString(metrics)
	})
}

// A standby is always a little behind, so the newest unit must stay.
func TestDeleteRecords_ofAllLeavesAStandbyRunning(t *testing.T) {
	primary, c := start(t, "--retention-interval=100ms")
	standby := rig.Site{T: t, Node: harness.Start(t, harness.WithKafka)}
	rig.Site{T: t, Node: primary}.Run("user add mover --tags administrator")
	c.create("orders", 1)
	c.store("orders", "a")
	standby.Run("mirror create dr --all --from-http", strings.Replace(primary.HTTP, "//", "//mover@", 1))
	standby.Await("orders-0", mirror.CaughtUp, 1)
	standby.Node.Stop()
	c.store("orders", "b", "c")
	c.deleteBefore("orders", latest)
	c.store("orders", "d")
	standby.Node.Restart()
	standby.Await("orders-0", mirror.CaughtUp, 4)
}

// A recovery without a gap gives the offsets out again, and the new records must not be hidden.
func TestDeleteRecords_hidesNothingYounger(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1)
	c.store("orders", "a", "b", "c", "d")
	c.deleteBefore("orders", 3)
	n.Stop()
	folders, err := filepath.Glob(filepath.Join(n.DataDir, "streams", segfile.Hash("orders-0")+"-*"))
	harness.Must(t, err)
	harness.Must(t, os.RemoveAll(folders[0]))
	n.Restart()
	rig.AwaitProblem(t, n, "folder_missing").Run("stream recover orders-0 --yes --no-gap", "all messages are lost")
	c = dialOnceOpen(t, n, "orders")
	c.store("orders", "v", "w", "x", "y", "z")
	c.wantStart("orders", 0)
	c.want(0, commit("app", "orders", 1))
	rig.WantCommand(t, n, "tracking list orders-0 -o json", 0, `"lag_messages": 4,`)
	same(t, "the low watermark", c.deleteBefore("orders", 1), 1)
	c.wantStart("orders", 1)
}

func TestDeleteRecords_acrossAnOffsetGap(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1)
	c.store("orders", "a", "b", "c")
	folder := t.TempDir()
	run(t, n, "backup "+folder)
	run(t, n, "restore "+folder+" --only orders-0 --as copy")
	c.deleteBefore("copy", 1)
	c.wantStart("copy", 1)
	c.deleteBefore("copy", 1000) // inside the gap, which no record follows yet
	c.want(1, fetch("copy", 2))
	after := c.store("copy", "d", "e")
	c.wantLog("copy", c.offset("copy", earliest), fmt.Sprintf("%d:d %d:e", after, after+1))
	c.deleteBefore("copy", after)
	c.wantLog("copy", c.offset("copy", earliest), fmt.Sprintf("%d:d %d:e", after, after+1))
	c.deleteBefore("copy", after+1)
	c.wantStart("copy", after+1)
}

// The units below the start leave the disks and the bucket, and the start outlasts its leader.
func TestDeleteRecords_freesWholeUnits(t *testing.T) {
	t.Parallel()
	const batches, perBatch = 60, 10
	cluster := harness.StartCluster(t, 3, harness.WithKafka, asGuest, "--retention-interval=100ms", "--leaders-balance=off",
		"--bucket-url=file://"+t.TempDir(), "--bucket-streams=^tiered", "--bucket-interval=500ms", "--bucket-uploads-per-second=50", "--bucket-local-max-bytes=131072")
	first := cluster.Nodes[0]
	run(t, first, "user tags guest administrator kafka-alter")
	c := dial(t, first)
	topics := []string{"local", "tiered"}
	for _, topic := range topics {
		c.create(topic, 1, "segment.bytes=65536")
		for range batches {
			c.store(topic, filler(perBatch, 1000)...)
		}
	}
	rig.Eventually(t, "only the bucket has the older half", func() bool {
		return describe(t, cluster.Leader("tiered-0"), "tiered-0").History.Messages > batches*perBatch/2
	})
	for _, start := range []int64{203, 577} { // in the bucket, and on the disks
		for _, topic := range topics {
			leader := cluster.Leader(topic + "-0")
			same(t, "the low watermark", dial(t, cluster.Others(leader)[0]).deleteBefore(topic, start), start)
			for _, n := range cluster.Nodes {
				dial(t, n).wantStart(topic, start)
				same(t, "R6: the stream port's first offset", rig.Messages(t, rig.Dial(t, n), topic+"-0", 0, uint64(start)+1)[0].Offset, uint64(start))
			}
		}
	}
	for _, topic := range topics {
		rig.Eventually(t, "the older units of "+topic+" are gone", func() bool { return firstOnDisk(t, cluster.Leader(topic+"-0"), topic+"-0") > 500 })
	}
	leader := cluster.Leader("local-0")
	dial(t, leader).deleteBefore("local", 595)
	leader.Kill()
	for _, n := range cluster.Others(leader) {
		c := dialOnceOpen(t, n, "local")
		c.await(0, fetch("local", 595))
		c.wantStart("local", 595)
		c.await(0, deleteRecords("tiered", 599))
		c.await(0, fetch("tiered", 599))
		c.wantStart("tiered", 599)
	}
}
