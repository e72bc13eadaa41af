//go:build cases

package kafka

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin/console"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// orderRecords are JSON of about 200 bytes, with a key and a header.
func orderRecords(random *rand.Rand, count int) (records []*kgo.Record) {
	const order = `{"id":%d,"customer":"customer-%d","status":%q,"currency":"EUR","total":%.2f,"items":[{"sku":"article-%d","quantity":%d}],"address":{"city":%q,"country":"DE"}}`
	for range count {
		customer := random.IntN(10_000)
		value := fmt.Appendf(nil, order, random.Uint32(), customer, []string{"placed", "paid", "shipped"}[random.IntN(3)],
			random.Float64()*500, random.IntN(1000), 1+random.IntN(5), []string{"Berlin", "Bonn", "Hamburg"}[random.IntN(3)])
		records = append(records, &kgo.Record{
			Key: fmt.Append(nil, "customer-", customer), Value: value, Timestamp: time.Now(), Headers: []kgo.RecordHeader{{Key: "type", Value: []byte("order")}},
		})
	}
	return records
}

// An idempotent producer awaits each batch, which is the worst case: each then pays for a chunk of its own.
func TestPacked_takesLittleMoreThanTheProducerSent(t *testing.T) {
	const batches, each = 20, 80 // Java's batches have up to 16 KiB
	n, c := start(t)
	for _, codec := range codecNames {
		twin := codec + ".twin"
		c.create(codec, 1)
		c.create(twin, 1, unpacked)
		random := rand.New(rand.NewPCG(1, 2))
		var sent, read int
		for i := range batches {
			b := numbered(encodedBatch(t, codec, orderRecords(random, each)...), i*each)
			c.storeBatches(codec, b)
			c.storeBatches(twin, b)
			sent += len(b.AppendTo(nil))
		}
		for next := int64(0); next < batches*each; {
			p := fetched(c.want(0, fetch(codec, next)))[0]
			read += len(p.RecordBatches)
			next += int64(len(recordsOf(t, p)))
		}
		disk := float64(describe(t, n, codec+"-0").Bytes.Disk) / float64(sent)
		fetched := float64(read) / float64(sent)
		t.Logf("FIGURE %s: the disk has %.3f and a reader gets %.3f times the producer's %d bytes; without packing, the disk has %.2f times",
			codec, disk, fetched, sent, float64(describe(t, n, twin+"-0").Bytes.Disk)/float64(sent))
		if min(disk, fetched) < 1 || max(disk, fetched) > 1.1 {
			t.Errorf("%s: both must be from 1 to 1.1", codec)
		}
	}
	same(t, "the batches", verdicts(t, n), fmt.Sprint("packed ", batches*len(codecNames)))
}

// twins are the streams packed and plain, as one node serves them. Both have the sample.
type twins struct {
	t *testing.T
	n *harness.Node
}

// storeTwins gives each batch a later time of storing than its predecessor.
func storeTwins(c *conn) {
	for _, b := range sampleBatches(c.t) {
		c.storeBatches("packed", b)
		c.storeBatches("plain", b)
		stored := time.Now()
		rig.Eventually(c.t, "the clock advances", func() bool { return time.Since(stored) > 2*time.Millisecond })
	}
}

func (w twins) compare(what string, count int, read func(stream string) []string) {
	w.t.Helper()
	sameMessages(w.t, what, count, read("packed"), read("plain"))
}

// sampleOffsets are at the start, in the middle and at the end of each batch.
func sampleOffsets() (offsets []int) {
	for base := 0; base < sampleSize; base += sampleBatch {
		offsets = append(offsets, base, base+17, base+sampleBatch-1)
	}
	return offsets
}

func (w twins) compareThePorts() {
	c := dial(w.t, w.n)
	for _, from := range sampleOffsets() {
		c.wantSample("packed", int64(from))
		c.wantSample("plain", int64(from))
		w.compare(fmt.Sprint("the stream port from ", from), sampleSize-from, func(stream string) []string {
			return readOverStreamPort(w.t, w.n, client.ConsumerConfig{Stream: stream, Offset: wire.FromOffset(uint64(from))}, sampleLast)
		})
		w.compare(fmt.Sprint("the AMQP port from ", from), sampleSize-from, func(stream string) []string { return readOverAMQPPort(w.t, w.n, stream, from) })
	}
	w.compare("the last chunk", sampleBatch, func(stream string) []string {
		return readOverStreamPort(w.t, w.n, client.ConsumerConfig{Stream: stream, Offset: wire.OffsetSpec{Type: wire.OffsetLast}}, sampleLast)
	})
	c.wantSearches("packed")
	c.wantSearches("plain")
	w.compare("a time", sampleSize-2*sampleBatch, func(stream string) []string {
		at := w.page(stream, fmt.Sprint("offset=", 2*sampleBatch+5)).Messages[0].TimestampMS
		return readOverStreamPort(w.t, w.n, client.ConsumerConfig{Stream: stream, Offset: wire.FromTimestamp(at)}, sampleLast)
	})
}

