//go:build cases

package kafka

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/console"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp091"
)

// Every reader begins at the start, wherever that lies in a plain chunk or a packed batch, and on a node without a replica too.
func TestStart_bindsEveryReader(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, 2, harness.WithKafka, "--amqp-addr=localhost:0", asGuest)
	run(t, cluster.Nodes[0], "user tags guest administrator kafka-alter")
	c := dial(t, cluster.Nodes[0])
	for topic, compression := range map[string]string{"plain": "uncompressed", "packed": "producer"} {
		stream := topic + "-0"
		c.create(topic, 1, "compression.type="+compression)
		run(t, cluster.Nodes[0], "replica count "+stream+" 1 --yes")
		c.storeBatches(topic, sampleBatches(t)...)
		overStream := readOverStreamPort(t, cluster.Nodes[0], client.ConsumerConfig{Stream: stream, Offset: client.First()}, sampleLast)
		overAMQP := readOverAMQPPort(t, cluster.Nodes[0], stream, 0)
		for i, start := range []int{1, sampleSize/2 + 1, sampleLast} {
			if i%2 == 0 {
				c.deleteBefore(topic, int64(start))
			} else {
				run(t, cluster.Nodes[0], fmt.Sprint("stream trim --yes ", stream, " --before ", start))
			}
			for _, n := range cluster.Nodes {
				what := fmt.Sprintf("R6: %s from %d on %s", stream, start, n.Name)
				for _, from := range []wire.OffsetSpec{client.First(), wire.FromOffset(0), wire.FromOffset(uint64(start)), {Type: wire.OffsetTimestamp, Timestamp: 1}} {
					got := readOverStreamPort(t, n, client.ConsumerConfig{Stream: stream, Offset: from}, sampleLast)
					same(t, fmt.Sprint(what, ", at ", from), fmt.Sprint(got), fmt.Sprint(overStream[start:]))
				}
				last := readRecords(t, n, client.ConsumerConfig{Stream: stream, Offset: wire.OffsetSpec{Type: wire.OffsetLast}}, sampleLast)
				same(t, what+", the last chunk", int(last[0].Offset) >= start, true)
				same(t, what+", over AMQP", firstOverAMQP(t, n, stream), overAMQP[start])
				same(t, what+", over Kafka's port", dial(t, n).offset(topic, earliest), int64(start))
				wantCounted(t, n, stream, start)
			}
		}
	}
}

func firstOverAMQP(t *testing.T, n *harness.Node, stream string) string {
	t.Helper()
	first := amqp091.Table(nil).With("x-stream-offset", amqp091.Number(amqp091.Int64, 0))
	in := openAMQP(t, n, &amqp091.BasicQos{PrefetchCount: 1}, &amqp091.BasicConsume{Queue: stream, Tag: "reader", Arguments: first})
	awaitAMQP[*amqp091.BasicConsumeOK](t, in)
	return readAMQPDelivery(t, in, stream)
}

// wantCounted checks the commands, the stats and the console of a stream that has the sample.
func wantCounted(t *testing.T, n *harness.Node, stream string, start int) {
	t.Helper()
	left := sampleSize - start
	s := describe(t, n, stream)
	same(t, "R6: the first offset and the count", fmt.Sprint(s.FirstOffset, s.Messages), fmt.Sprint(start, left))
	stats, err := rig.Dial(t, n).Stats(t.Context(), stream)
	harness.Must(t, err)
	same(t, "R6: the first chunk", stats[wire.StatFirstChunkID], int64(start))
	for _, flags := range []string{"", " --last 9999"} {
		printed := n.Run(t, strings.Fields("consume -o json "+stream+flags)...).Want(0)
		same(t, "R6: the lines of consume"+flags, strings.Count(printed, "\n"), left)
	}
	for _, query := range []string{"offset=0", fmt.Sprint("before=", start+1)} {
		page := rig.GetJSON[console.MessagePage](t, n, "/console/streams/%2F/"+stream+"/messages?"+query)
		same(t, "R6: the console's page at "+query, fmt.Sprint(page.Messages[0].Offset, page.Older), fmt.Sprint(start, 0))
	}
}

// A slice costs a checksum and a copy, and unpacks sub-batches. So only the first chunk gets one.
func TestStart_slicesOnlyTheFirstChunk(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1)
	publisher, err := rig.Dial(t, n).DeclarePublisher(bounded(t), client.PublisherConfig{Stream: "orders-0"})
	harness.Must(t, err)
	for id := range uint64(3) {
		messages := harness.Messages(100, func(int) []byte { return client.WrapData(nil, []byte("x")) })
		harness.Must(t, publisher.SendSubBatch(id+1, chunk.CompressionGzip, messages...))
		harness.Must(t, publisher.Drain(bounded(t)))
	}
	c.deleteBefore("orders", 90)
	chunks := make(chan string, 100)
	_, err = rig.Dial(t, n).Subscribe(bounded(t), client.ConsumerConfig{Stream: "orders-0", Offset: client.First(), Deliver: func(d *client.Delivery) {
		chunks <- fmt.Sprint(d.Header.BaseOffset, "+", d.Header.Records, " in ", d.Header.Entries)
	}})
	harness.Must(t, err)
	for _, want := range []string{"90+10 in 10", "100+100 in 1", "200+100 in 1"} {
		select {
		case got := <-chunks:
			same(t, "a chunk", got, want)
		case <-time.After(hangs):
			t.Fatal("V10: the chunk is missing:", want)
		}
	}
}

