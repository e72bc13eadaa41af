//go:build cases

package kafka

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

var codecs = map[string]kgo.CompressionCodec{
	"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
}

// variedRecord combines the forms of each field. Their numbers have no common factor.
func variedRecord(topic string, i int) *kgo.Record {
	text := fmt.Appendf(nil, "%0200d", i)
	keys := [][]byte{nil, {}, []byte("käse"), {0xff, 0}, bytes.Repeat(text, 2)}
	values := [][]byte{nil, {}, text}
	headers := [][]kgo.RecordHeader{
		nil,
		{{Key: "z", Value: text}, {Key: "a", Value: []byte{0xfe}}},
		{{Key: "a", Value: []byte("1")}, {Key: "b"}, {Key: "a", Value: []byte("2")}},
		{{Key: "null"}, {Key: "empty", Value: []byte{}}},
		{{Key: "", Value: text}},
		{{Key: "x-routing-key", Value: text}, {Key: "x-kafka-null"}, {Key: "x-kafka-headers", Value: text}},
		{{Key: "\xff", Value: text}},
	}
	return &kgo.Record{
		Topic: topic, Partition: int32(i % 2), Key: keys[i%len(keys)], Value: values[i%len(values)], Headers: headers[i%len(headers)],
		Timestamp: time.UnixMilli(1_600_000_000_000 + int64(i) - int64(i%11)*1e9),
	}
}

// portrait tells null from empty.
func portrait(r *kgo.Record) string {
	text := fmt.Sprintf("%d %x %t %x %t", r.Timestamp.UnixMilli(), r.Key, r.Key == nil, r.Value, r.Value == nil)
	for _, h := range r.Headers {
		text += fmt.Sprintf(" %q=%x %t", h.Key, h.Value, h.Value == nil)
	}
	return text
}

// codecsUsed is a hook of franz-go.
type codecsUsed struct{ bits atomic.Uint32 }

func (u *codecsUsed) OnProduceBatchWritten(_ kgo.BrokerMetadata, _ string, _ int32, m kgo.ProduceBatchMetrics) {
	u.bits.Or(1 << m.CompressionType)
}

// recordsComeBack has a producer for each codec and node. They write at the same time, so their batches share chunks.
func recordsComeBack(t *testing.T, nodes []*harness.Node) {
	const topic, each = "varied", 210
	dial(t, nodes[0]).create(topic, 2)
	names := slices.Sorted(maps.Keys(codecs))
	sent := make([]*kgo.Record, each*len(names)*len(nodes))
	for i := range sent {
		sent[i] = variedRecord(topic, i)
	}
	var used codecsUsed
	together(t, len(names)*len(nodes), func(t *testing.T, i int) {
		n := nodes[i/len(names)]
		dial(t, n).await(0, metadata(topic))
		c := franz(t, n.Kafka, only(n), kgo.ProducerBatchCompression(codecs[names[i%len(names)]]), kgo.ProducerBatchMaxBytes(4000), kgo.WithHooks(&used))
		harness.Must(t, c.ProduceSync(bounded(t), sent[i*each:][:each]...).FirstErr())
	})
	place := func(r *kgo.Record) string { return fmt.Sprint(r.Partition, "/", r.Offset) }
	told := map[string]string{}
	for i, r := range sent {
		told[place(r)] = portrait(variedRecord(topic, i))
		if i%each >= 2 && r.Offset <= sent[i-2].Offset {
			t.Fatalf("K1: record %d is at %s, and its predecessor at %s", i, place(r), place(sent[i-2]))
		}
	}
	for _, n := range nodes {
		for _, r := range consume(t, n, topic, len(sent)) {
			same(t, "K1: the record at "+place(r), portrait(r), told[place(r)])
		}
	}
	same(t, "the codecs used", used.bits.Load(), 1<<len(codecs)-1)
}

// sequencesAreChecked moves one producer between connections, which are to different nodes in a cluster.
func sequencesAreChecked(t *testing.T, nodes []*harness.Node) {
	for i, n := range nodes {
		topic := fmt.Sprint("sequences", i)
		c := dial(t, n)
		c.create(topic, 1)
		other := dial(t, nodes[(i+1)%len(nodes)])
		other.await(0, listOffsets(topic, latest))
		from := func(sequence int32, values ...string) kmsg.Request {
			return produce(topic, sequenced(7, sequence, values...))
		}
		c.want(59, from(2, "early"))
		c.want(0, from(0, "a", "b"))
		c.want(45, from(3, "early"))
		c.want(0, from(0, "a", "b"))
		c.want(45, from(1, "reused", "reused"))
		other.want(45, from(0, "a", "b", "c", "d"))
		other.want(0, from(2, "c", "d"))
		same(t, "K1: the base offset of a resent batch", produced(other.want(0, from(0, "a", "b")))[0].BaseOffset, 0)
		other.want(45, from(5, "early"))
		c.await(0, from(4, "e")) // the other connection has taken over, which may cost one attempt
		raised := sequenced(7, 0, "f")
		raised.ProducerEpoch = 1
		c.want(0, produce(topic, raised))
		c.wantLog(topic, 0, "0:a 1:b 2:c 3:d 4:e 5:f")
	}
}