func (w twins) compareFilters() {
	for i := range codecNames {
		for _, value := range []string{fmt.Sprint("batch-", i), fmt.Sprint("middle-", i)} {
			w.compare("the filter value "+value, sampleBatch, func(stream string) []string {
				config := client.ConsumerConfig{Stream: stream, Offset: client.First(), Properties: map[string]string{"filter.0": value}}
				return readOverStreamPort(w.t, w.n, config, (i+1)*sampleBatch-1)
			})
		}
	}
	for _, row := range []struct {
		expression  string
		from, count int
	}{
		{"region = 'asia'", 0, sampleSize / 3},
		{"region = 'asia'", 100, 37},
		{"region = 'asia' AND a = '2' OR region = 'asia' AND m.routing_key <> 'käse'", 0, 46}, // the last value of a repeated header, and the key
	} {
		w.compare(row.expression, row.count, func(stream string) []string {
			config := client.ConsumerConfig{Stream: stream, Offset: wire.FromOffset(uint64(row.from)), Expression: row.expression}
			return readOverStreamPort(w.t, w.n, config, sampleLast)
		})
	}
}

func (w twins) page(stream, query string) console.MessagePage {
	w.t.Helper()
	return rig.GetJSON[console.MessagePage](w.t, w.n, "/console/streams/%2F/"+stream+"/messages?"+query)
}

// timeOfStoring is the one field of consume's output in which the twins may differ.
var timeOfStoring = regexp.MustCompile(`"timestamp_ms":\d+`)

func (w twins) compareTools() {
	for query, count := range map[string]int{
		"offset=17&count=100": 100, "offset=120&count=100": 90, "before=101&count=70": 70, "count=50": 50,
		"offset=0&count=100&where=" + url.QueryEscape("region = 'eu'"): sampleSize / 3, "count=100&property=region%3Dus": sampleSize / 3,
	} {
		w.compare("the console with "+query, count, func(stream string) (messages []string) {
			for _, m := range w.page(stream, query).Messages {
				m.TimestampMS = 0
				text, err := json.Marshal(m)
				harness.Must(w.t, err)
				messages = append(messages, string(text))
			}
			return messages
		})
	}
	for flags, count := range map[string]int{
		"--offset=first": sampleSize, "--offset=59": sampleSize - 59, "--last=50": 50, "--offset=last": sampleBatch,
		"--where=region='eu'": sampleSize / 3, "--filter=batch-4": sampleBatch,
	} {
		w.compare("consume "+flags, count, func(stream string) []string {
			out := w.n.Run(w.t, "consume", stream, "-o", "json", flags).Want(0)
			return slices.Collect(strings.Lines(timeOfStoring.ReplaceAllString(out, "")))
		})
	}
}

// startTwins has the twins on a development node.
func startTwins(t *testing.T) (twins, *conn) {
	n, c := start(t, withAMQP)
	run(t, n, "stream create packed")
	run(t, n, "stream create plain --compression-type uncompressed")
	storeTwins(c)
	same(t, "the batches", verdicts(t, n), "packed 5")
	return twins{t, n}, c
}

func TestPacked_givesEveryReaderTheSameMessages(t *testing.T) {
	w, c := startTwins(t)
	same(t, "the codecs", fmt.Sprint(c.fetchedCodecs("packed", 12)), fmt.Sprint(codecNames))
	w.compareThePorts()
	w.compareFilters()
	w.compareTools()

	w.n.Kill()
	w.n.Restart()
	dialOnceOpen(t, w.n, "packed").storeBatches("packed", sampleBatches(t)...) // all five are resent
	dialOnceOpen(t, w.n, "plain")
	w.compareThePorts()
}

// A consumer that lacks the producer's codec is cured at once, also for the batches that are stored.
func TestPacked_isDecompressedForKafkasReadersWithoutTheSetting(t *testing.T) {
	w, c := startTwins(t)
	codecsAt := func(version int16) string { return fmt.Sprint(slices.Compact(c.fetchedCodecs("packed", version))) }
	same(t, "the codecs for a reader from before zstd", codecsAt(9), "[gzip lz4 none snappy none]")
	same(t, "the codecs for a later one", codecsAt(10), "[gzip lz4 none snappy zstd]")
	q := fetch("packed", sampleLast)
	q.Version = 9
	records := recordsOf(t, fetched(c.want(0, q))[0])
	same(t, "V1: the last record", portrait(records[len(records)-1]), portrait(sampleRecord(sampleLast)))

	for _, row := range []struct{ off, on func() }{
		{func() { c.want(0, editConfigs("packed", unpacked)) }, func() { c.want(0, editConfigs("packed", "compression.type")) }},
		{func() { run(t, w.n, "policy set p packed --compression-type uncompressed") }, func() { run(t, w.n, "policy delete p") }},
	} {
		row.off()
		same(t, "the codecs without the setting", codecsAt(12), "[none]")
		for _, from := range sampleOffsets() {
			c.wantSample("packed", int64(from))
		}
		row.on()
		same(t, "the codecs with the setting", codecsAt(12), fmt.Sprint(codecNames))
	}
}

