//go:build cases

package kafka

import (
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/integration/tables"
	"github.com/millrace/millrace/wire/amqp"
)

const appendTime = "message.timestamp.type=LogAppendTime"

// timedBatch has a record of 1 KiB for each time.
func timedBatch(t *testing.T, codec string, times ...int64) kmsg.RecordBatch {
	var records []*kgo.Record
	for _, millis := range times {
		records = append(records, &kgo.Record{Value: make([]byte, 1<<10), Timestamp: time.UnixMilli(millis)})
	}
	return encodedBatch(t, codec, records...)
}

// shownTimes returns the records of partition 0 from its earliest offset on.
func (c *conn) shownTimes(topic string) (records []*kgo.Record) {
	first := c.offset(topic, earliest)
	c.each(topic, first, func(r *kgo.Record) {
		if r.Offset >= first {
			records = append(records, r)
		}
	})
	return records
}

// wantSearches compares the searches for each record's timestamp, and for the next millisecond, with what Fetch shows.
func (c *conn) wantSearches(topic string) {
	c.t.Helper()
	records := c.shownTimes(topic)
	times := []int64{0, math.MaxInt64}
	for _, r := range records {
		times = append(times, r.Timestamp.UnixMilli(), r.Timestamp.UnixMilli()+1)
	}
	slices.Sort(times)
	for _, at := range slices.Compact(times) {
		want := "-1 at -1"
		if i := slices.IndexFunc(records, func(r *kgo.Record) bool { return r.Timestamp.UnixMilli() >= at }); i >= 0 {
			want = fmt.Sprint(records[i].Offset, " at ", records[i].Timestamp.UnixMilli())
		}
		got := c.search(topic, at)
		same(c.t, fmt.Sprint("K21: the search of ", topic, " for ", at), fmt.Sprint(got.Offset, " at ", got.Timestamp), want)
	}
	c.wantHighest(topic)
}

// wantHighest compares the search for the highest timestamp with what Fetch shows.
func (c *conn) wantHighest(topic string) {
	c.t.Helper()
	const highestTime = -3
	want := slices.MaxFunc(c.shownTimes(topic), func(a, b *kgo.Record) int { return a.Timestamp.Compare(b.Timestamp) })
	q := listOffsets(topic, highestTime)
	q.Version = 7
	got := c.want(0, q).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
	same(c.t, "K21: the highest time of "+topic, fmt.Sprint(got.Offset, " at ", got.Timestamp), fmt.Sprint(want.Offset, " at ", want.Timestamp.UnixMilli()))
}

// A record that the cleaner has removed no longer counts, although its batch stays.
func TestSearch_forTheHighestTimeInACompactTopic(t *testing.T) {
	n, c := start(t, rig.RetainOften...)
	producer := franz(t, n.Kafka, kgo.ProducerBatchCompression(kgo.ZstdCompression()), kgo.ProducerLinger(time.Minute), kgo.ManualFlushing())
	write := func(topic string, timesByKey ...int64) {
		for pair := range slices.Chunk(timesByKey, 2) {
			r := keyed(fmt.Sprint(pair[0]), strings.Repeat("v", 200))
			r.Topic = topic
			r.Timestamp = time.UnixMilli(pair[1])
			producer.Produce(bounded(t), r, nil)
		}
		harness.Must(t, producer.Flush(bounded(t)))
	}
	for topic, compression := range map[string]string{"packed": packing, "plain": "compression.type=uncompressed"} {
		c.create(topic, 1, append([]string{compression}, tables.Eager...)...)
		write(topic, 1, 5000, 2, 9000, 3, 7000)
		c.wantHighest(topic)
		write(topic, 2, 1000)
		rig.Eventually(t, "the replaced record is gone", func() bool {
			write(topic, 4, 2000) // only an ended segment is cleaned
			return c.shownTimes(topic)[1].Offset != 1
		})
		c.wantHighest(topic)
	}
}