// raisedEpochsAreChecked begins epochs above sequence 0. librdkafka does that after timeouts, and then survives only 45.
// If the partition has forgotten it, it survives only 59.
func raisedEpochsAreChecked(t *testing.T, nodes []*harness.Node) {
	const known, forgotten = 7, 8
	from := func(producer int64, epoch int16, sequence int32, value string) kmsg.Request {
		b := sequenced(producer, sequence, value)
		b.ProducerEpoch = epoch
		return produce("epochs", b)
	}
	first := dial(t, nodes[0])
	first.create("epochs", 1)
	first.want(0, from(known, 0, 0, "a"))
	for _, n := range nodes {
		c := dial(t, n)
		c.await(0, listOffsets("epochs", latest))
		for _, epoch := range []int16{1, 2, 1000} {
			c.want(45, from(known, epoch, 3, "early"))
			c.want(59, from(forgotten, epoch, 3, "early"))
		}
	}
	first.want(0, from(known, 3, 0, "b"))
	first.wantLog("epochs", 0, "0:a 1:b")
}

func TestProduce_onOneNode(t *testing.T) {
	n, _ := start(t)
	t.Run("records come back", func(t *testing.T) { recordsComeBack(t, []*harness.Node{n}) })
	t.Run("sequences are checked", func(t *testing.T) { sequencesAreChecked(t, []*harness.Node{n}) })
	t.Run("raised epochs are checked", func(t *testing.T) { raisedEpochsAreChecked(t, []*harness.Node{n}) })
}

// lossy drops the next answer and its connection, once it is armed.
type lossy struct {
	net.Conn
	armed *atomic.Bool
}

func (l lossy) Read(p []byte) (int, error) {
	n, err := l.Conn.Read(p)
	if l.armed.Swap(false) {
		return 0, io.EOF
	}
	return n, err
}

func TestProduce_aResentBatchGetsItsOffset(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1)
	c.store("orders", filler(20, 1)...)
	q := produce("orders", sequenced(7, 0, "a", "b", "c", "d", "e"))
	c.want(0, q)
	same(t, "K1: the base offset", produced(dial(t, n).want(0, q))[0].BaseOffset, 20)
	n.Kill()
	n.Restart()
	c = dial(t, n)
	same(t, "K1: the base offset after a crash", produced(c.want(0, q))[0].BaseOffset, 20)

	var armed atomic.Bool
	producer := franz(t, n.Kafka, kgo.DefaultProduceTopic("orders"), kgo.MetadataMinAge(10*time.Millisecond),
		kgo.Dialer(func(context.Context, string, string) (net.Conn, error) {
			socket, err := net.Dial("tcp", n.Kafka)
			return lossy{Conn: socket, armed: &armed}, err
		}))
	harness.Must(t, producer.ProduceSync(bounded(t), kgo.StringRecord("f")).FirstErr())
	armed.Store(true)
	for i, r := range producer.ProduceSync(bounded(t), kgo.StringRecord("g"), kgo.StringRecord("h"), kgo.StringRecord("i")) {
		harness.Must(t, r.Err)
		same(t, "K1: the offset", r.Record.Offset, int64(26+i))
	}
	c.wantLog("orders", 20, "20:a 21:b 22:c 23:d 24:e 25:f 26:g 27:h 28:i")
}

// franz-go begins at sequence 0 again after a purge, under the same epoch.
func TestProduce_reusedSequencesLoseNoRecord(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1)
	producer := franz(t, n.Kafka, kgo.DefaultProduceTopic("orders"), kgo.MetadataMinAge(10*time.Millisecond))
	for _, value := range "abcdefgh" {
		if value == 'g' {
			producer.PurgeTopicsFromProducing("orders")
		}
		harness.Must(t, producer.ProduceSync(bounded(t), kgo.StringRecord(string(value))).FirstErr())
	}
	c.wantLog("orders", 0, "0:a 1:b 2:c 3:d 4:e 5:f 6:g 7:h")
}

// A client resends its unanswered records under a new epoch, through another node. A node that wakes up would store
// the old requests again.
func TestProduce_fencesAnEarlierEpoch(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, 3, harness.WithKafka, asGuest)
	current := dial(t, cluster.Nodes[0])
	current.create("orders", 1)
	for i, n := range cluster.Nodes {
		producer := int64(i)
		delayed := dial(t, n)
		delayed.await(0, produce("orders", sequenced(producer, 0, "a")))
		resent := sequenced(producer, 0, "b", "c")
		resent.ProducerEpoch = 2
		current = dial(t, cluster.Nodes[(i+1)%3])
		current.await(0, produce("orders", resent))

		delayed.want(47, produce("orders", sequenced(producer, 1, "b")))
		refused := produced(dial(t, n).want(47, produce("orders", sequenced(producer, 1, "b"))))[0]
		says(t, refused.ErrorMessage, "under a later epoch")
	}
	current.wantLog("orders", 0, "0:a 1:b 2:c 3:a 4:b 5:c 6:a 7:b 8:c")
}