// A past state undoes a mistaken trim, and keeps the deletions from before it.
func TestStart_travelsWithExportsAndBuckets(t *testing.T) {
	url := "file://" + t.TempDir()
	a, c := startWithOrders(t, "--bucket-url", url, "--bucket-interval", "200ms", "--bucket-uploads-per-second", "50")
	c.deleteBefore("orders", 1)
	awaitUploads(t, url)
	until := fmt.Sprint("@", time.Now().UnixMilli())
	awaitUploads(t, url)
	c.store("orders", "e", "f")
	a.Run("stream trim orders-0 --before 5 --yes")
	awaitUploads(t, url)
	file := filepath.Join(t.TempDir(), "export")
	a.Run("stream export orders-0", file)
	a.Stop()

	same(t, "R6: the bucket's messages", harness.StartCommand(t, nil, "bucket", "cat", url, "orders-0").Finish().Out, "f\n")
	b := emptySite(t)
	for name, copied := range map[string]struct{ command, want string }{
		"imported": {"stream import " + file, "f"},
		"earlier":  {"stream import --until " + until + " " + file, "b c d"},
		"restored": {"restore " + url + " --only orders-0 --as", "f"},
		"undone":   {"restore " + url + " --until " + until + " --only orders-0 --as", "b c d"},
	} {
		b.Run(copied.command, name)
		same(t, "R6: "+name, strings.Join(strings.Fields(b.Node.Run(t, "consume", name).Out), " "), copied.want)
	}
}

// A worker purges its old input after the time of --until, and the restore drops its results. So that input must return.
func TestRestore_untilUndoesALaterDeletionOfOlderRecords(t *testing.T) {
	a, c := startWithOrders(t)
	a.Run("stream trim orders-0 --before 1 --yes")
	until := time.Now().UnixMilli()
	rig.Eventually(t, "the clock passes that time", func() bool { return time.Now().UnixMilli() > until })
	c.deleteBefore("orders", 3)
	folder := filepath.Join(t.TempDir(), "backup")
	a.Run("backup", folder)
	b := emptySite(t)
	b.Expect(0, "gets messages below offset 3 back", fmt.Sprint("restore --until @", until), folder)
	same(t, "R6: the restored messages", b.Node.Run(t, "consume", "orders-0").Out, "b\nc\nd\n")
}

// A planned switch deletes a topic that the source has deleted, unless no undelete would bring it back.
func TestSwitch_deletesWhatTheSourceHasDeleted(t *testing.T) {
	a, c := startWithOrders(t)
	c.create("gone", 2)
	c.store("gone", "x")
	a.Run("user add mover --tags administrator")
	b := emptySite(t)
	hasty := emptySite(t, "--undelete-window=0s")
	for _, standby := range []rig.Site{b, hasty} {
		standby.Run("mirror create dr", sourceFlag(a))
		standby.Await("gone-0", mirror.CaughtUp, 1)
	}
	a.Run("super delete gone --yes")
	hasty.Expect(terminal.Unsafe, "an undelete here would not work", "mirror switch dr")
	same(t, "the source is demoted", describe(t, a.Node, "orders-0").Mirror, false)

	b.Expect(0, "the switch deletes it here", "mirror switch dr --dry-run")
	same(t, "R5: the streams after a dry run", len(rig.GetJSON[[]admin.Stream](t, b.Node, "/api/v1/streams")), 3)
	b.Expect(0, "the switch deletes it here", "mirror switch dr")
	same(t, "R6: the streams after the switch", len(rig.GetJSON[[]admin.Stream](t, b.Node, "/api/v1/streams")), 1)
	b.Run("super undelete gone")
	dialOnceOpen(t, b.Node, "gone").store("gone", "y")
	same(t, "the undeleted topic", b.Node.Run(t, "consume", "gone-0").Out, "x\ny\n")
}

// A source that returns empty has deleted nothing, and the standby has the only copies.
func TestSwitch_deletesNothingForASourceThatLacksEveryStream(t *testing.T) {
	a, _ := startWithOrders(t)
	a.Run("user add mover --tags administrator")
	b := emptySite(t)
	b.Run("mirror create dr", sourceFlag(a))
	b.Await("orders-0", mirror.CaughtUp, 4)
	a.Run("super delete orders --yes --now")
	b.Expect(terminal.Unsafe, "the source has none of the mirrored streams", "mirror switch dr")
	b.Run("mirror promote dr --force")
	same(t, "V1: the messages", b.Node.Run(t, "consume", "orders-0").Out, "a\nb\nc\nd\n")
}
