//go:build cases

package kafka

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/integration/tables"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp091"
	wirekafka "github.com/millrace/millrace/wire/kafka"
)

// writeUpdates produces random updates of few keys, in batches of every codec and size.
func (c *conn) writeUpdates(topic string, random *rand.Rand, batches int) (written tables.Written) {
	c.t.Helper()
	for range batches {
		records := make([]*kgo.Record, 1+random.IntN(1<<random.IntN(6)))
		for i := range records {
			records[i] = keyed(fmt.Sprint("key", random.IntN(150)), strings.Repeat(fmt.Sprint(len(written), "."), 20))
			if random.IntN(5) == 0 {
				records[i].Value = nil
			}
			written = append(written, tables.Message{Offset: uint64(len(written)), Key: records[i].Key, Value: records[i].Value})
		}
		codec := []string{"none", "gzip", "snappy", "lz4", "zstd"}[random.IntN(5)]
		c.await(0, produce(topic, numbered(encodedBatch(c.t, codec, records...), len(written)-len(records))))
	}
	return written
}

func (c *conn) messages(topic string, from int64) (got []tables.Message) {
	c.each(topic, from, func(r *kgo.Record) {
		if r.Offset >= from { // a batch comes whole
			got = append(got, tables.Message{Offset: uint64(r.Offset), Key: r.Key, Value: r.Value})
		}
	})
	return got
}

func offsetsOfMessages(messages []tables.Message) (offsets []uint64) {
	for _, m := range messages {
		offsets = append(offsets, m.Offset)
	}
	return offsets
}

// Every port serves the survivors of a cleaned topic at their offsets, from its own replica or from another node's. No
// reader takes the removed offsets for a loss, and each finds the end.
func TestCleaned_readers(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, 2, harness.WithKafka, "--amqp-addr=localhost:0", asGuest, "--retention-interval=100ms")
	harness.Must(t, rig.Dial(t, cluster.Nodes[0]).Create(bounded(t), "table", oneReplica))
	leader := cluster.Leader("table")
	c := dial(t, leader)
	run(t, leader, "user tags guest administrator kafka-alter")
	written := c.writeUpdates("table", rand.New(rand.NewPCG(1, 0)), 120)
	end := len(written)
	c.want(0, editConfigs("table", compact, "segment.ms=1000", "delete.retention.ms=0", "min.cleanable.dirty.ratio=0"))
	rig.Eventually(t, "only the last values are left", func() bool { return int(describe(t, leader, "table").Messages) <= len(tables.Of(written))+1 })

	survivors := offsetsOfMessages(c.messages("table", 0))
	same(t, "the count of messages", int(describe(t, leader, "table").Messages), len(survivors))
	same(t, "the start", c.offset("table", earliest), 0)
	for _, n := range []*harness.Node{leader, withoutReplica(t, cluster, "table")} {
		for _, from := range []int{0, 1, end / 2, int(survivors[len(survivors)/2]), end - 1} {
			first, _ := slices.BinarySearch(survivors, uint64(from))
			got := dial(t, n).messages("table", int64(from))
			harness.Must(t, written.Check(got, uint64(from), uint64(end)))
			want := fmt.Sprint(survivors[first:])
			same(t, "T3: a Kafka reader", fmt.Sprint(offsetsOfMessages(got)), want)
			same(t, "T3: a stream reader", fmt.Sprint(readUntilCommittedChunk(t, n, written, wire.FromOffset(uint64(from)))), want)
		}
		same(t, "the last chunk", fmt.Sprint(readUntilCommittedChunk(t, n, written, wire.OffsetSpec{Type: wire.OffsetLast})), fmt.Sprint([]int{end - 1}))
		readSurvivorsOverAMQP(t, n, written, survivors)
		if log := n.Log(); strings.Contains(log, "skips messages") {
			t.Errorf("a removed offset counts as a loss:\n%s", log)
		}
	}
	same(t, "a search by time", c.offset("table", 0), int64(survivors[0]))
	c.want(0, editConfigs("table", "message.timestamp.type=LogAppendTime"))
	same(t, "a search by the time of storing", c.offset("table", 0), int64(survivors[0]))

	// A consumer passes from thinned chunks to those that are as they were written.
	c.want(0, editConfigs("table", "cleanup.policy=delete"))
	for i := range 3 {
		r := keyed("new", strings.Repeat("v", 100))
		c.await(0, produce("table", numbered(encodedBatch(t, "none", r), end+i)))
		written = append(written, tables.Message{Offset: uint64(end + i), Key: r.Key, Value: r.Value})
		survivors = append(survivors, uint64(end+i))
	}
	same(t, "T3: a stream reader", fmt.Sprint(readUntilCommittedChunk(t, leader, written, wire.OffsetSpec{Type: wire.OffsetFirst})), fmt.Sprint(survivors))
}

