package whole

import (
	"bytes"
	"math/rand/v2"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file checks the part of K9 that a record comes back as it was sent.

func (t *callTrial) recordFields() {
	c := t.connect()
	log := c.newTopic("fields", 1)[0]
	edges := edgeSamples()
	for batch := range slices.Chunk(edges, 1+rand.IntN(40)) {
		c.write(log, batch)
	}
	c.eachVersion(kmsg.Produce, func(int16) { c.write(log, anySamples(1+rand.IntN(60))) })
	c.write(log, plainSamples(9000, 0)) // their deltas take up to three bytes, and they fill several chunks
	c.write(log, anySamples(3))
	for _, reader := range t.connectToAll() {
		reader.expectLog(log, 0)
	}
	c.eachVersion(kmsg.Fetch, func(int16) {
		from := rand.Int64N(int64(len(edges)))
		limits := usualLimits
		limits.partitionBytesMax = 20_000
		got := c.fetchAll(limits, log.at(from))[log.topicPartition]
		t.check(t.expectRecords(got, log, from) > from, "a Fetch at %v is empty", log.at(from))
	})
}

// codecs sends three batches in each framing. One is small, and one has several blocks, of which some don't shrink.
// The last one shrinks so much that the port's first guesses of its size are too low.
func (t *callTrial) codecs() {
	c := t.connect()
	log := c.newTopic("codecs", 1)[0]
	c.pinned[kmsg.Produce] = 7 + rand.N[int16](3) // Kafka has zstd from then on
	for _, f := range framings {
		mixed := slices.Concat(anySamples(20), []sample{{value: noise(140_000), millis: 1}}, plainSamples(20, 4000))
		for _, samples := range [][]sample{anySamples(2), mixed, plainSamples(3, 60_000)} {
			t.expectStored("a batch in "+f.name, c.produce(log.gets(f.apply(newBatch(samples)))), log, samples)
		}
		if f.codec != 0 {
			cut := f.apply(newBatch(mixed))
			cut.Records = cut.Records[:len(cut.Records)*2/3]
			t.check(c.produce(log.gets(cut)).err != nil, "a truncated batch in %s is acknowledged", f.name)
		}
	}
	t.connect().expectLog(log, 0)
}

// largeRecords exceeds the 4 MiB of a Fetch answer, with many records and with one, and then the 16 MiB of a batch.
func (t *callTrial) largeRecords() {
	c := t.connect()
	logs := c.newTopic("large", 2)
	log := logs[0]
	for range 5 {
		c.write(log, plainSamples(30, 30_000))
	}
	c.write(log, slices.Concat(anySamples(2), []sample{{key: noise(3), value: bytes.Repeat(noise(1021), 4500), millis: 1}}, anySamples(2)))
	c.write(logs[1], plainSamples(40, 10_000))
	huge := newBatch(plainSamples(17, 1<<20))
	c.post(produceRequest(acksAll, log.gets(huge), logs[1].gets(newBatch(logs[1].samples[:1]))))
	got := c.nextProduced()
	t.expect("a batch of 17 MiB", got[log.topicPartition].err, kerr.MessageTooLarge)
	t.expectStored("the batch after one that is too large", got[logs[1].topicPartition], logs[1], logs[1].samples[:1])
	t.expect("a batch that unpacks to 17 MiB", c.produce(log.gets(framings[1+rand.IntN(len(framings)-3)].apply(huge))).err, kerr.MessageTooLarge)
	filtered := []sample{{headers: []kmsg.Header{{Key: "x-stream-filter-value", Value: letters(1 << 15)}}}}
	t.expect("a filter value of 32 KiB", c.produce(log.gets(newBatch(filtered))).err, kerr.MessageTooLarge)
	c.write(log, anySamples(2))

	limits := usualLimits
	limits.partitionBytesMax = limits.bytesMax
	limits.bytesMin = 3 << 20
	t.connect().readTogether(limits, logs)
	t.connect().expectLog(log, 140)
	t.app.events.add("large records", 1)
}
