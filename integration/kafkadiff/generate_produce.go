package kafkadiff

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// recordMillis is near the records' timestamps, in 2020. futureMillis is in 2100.
	recordMillis = 1_600_000_000_000
	futureMillis = 4_102_444_800_000

	// These versions of Produce bring record batches, and zstd.
	batchesSince, zstdSince = 3, 7
)

// producerModel is an idempotent producer in one partition. Brokers take any id, so none comes from InitProducerId.
type producerModel struct {
	id    int64
	epoch int16
	next  int32
	sent  []*batch // of this epoch
}

func (g *generator) record() kmsg.Record {
	g.records++
	value := fmt.Sprint("v", g.records)
	r := kmsg.Record{
		Key:              mostly(g, 2, []byte(fmt.Sprint("k", g.IntN(5))), nil, nil, []byte{}, []byte{0xff, 0, 0xfe}, []byte(strings.Repeat("k", 300))),
		Value:            mostly(g, 3, []byte(value), nil, []byte{}, []byte("\x00\x53\x75\xa0\x01x"), []byte(strings.Repeat(value, 1+g.IntN(1000)))),
		TimestampDelta64: mostly(g, 5, g.Int64N(100), -5, 1<<33),
	}
	for range mostly(g, 3, 0, 1, 1, 2, 3, 130) {
		r.Headers = append(r.Headers, kmsg.Header{
			Key:   mostly(g, 3, fmt.Sprint("h", g.IntN(200)), "h", "h", "", "é", "x-routing-key", "x-kafka-null", "x-kafka-headers", "x-stream-filter-value"),
			Value: mostly(g, 3, []byte(value), nil, []byte{}, []byte{0xff}),
		})
	}
	return r
}

func (g *generator) batch(version int16) *batch {
	b := &batch{codec: g.IntN(len(codecs))}
	if version < zstdSince {
		b.codec %= zstd
	}
	for i := range mostly(g, 10, 1+g.IntN(4), 40) {
		b.records = append(b.records, g.record())
		b.records[i].OffsetDelta = int32(i)
	}
	count := int32(len(b.records))
	b.RecordBatch = kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: 2, NumRecords: count, LastOffsetDelta: count - 1,
		FirstTimestamp: recordMillis + g.Int64N(1000), ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1,
	}
	return b
}

func (g *generator) newProducer(p *partitionModel) *producerModel {
	producer := &producerModel{id: int64(1 + len(p.producers))}
	p.producers = append(p.producers, producer)
	return producer
}

// number makes a batch the producer's next one.
func (p *producerModel) number(b *batch) *batch {
	b.ProducerID = p.id
	b.ProducerEpoch = p.epoch
	b.FirstSequence = p.next
	p.next += b.NumRecords
	p.sent = append(p.sent, b)
	return b
}

func (p *producerModel) raiseEpoch() {
	*p = producerModel{id: p.id, epoch: p.epoch + 1}
}

// nextBatch returns what a correct producer may send next. That includes one of its last five batches again.
func (g *generator) nextBatch(p *partitionModel, version int16) *batch {
	b := g.batch(version)
	if g.oneIn(3) {
		p.end += int64(b.NumRecords)
		return b
	}
	if len(p.producers) == 0 || g.oneIn(8) {
		g.newProducer(p)
	}
	producer := pick(g, p.producers...)
	if len(producer.sent) > 0 && g.oneIn(4) {
		if again := pick(g, producer.sent[max(len(producer.sent)-5, 0):]...); again.codec != zstd || version >= zstdSince {
			return again
		}
	}
	if g.oneIn(10) {
		producer.raiseEpoch()
	}
	p.end += int64(b.NumRecords)
	return producer.number(b)
}