func TestPacked_hidesRecordsThatAreDeletedInsideABatch(t *testing.T) {
	const start = sampleBatch + 17
	w, c := startTwins(t)
	c.want(0, deleteRecords("packed", start))
	same(t, "the start", c.offset("packed", earliest), start)
	c.want(1, fetch("packed", start-1))
	c.wantSample("packed", start)
	for i, r := range consume(t, w.n, "packed", sampleSize-start) {
		same(t, "V1: a client's record", portrait(r), portrait(sampleRecord(start+i)))
	}
}

// A batch gets the same answer with and without the setting. If it is stored, it gives the same records.
func TestPacked_convertsOrRefusesTheOtherBatches(t *testing.T) {
	n, c := start(t, "--stream-frame-max=1MiB")
	c.create("packed", 1, packing, "max.message.bytes=100000")
	c.create("plain", 1, unpacked, "max.message.bytes=100000")
	with := func(codec string, values []string, change func(*kmsg.RecordBatch)) kmsg.RecordBatch {
		b := batch(values...)
		if codec != "none" {
			b = compressed(t, codec, b)
		}
		change(&b)
		return b
	}
	usual := filler(50, 100)
	unchanged := func(*kmsg.RecordBatch) {}
	inTwoParts := func(codec string) kmsg.RecordBatch {
		return with("none", usual, func(b *kmsg.RecordBatch) {
			first := compressed(t, codec, kmsg.RecordBatch{Records: b.Records[:1000]})
			b.Records = slices.Concat(first.Records, compressed(t, codec, kmsg.RecordBatch{Records: b.Records[1000:]}).Records)
			b.Attributes = first.Attributes
		})
	}
	longFilter := &kgo.Record{Timestamp: time.Now(), Headers: []kgo.RecordHeader{{Key: "x-stream-filter-value", Value: bytes.Repeat([]byte("f"), 1<<15)}}}
	const logAppendTime = 8
	counts := map[string]int{}
	for _, row := range []struct {
		name, verdict string
		code          int16
		batch         kmsg.RecordBatch
	}{
		{"a usual batch", "packed", 0, with("zstd", usual, unchanged)},
		{"a wrong highest time", "packed", 0, with("lz4", usual, func(b *kmsg.RecordBatch) { b.MaxTimestamp = -1 })},
		{"one short record", "small", 0, batch("a")},
		{"more than 2 MiB", "repacked", 0, with("zstd", filler(21, 100_000), unchanged)},
		{"very many records", "repacked", 0, with("gzip", filler(38_000, 0), unchanged)},
		{"two gzip members", "repacked", 0, inTwoParts("gzip")},
		{"two zstd frames", "repacked", 0, inTwoParts("zstd")},
		{"another attribute", "repacked", 0, with("zstd", usual, func(b *kmsg.RecordBatch) { b.Attributes |= logAppendTime })},
		{"a record near the frame", "heavy", 0, with("zstd", filler(1, 1<<20-40), unchanged)},
		{"a record above the frame", "", 10, with("zstd", filler(1, 1<<20), unchanged)},
		{"a batch above the topic's limit", "", 10, with("none", filler(200, 1000), unchanged)},
		{"more than 16 MiB", "", 10, with("zstd", filler(170, 100_000), unchanged)},
		{"a long filter value", "", 10, encodedBatch(t, "zstd", longFilter)},
		{"a cut record", "", 87, with("none", usual, func(b *kmsg.RecordBatch) { b.Records = b.Records[:len(b.Records)-1] })},
		{"a cut frame", "", 87, with("zstd", usual, func(b *kmsg.RecordBatch) { b.Records = b.Records[:len(b.Records)-1] })},
		{"too high a count", "", 87, with("gzip", usual, func(b *kmsg.RecordBatch) { b.NumRecords = math.MaxInt32 })},
		{"a record too many", "", 87, with("snappy", usual, func(b *kmsg.RecordBatch) { b.NumRecords, b.LastOffsetDelta = 49, 48 })},
		{"another codec", "", 87, with("lz4", usual, func(b *kmsg.RecordBatch) { b.Attributes = int16(kgo.CodecGzip) })},
	} {
		for _, topic := range []string{"plain", "packed"} {
			same(t, "the code of "+topic+" for "+row.name, codeOf(c.ask(produce(topic, row.batch))), row.code)
		}
		if counts[row.verdict]++; row.verdict == "small" || row.verdict == "heavy" {
			same(t, row.name+" is converted", metric(t, n, `kafka_batches_converted_total{reason="`+row.verdict+`"}`), counts[row.verdict])
		}
		same(t, "packed batches after "+row.name, metric(t, n, "kafka_batches_packed_total"), counts["packed"])
		same(t, "repacked batches after "+row.name, metric(t, n, "kafka_batches_repacked_total"), counts["repacked"])
	}
	same(t, "the log's lines", strings.Count(n.Log(), "compressed batch is stored uncompressed"), 1)
	twins{t, n}.compare("the records", 5*len(usual)+2+21+38_000, func(stream string) (records []string) {
		c.each(stream, 0, func(r *kgo.Record) { records = append(records, fmt.Sprint(r.Offset, portrait(r))) })
		return records
	})

	// Such a record gets the time of storing, so the twins differ.
	offset := produced(c.want(0, produce("packed", with("zstd", usual, func(b *kmsg.RecordBatch) { b.FirstTimestamp = -1 }))))[0].BaseOffset
	same(t, "a batch without a time is converted", metric(t, n, `kafka_batches_converted_total{reason="unusual"}`), counts["unusual"]+1)
	c.each("packed", offset, func(r *kgo.Record) { same(t, "the record has a time", r.Timestamp.Unix() > 0, true) })
}