// readUntilCommittedChunk reads as RabbitMQ's applications do: up to the chunk whose id the first delivery names.
func readUntilCommittedChunk(t *testing.T, n *harness.Node, written tables.Written, from wire.OffsetSpec) (offsets []uint64) {
	t.Helper()
	conn := streamClient(t, n)
	defer conn.Abort()
	stats, err := conn.Stats(bounded(t), "table")
	harness.Must(t, err)
	done := make(chan error, 1)
	finished := false
	_, err = conn.Subscribe(bounded(t), client.ConsumerConfig{Stream: "table", Offset: from, Deliver: func(d *client.Delivery) {
		if finished {
			return
		}
		var failure error
		for r, err := range d.Records() {
			key := wirekafka.KeyOf(r.Message)
			if want := written[r.Offset]; err != nil || string(key.Key) != string(want.Key) || !strings.Contains(string(r.Message), string(want.Value)) {
				failure = fmt.Errorf("T2: %q for %s: %v", r.Message, want, err)
			}
			offsets = append(offsets, uint64(r.Offset))
		}
		if int64(d.Committed) != stats[wire.StatCommittedChunkID] {
			failure = fmt.Errorf("a delivery names the chunk %d, and the statistics say %v", d.Committed, stats)
		}
		if finished = failure != nil || d.Header.BaseOffset == d.Committed; finished {
			done <- failure
		}
	}})
	harness.Must(t, err)
	select {
	case err = <-done:
		harness.Must(t, err)
	case <-time.After(hangs):
		t.Fatalf("T3: a reader from %v has not found the end", from)
	}
	return offsets
}

func readSurvivorsOverAMQP(t *testing.T, n *harness.Node, written tables.Written, survivors []uint64) {
	t.Helper()
	start := amqp091.Table(nil).With("x-stream-offset", amqp091.Number(amqp091.Int64, 0))
	in := openAMQP(t, n, &amqp091.BasicQos{PrefetchCount: 1000}, &amqp091.BasicConsume{Queue: "table", Tag: "reader", Arguments: start})
	awaitAMQP[*amqp091.BasicConsumeOK](t, in)
	for _, offset := range survivors {
		want := written[offset]
		if got := readAMQPDelivery(t, in, "table"); !strings.HasPrefix(got, fmt.Sprintf("%q", want.Key)) || !strings.HasSuffix(got, fmt.Sprintf(" %q", want.Value)) {
			t.Fatalf("T3: an AMQP consumer gets %s, want %s", got, want)
		}
	}
}

// After the maximum lag, no file of any node has a replaced value. The topic is idle meanwhile, and one follower is away
// when the value is deleted. The long form has the shortest lag that the manual promises, and default settings.
func TestCleaned_erasure(t *testing.T) {
	t.Run("short", func(t *testing.T) { erases(t, 12*time.Second, "--retention-interval=200ms") })
	t.Run("defaults", func(t *testing.T) {
		harness.LongCase(t)
		erases(t, time.Minute)
	})
}

func erases(t *testing.T, lag time.Duration, args ...string) {
	t.Parallel()
	cluster := harness.StartCluster(t, 3, append(args, harness.WithKafka, asGuest)...)
	dial(t, cluster.Nodes[0]).create("customers", 1, compact, fmt.Sprint("max.compaction.lag.ms=", lag.Milliseconds()), "min.cleanable.dirty.ratio=1")
	leader := cluster.Leader("customers-0")
	c := dial(t, leader)
	secret := strings.Repeat("born 1970-01-01;", 20)
	holders := func() (files []string) {
		for _, n := range cluster.Nodes {
			found, err := tables.Search(n.DataDir, []byte(secret))
			harness.Must(t, err)
			files = append(files, found...)
		}
		return files
	}
	c.await(0, produce("customers", numbered(encodedBatch(t, "zstd", keyed("ada", secret), keyed("bob", strings.Repeat("stays", 50))), 0)))
	rig.Eventually(t, "each node has the value in a segment and in its write-ahead log", func() bool { return len(holders()) >= 6 })

	away := cluster.Others(leader)[0]
	away.Kill()
	c.await(0, produce("customers", numbered(encodedBatch(t, "none", &kgo.Record{Key: []byte("ada")}, keyed("eve", "new")), 2)))
	deadline := time.Now().Add(lag)
	rig.Within(t, "the leader has cleaned", lag, func() bool { return describe(t, leader, "customers-0").Messages == 3 })
	away.Restart()
	time.Sleep(time.Until(deadline))
	if files := holders(); len(files) > 0 {
		t.Errorf("T5: %v still have the value", files)
	}
	for _, n := range cluster.Nodes {
		same(t, "T1: what is left", fmt.Sprint(offsetsOfMessages(dial(t, n).messages("customers", 0))), "[1 2 3]")
	}
}