func (g *generator) produce() {
	q := &kmsg.ProduceRequest{Version: g.versionFrom(kmsg.Produce, batchesSince), Acks: pick[int16](g, -1, -1, -1, 1, 0), TimeoutMillis: timeoutMillis}
	var notes []string
	byTopic := g.somePartitions()
	ends := map[*partitionModel]int64{}
	for _, list := range byTopic {
		t := kmsg.ProduceRequestTopic{Topic: list[0].topic}
		for _, p := range list {
			ends[p] = p.end
			b := g.nextBatch(p, q.Version)
			notes = append(notes, b.String())
			t.Partitions = append(t.Partitions, kmsg.ProduceRequestTopicPartition{Partition: p.number, Records: b.encode()})
		}
		q.Topics = append(q.Topics, t)
	}
	g.addStep(Step{request: q, note: strings.Join(notes, "; ")})
	if p := pick(g, slices.Concat(byTopic...)...); g.oneIn(3) { // the program's end reads all
		g.readBack(p, ends[p])
	}
}

func produceOne(version int16, p *partitionModel, records []byte) *kmsg.ProduceRequest {
	return &kmsg.ProduceRequest{Version: version, Acks: -1, TimeoutMillis: timeoutMillis, Topics: []kmsg.ProduceRequestTopic{
		{Topic: p.topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: p.number, Records: records}}},
	}}
}

func (g *generator) produceOddBatch() {
	p := pick(g, g.oddTopic().partitions...)
	q := produceOne(g.versionFrom(kmsg.Produce, batchesSince), p, nil)
	b := g.batch(q.Version)
	damage := func(encoded []byte) []byte { return encoded }
	step := Step{request: q}
	g.vary(&step, 1, []variation{
		{"no timestamp", func() { b.setTimes(-1) }},
		{"the timestamp 0", func() { b.setTimes(0) }},
		{"a negative timestamp", func() { b.setTimes(-86_400_000) }},
		{"a future timestamp", func() { b.setTimes(pick[int64](g, futureMillis, futureMillis*1000)) }},
		{"the bit for the time of appending", func() { b.Attributes = appendTimeBit }},
		{"a base offset", func() { b.FirstOffset = 7 }},
		{"a leader epoch", func() { b.PartitionLeaderEpoch = 3 }},
		{"a large record", func() { b.enlarge(0, pick(g, 900_000, 1_200_000)) }},
		{"a large record that compresses", func() { b.enlarge(snappy, 1_200_000) }},
		{"a header's name that is not UTF-8", func() { b.records[0].Headers = []kmsg.Header{{Key: "\xff", Value: []byte("v")}} }},
		{"snappy as Java frames it", func() {
			b.codec = snappy
			b.isFramed = true
		}},
		{"zstd in any version", func() { b.codec = zstd }},
		{"an unknown codec", func() { b.claimCodec(5) }},
		{"the wrong codec", func() { b.claimCodec(pick[int16](g, 1, 2, 3)) }},
		{"too high a count", func() { b.claimCount(b.NumRecords + 1) }},
		{"too low a count", func() { b.claimCount(b.NumRecords - 1) }},
		{"a wrong last offset", func() { b.LastOffsetDelta++ }},
		{"a gap in its offsets", func() { b.records[len(b.records)-1].OffsetDelta++ }},
		{"no records", func() {
			b.records = nil
			b.claimCount(0)
		}},
		{"control records", func() { b.Attributes = controlBit }},
		{"a transaction", func() {
			g.newProducer(p).number(b).Attributes = transactionalBit
			q.TransactionID = pick(g, nil, new(g.name("transaction")))
		}},
		{"no epoch", func() { g.newProducer(p).number(b).ProducerEpoch = -1 }},
		{"no sequence", func() { g.newProducer(p).number(b).FirstSequence = -1 }},
		{"a wrong checksum", func() { damage = changeLastByte }},
		{"a truncated batch", func() { damage = func(e []byte) []byte { return e[:pick(g, 5, 30, len(e)-1)] } }},
		{"no batch", func() { damage = func([]byte) []byte { return []byte{} } }}, // Kafka never answers if it is null
		{"two batches", func() { damage = func(e []byte) []byte { return slices.Concat(e, e) } }},
		{"a message of Kafka 0.8", func() { damage = func([]byte) []byte { return oldMessage("old") } }},
		{"a wrong checksum and acks=0", func() {
			q.Acks = 0
			damage = changeLastByte
		}},
		{"odd acks", func() { q.Acks = pick[int16](g, 2, -2) }},
		{"no timeout", func() {
			q.TimeoutMillis = 0
			q.Acks = 1
		}},
		{"a partition twice", func() {
			q.Topics[0].Partitions = append(q.Topics[0].Partitions, kmsg.ProduceRequestTopicPartition{Partition: p.number, Records: g.batch(q.Version).encode()})
		}},
	})
	step.note += ": " + b.String()
	q.Topics[0].Partitions[0].Records = damage(b.encode())
	g.addStep(step)
	g.readBack(p, 0)
}