// The topics have a backfill, records from a clock that is ahead, and a stream client's messages with and without a time.
func TestSearch_usesTheTimesThatFetchShows(t *testing.T) {
	t.Parallel()
	bucket := t.TempDir()
	cluster := harness.StartCluster(t, 3, harness.WithKafka, asGuest, "--retention-interval=100ms", "--bucket-url=file://"+bucket,
		"--bucket-streams=^tiered", "--bucket-interval=500ms", "--bucket-uploads-per-second=50", "--bucket-local-max-bytes=65536")
	n := cluster.Nodes[0]
	run(t, n, "user tags guest administrator kafka-alter")
	c := dial(t, n)
	topics := map[string]string{"packed": packing, "plain": "compression.type=uncompressed", "tiered": "compression.type=uncompressed"}
	now := time.Now().UnixMilli()
	for topic, compression := range topics {
		c.create(topic, 1, compression, "segment.bytes=65536")
		for i := range int64(40) {
			at := now + (i-20)*time.Hour.Milliseconds()
			c.await(0, produce(topic, timedBatch(t, codecNames[i%5], slices.Repeat([]int64{at, at + 7, at - 5e6, at + 3}, 4)...)))
			if i == 10 {
				created, err := amqp.AppendMessage(nil, &amqp.Message{CreationTime: amqp.Timestamp(at + 1000), Text: new("x")})
				harness.Must(t, err)
				n.Publish(t, topic+"-0", created, []byte("without a time"))
			}
		}
	}
	leader := cluster.Leader("tiered-0")
	rig.Eventually(t, "only the bucket has the older half", func() bool { return describe(t, leader, "tiered-0").History.Messages > 320 })
	awaitUploads(t, "file://"+bucket)
	old := lastReleaseSite(t) // it knows nothing of the bucket's notes on timestamps
	old.RunRelease(harness.LastRelease, "restore --only tiered-0", "file://"+bucket)
	same(t, "V1: the records that the last release restores", describe(t, old.Node, "tiered-0").Messages, 642)

	for i, topic := range []string{"packed", "plain", "tiered"} {
		dial(t, cluster.Others(cluster.Leader(topic + "-0"))[i%2]).wantSearches(topic)
		c.deleteBefore(topic, 34) // after the highest time of its batch
		c.wantSearches(topic)
	}
	rig.Eventually(t, "each node has a time index", func() bool {
		return !slices.ContainsFunc(cluster.Nodes, func(n *harness.Node) bool {
			files, _ := filepath.Glob(filepath.Join(filepath.Dir(n.Segments()[0]), "..", "*", "*.tim"))
			return len(files) == 0
		})
	})
}

func TestAppendTime_inProduceFetchAndSearch(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, 3, harness.WithKafka, asGuest)
	run(t, cluster.Nodes[0], "user tags guest administrator kafka-alter")
	for topic, compression := range map[string]string{"packed": packing, "plain": "compression.type=uncompressed"} {
		dial(t, cluster.Nodes[0]).create(topic, 1, compression, appendTime)
		var told []int64
		for i, n := range cluster.Nodes { // one leads, and two forward
			c := dial(t, n)
			c.await(0, listOffsets(topic, latest))
			b := numbered(timedBatch(t, "zstd", slices.Repeat([]int64{1000, math.MaxInt32}, 8)...), 16*i)
			began := time.Now().UnixMilli()
			at := produced(c.want(0, produce(topic, b)))[0].LogAppendTime
			if now := time.Now().UnixMilli(); at < began-1000 || at > now+1000 {
				t.Errorf("a batch from %d to %d is told the time %d", began, now, at)
			}
			same(t, "the time of a resent batch", produced(c.want(0, produce(topic, b)))[0].LogAppendTime, at)
			told = append(told, slices.Repeat([]int64{at}, 16)...)
		}
		c := dial(t, cluster.Leader(topic+"-0"))
		for i, r := range c.shownTimes(topic) {
			same(t, "a record's time", r.Timestamp.UnixMilli(), told[i])
			same(t, "its type", r.Attrs.TimestampType(), 1)
		}
		c.wantSearches(topic)

		c.want(0, editConfigs(topic, "message.timestamp.type"))
		r := c.shownTimes(topic)[0]
		same(t, "the producer's time returns", fmt.Sprint(r.Timestamp.UnixMilli(), r.Attrs.TimestampType()), "1000 0")
		same(t, "the time in an answer", produced(c.want(0, produce(topic, batch("a"))))[0].LogAppendTime, -1)
		c.wantSearches(topic)
	}
}

// In each stage of an upgrade, every node answers a search, takes records for every leader, and announces the same versions.
func TestSearch_duringAnUpgrade(t *testing.T) {
	t.Parallel()
	cluster := harness.Release010.StartCluster(t, 3, harness.WithKafka, asGuest)
	c := dial(t, cluster.Nodes[0])
	c.create("orders", 1)
	oldVersions := c.announced()
	began := time.Now().Add(-time.Second).UnixMilli()
	c.await(0, produce("orders", timedBatch(t, "none", 3000, 1000, 5000)))
	for i, upgraded := range cluster.Nodes[:2] {
		upgraded.Stop()
		harness.Must(t, upgraded.TryUpgrade())
		for _, n := range cluster.Nodes {
			c := dialOnceOpen(t, n, "orders")
			c.await(0, produce("orders", timedBatch(t, "none", 2000)))
			c.await(0, listOffsets("orders", began))
			same(t, fmt.Sprint("the search through ", n.Name, " in stage ", i), c.offset("orders", began), 0)
		}
		c := dial(t, upgraded)
		c.want(40, createTopic("stamped", 1, appendTime))
		same(t, "the versions beside a node of 0.10", fmt.Sprint(c.announced()), fmt.Sprint(oldVersions))
		c.want(0, &kmsg.DescribeClusterRequest{}) // a client may know of it from a node that is ahead
	}
	last := cluster.Nodes[2]
	last.Stop()
	harness.Must(t, last.TryUpgrade())
	c = dialOnceOpen(t, last, "orders")
	c.await(0, createTopic("stamped", 1, appendTime))
	c.await(0, listOffsets("orders", began))
	same(t, "the search after the upgrade", c.offset("orders", 4000), 2)
	c.wantSearches("orders")
	same(t, "the newest Metadata after the upgrade", c.announced()[kmsg.Metadata].MaxVersion, 12)
}