func TestPacked_inACluster(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, 3, harness.WithKafka, asGuest, withAMQP, "--leaders-balance=off")
	t.Run("on a node without a replica", func(t *testing.T) {
		run(t, cluster.Nodes[0], "stream create packed --replicas 1 --leader-locator client-local --compression-type producer")
		run(t, cluster.Nodes[0], "stream create plain --replicas 1 --leader-locator client-local --compression-type uncompressed")
		n := withoutReplica(t, cluster, "packed")
		c := dialOnceOpen(t, n, "plain")
		storeTwins(c)
		same(t, "the batches", verdicts(t, n), "packed 5")
		same(t, "the codecs", fmt.Sprint(c.fetchedCodecs("packed", 12)), fmt.Sprint(codecNames))
		same(t, "the codecs for a reader from before zstd", fmt.Sprint(c.fetchedCodecs("packed", 9)), "[gzip lz4 none snappy none]")
		w := twins{t, n}
		w.compareThePorts()
		w.compareFilters()
		w.compareTools()
	})
	t.Run("a heavy batch from a node without a replica", func(t *testing.T) {
		run(t, cluster.Nodes[0], "stream create heavy --replicas 1 --leader-locator client-local")
		c := dialOnceOpen(t, withoutReplica(t, cluster, "heavy"), "heavy")
		records := orderRecords(rand.New(rand.NewPCG(1, 2)), 20_000)
		first := numbered(encodedBatch(t, "zstd", records...), 0)
		second := numbered(first, len(records))
		c.storeBatches("heavy", first, second, first, second)
		next := 0
		c.each("heavy", 0, func(r *kgo.Record) {
			same(t, "V1: a record", fmt.Sprint(r.Offset, portrait(r), r.Attrs.CompressionType()), fmt.Sprint(next, portrait(records[next%len(records)]), int(kgo.CodecZstd)))
			next++
		})
		same(t, "V1: the records", next, 2*len(records))
	})
	t.Run("through a leader's death", func(t *testing.T) {
		dial(t, cluster.Nodes[0]).create("orders", 1, packing)
		leader := cluster.Leader("orders-0")
		followers := cluster.Others(leader)
		batches := sampleBatches(t)
		c := dialOnceOpen(t, followers[0], "orders")
		c.storeBatches("orders", batches[:3]...)
		c.storeBatches("orders", batches[1:3]...) // resent
		c.send(produce("orders", batches[3]))     // it may or may not be stored
		leader.Kill()

		c = dialOnceOpen(t, followers[1], "orders")
		c.await(0, produce("orders", batches[3]))
		c.storeBatches("orders", batches...)
		cluster.Restart(leader)
		harness.Must(t, cluster.AwaitLevel("orders-0"))
		for _, n := range cluster.Nodes {
			c := dialOnceOpen(t, n, "orders")
			c.wantSample("orders", 0)
			same(t, "the codecs on "+n.Name, fmt.Sprint(c.fetchedCodecs("orders", 12)), fmt.Sprint(codecNames))
			sameMessages(t, "the stream port of "+n.Name, sampleSize,
				readOverStreamPort(t, n, client.ConsumerConfig{Stream: "orders-0", Offset: client.First()}, sampleLast),
				readOverStreamPort(t, cluster.Nodes[0], client.ConsumerConfig{Stream: "plain", Offset: client.First()}, sampleLast))
		}
	})
}