// produceOldFormats uses each version from before record batches, on a topic of its own.
func (g *generator) produceOldFormats() {
	topic := g.scratchName()
	g.add(g.newTopic(topic, batchesSince))
	for version := range int16(batchesSince) {
		g.add(produceOne(version, &partitionModel{topic: topic, number: int32(version)}, oldMessage("old")))
	}
	g.add(&kmsg.DeleteTopicsRequest{TopicNames: []string{topic}, TimeoutMillis: timeoutMillis})
	g.readTopicBack(topic)
}

// produceOddSequence gives a new producer some batches, then an odd one, and then its next regular one.
func (g *generator) produceOddSequence() {
	p := pick(g, g.oddTopic().partitions...)
	producer := g.newProducer(p)
	small := func() *batch {
		b := g.batch(zstdSince - 1)
		b.records = []kmsg.Record{g.record(), g.record()}
		b.records[1].OffsetDelta = 1
		b.claimCount(2)
		return b
	}
	send := func(b *batch, note string) {
		g.addStep(Step{request: produceOne(g.versionFrom(kmsg.Produce, batchesSince), p, b.encode()), note: note + ": " + b.String()})
	}
	begin := func(batches int) {
		for range batches {
			send(producer.number(small()), "in order")
		}
	}
	var (
		step Step
		odd  producerModel // numbers the odd batch
	)
	at := func(batches int, epoch int16, sequence int32) func() {
		return func() {
			begin(batches)
			odd = producerModel{id: producer.id, epoch: epoch, next: sequence}
		}
	}
	g.vary(&step, 1, []variation{
		{"a first sequence above 0", at(0, 0, pick[int32](g, 1, math.MaxInt32))},
		{"a gap", at(1, 0, pick[int32](g, 3, 1000, math.MaxInt32))},
		{"an overlap", at(2, 0, pick[int32](g, 1, 3))},
		{"the fifth last sequence", at(6, 0, 2)},
		{"the sixth last sequence", at(6, 0, 0)},
		{"a new epoch above sequence 0", at(1, 1, 2)},
		{"an earlier epoch", func() {
			begin(1)
			producer.raiseEpoch()
			at(1, 0, pick[int32](g, 0, 2, 4))()
		}},
	})
	send(odd.number(small()), step.note)
	begin(1)
	g.readBack(p, 0)
}

func (g *generator) initProducerID() {
	q := &kmsg.InitProducerIDRequest{Version: g.version(kmsg.InitProducerID), TransactionTimeoutMillis: 60_000, ProducerID: -1, ProducerEpoch: -1}
	step := Step{request: q}
	g.vary(&step, 2, []variation{
		{"a known producer", func() {
			q.ProducerID = 1
			q.ProducerEpoch = 0
		}},
		{"an id without an epoch", func() { q.ProducerID = 1 }},
		{"an empty transactional id", func() { q.TransactionalID = new("") }},
		{"a transaction", func() { q.TransactionalID = new(g.name("transaction")) }},
		{"no timeout", func() { q.TransactionTimeoutMillis = -1 }},
	})
	g.addStep(step)
}