// A batch behind a failed one gets a retriable error. After 45 or 59, its client would store a second copy.
func TestProduce_behindAFailedBatch(t *testing.T) {
	_, c := start(t)
	first := produce("orders", sequenced(7, 0, "a"))
	second := produce("orders", sequenced(7, 1, "b"))
	c.want(3, first)
	c.create("orders", 1)
	c.want(6, second)
	c.want(0, first)
	c.want(0, second)
	c.wantLog("orders", 0, "0:a 1:b")
}

func TestProduce_storesNothingOfABadBatch(t *testing.T) {
	_, c := start(t, "--stream-frame-max=1MiB")
	c.create("orders", 2)
	changed := func(change func(*kmsg.RecordBatch)) *kmsg.ProduceRequest {
		b := sequenced(7, 0, "a", "b")
		change(&b)
		return produce("orders", b)
	}
	c.want(87, changed(func(b *kmsg.RecordBatch) { b.Records = b.Records[:len(b.Records)-1] }))
	c.want(87, changed(func(b *kmsg.RecordBatch) { b.NumRecords = math.MaxInt32 }))
	c.want(87, changed(func(b *kmsg.RecordBatch) { b.Attributes = int16(kgo.CodecGzip) }))
	c.want(10, produce("orders", sequenced(7, 0, "a", filler(1, 1<<20)[0])))

	q := produce("orders", batch("a"), batch("b"), batch("c"))
	q.Topics[0].Partitions[0].Records[30] ^= 1
	results := produced(c.want(2, q))
	same(t, "the code of the sound batch", results[1].ErrorCode, 0)
	same(t, "the code of a missing partition", results[2].ErrorCode, 3)

	c.want(0, changed(func(b *kmsg.RecordBatch) { b.PartitionLeaderEpoch = 0 }))
	c.wantLog("orders", 0, "0:a 1:b")
	c.store("orders", filler(1, 1<<20-100)...)
}

func TestProduce_acks(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1)
	with := func(acks int16, topic string) kmsg.Request {
		q := produce(topic, batch(fmt.Sprint("acks", acks)))
		q.Acks = acks
		return q
	}
	c.send(with(0, "orders"))
	c.want(0, with(1, "orders")) // this must be the first answer
	c.want(21, with(2, "orders"))
	c.wantLog("orders", 0, "0:acks0 1:acks1")
	c.send(with(0, "missing"))
	c.wantClosed()
	awaitLog(t, n, "acks=0")

	// Such a producer may leave as soon as it has written.
	c = dial(t, n)
	c.send(slices.Repeat([]kmsg.Request{with(0, "orders")}, 500)...)
	harness.Must(t, c.Close())
	c = dial(t, n)
	rig.Eventually(t, "all records are stored", func() bool { return c.offset("orders", latest) == 502 })
}

func TestProduce_refusesTransactions(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1)
	c.want(53, &kmsg.InitProducerIDRequest{Version: 4, TransactionalID: new("tx")})
	awaitLog(t, n, "transactional.id")
	q := produce("orders", sequenced(7, 0, "a"))
	q.TransactionID = new("tx")
	says(t, produced(c.want(53, q))[0].ErrorMessage, "transaction")
	b := sequenced(7, 0, "a")
	b.Attributes = 1 << 4
	c.want(53, produce("orders", b))
	c.wantLog("orders", 0, "")
	if _, _, err := franz(t, n.Kafka, kgo.TransactionalID("tx")).ProducerID(bounded(t)); !errors.Is(err, kerr.TransactionalIDAuthorizationFailed) {
		t.Errorf("franz-go reports %v", err)
	}
}

func TestProduce_startsOfProducersEvictNoPublisher(t *testing.T) {
	const starts, connections, inFlight = 100_000, 8, 100
	n, c := start(t)
	c.create("orders", 1)
	publisher := rig.Dial(t, n)
	harness.Must(t, harness.Publish(bounded(t), publisher, client.PublisherConfig{Stream: "orders-0", Reference: "till"}, []byte("a"), []byte("b")))
	harness.Must(t, publisher.Close())
	together(t, connections, func(t *testing.T, _ int) {
		c := dial(t, n)
		for range starts / connections / inFlight {
			requests := slices.Repeat([]kmsg.Request{&kmsg.InitProducerIDRequest{Version: 4}}, inFlight)
			c.send(requests...)
			for i, q := range requests {
				requests[i] = produce("orders", sequenced(c.receive(q).(*kmsg.InitProducerIDResponse).ProducerID, 0, "x"))
			}
			c.send(requests...)
			for _, q := range requests {
				same(t, "the code", codeOf(c.receive(q)), 0)
			}
		}
	})
	same(t, "K1: the end", c.offset("orders", latest), starts+2)
	for _, before := range []func(){func() {}, func() { n.Kill(); n.Restart() }} {
		before()
		sequence, err := rig.Dial(t, n).QuerySequence(bounded(t), "till", "orders-0")
		harness.Must(t, err)
		same(t, "V15: the publisher's sequence", sequence, 2)
	}
}
