package whole

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/tracking"
)

// This file checks the part of K10 that concerns idempotent producers.

// isAcknowledged tells whether clients count the answer to a batch as a success.
func isAcknowledged(err error) bool {
	return err == nil || errors.Is(err, kerr.DuplicateSequenceNumber)
}

// isTemporary tells whether the answer to a batch blames the cluster, so that clients send it again.
func isTemporary(err error) bool {
	return errors.Is(err, kerr.NotLeaderForPartition) || errors.Is(err, kerr.RequestTimedOut)
}

func (c *trialConn) initProducer() sequence {
	a := exchange[*kmsg.InitProducerIDResponse](c, &kmsg.InitProducerIDRequest{ProducerID: -1, ProducerEpoch: -1})
	c.check(a.ErrorCode == 0 && a.ProducerID >= 0 && a.ProducerEpoch == 0, "InitProducerId gives %+v", a)
	return sequence{producer: a.ProducerID}
}

// writeAt returns the sequence of the next batch.
func (c *trialConn) writeAt(at sequence, log *expectedLog, samples []sample) sequence {
	c.expectStored(fmt.Sprintf("the batch at %+v", at), c.produce(log.gets(at.batch(samples))), log, samples)
	return at.plus(len(samples))
}

func (t *callTrial) resentBatches() {
	const batches, size = 8, 3
	c := t.connect()
	log := c.newTopic("resent", 1)[0]
	c.write(log, anySamples(7)) // so that offsets differ from sequences
	first := c.initProducer()
	var sent []addressedBatch
	var bases []int64
	for i := range batches {
		bases = append(bases, log.end())
		samples := anySamples(size)
		sent = append(sent, log.gets(first.plus(i*size).batch(samples)))
		c.writeAt(first.plus(i*size), log, samples)
		c.write(log, anySamples(1))
	}
	next := first.plus(batches * size)
	for _, c := range append(t.connectToAll(), c) {
		for i := batches - rememberedBatches; i < batches; i++ {
			got := c.produce(sent[i])
			t.check(got.err == nil && got.base == bases[i], "a resent batch gets %+v, not %v", got, log.at(bases[i]))
		}
		for _, reused := range [][2]int{{-size, size - 1}, {-size, size + 1}, {-1, 1}, {-1, size}, {-2 * size, 2 * size}, {1 - 3*size, size}, {-batches * size, 1}} {
			got := c.produce(log.gets(next.plus(reused[0]).batch(anySamples(reused[1]))))
			t.expect(fmt.Sprintf("a new batch of %d records at %d from the next sequence", reused[1], reused[0]), got.err, kerr.OutOfOrderSequenceNumber)
			t.app.events.add("reused sequences", 1)
		}
	}

	next = t.connect().writeAt(next, log, anySamples(size))
	c.writeAt(next, log, anySamples(size))
	c.expectLog(log, 0)
}

// batchesThatNothingCovers has sequences without their batches, as a restore leaves them.
func (t *callTrial) batchesThatNothingCovers() {
	c := t.connect()
	log := c.newStream("uncovered", "")
	first := c.initProducer()
	old := anySamples(3)
	next := c.writeAt(first, log, old)
	t.skipSequences(log, next.plus(2))
	for _, c := range t.connectToAll() {
		got := c.produce(log.gets(first.batch(old)))
		t.check(isAcknowledged(got.err) && got.base < -3, "an old batch that nothing covers gets %v", got)
	}
	whole := anySamples(5)
	got := t.connect().produce(log.gets(next.batch(whole)))
	t.check(isAcknowledged(got.err) && got.base < -5, "a batch whose first part is stored gets %v", got)
	log.samples = append(log.samples, whole[2:]...)
	c.writeAt(next.plus(len(whole)), log, anySamples(1))
	c.expectLog(log, log.base)
}

// skipSequences lets a producer go on at a later sequence. A stream publisher under its name writes one message, at
// whose end the expected log begins anew.
func (t *callTrial) skipSequences(log *expectedLog, next sequence) {
	ctx, cancel := context.WithTimeout(context.Background(), consumeTimeout)
	defer cancel()
	streams, err := client.DialLeader(ctx, t.streamConfig(), log.topic)
	t.expect("a stream client", err, nil)
	defer streams.Abort()
	p, err := streams.DeclarePublisher(ctx, client.PublisherConfig{Stream: log.topic, Reference: tracking.KafkaProducerName(next.producer, 0, log.topic, 0)})
	t.expect("a publisher", err, nil)
	t.expect("a message", errors.Join(p.Send(uint64(next.number), nil), p.Drain(ctx), p.Close(ctx)), nil)
	log.base = log.end() + 1
	log.samples = nil
}

// kafkaProducersMax is the lowest cap that a partition can have.
const kafkaProducersMax = 1024

// evictedProducers lets more producers come and go than a partition keeps. One that it has forgotten must be refused,
// or its resent batch would be stored twice. One that stays connected keeps its batches.
func (t *callTrial) evictedProducers() {
	const crowd, inFlight = kafkaProducersMax + 64, 64
	staying := t.connect()
	log := staying.newTopic("evicted", 1)[0]
	leaving := t.connect()
	kept := staying.initProducer()
	evicted := leaving.initProducer()
	samples := anySamples(2)
	staying.writeAt(kept, log, samples)
	second := leaving.writeAt(evicted, log, samples)
	next := leaving.writeAt(second, log, samples)
	_ = leaving.Close() // it has all its answers
	for range crowd / inFlight {
		c := t.connect()
		for range inFlight {
			c.post(produceRequest(acksAll, log.gets(sequence{producer: rand.Int64()}.batch(samples[:1]))))
		}
		for range inFlight {
			t.expectStored("a new producer's batch", c.nextProduced()[log.topicPartition], log, samples[:1])
		}
		_ = c.Close() // likewise
	}

	got := staying.produce(log.gets(kept.batch(samples)))
	t.check(got == produced{}, "a connected producer resends its batch at offset 0, and gets %v", got)
	for _, c := range t.connectToAll() {
		t.expect("the resent batch of an evicted producer", c.produce(log.gets(second.batch(samples))).err, kerr.UnknownProducerID)
		t.expect("its next batch", c.produce(log.gets(next.batch(samples))).err, kerr.UnknownProducerID)
	}
	staying.writeAt(evicted.nextEpoch(), log, samples)
	staying.expectOffsetAt(log.topicPartition, latestOffset, log.end())
	t.app.events.add("evicted producers", 1)
}

func (t *callTrial) gapsAndEpochs() {
	c := t.connect()
	log := c.newTopic("epochs", 1)[0]
	refuse := func(what string, at sequence, want error) {
		for _, c := range []*trialConn{c, c, t.connect()} {
			t.expect(what, c.produce(log.gets(at.batch(anySamples(2)))).err, want)
		}
	}
	next := c.initProducer()
	refuse("a first batch above sequence 0", next.plus(1), kerr.UnknownProducerID)
	refuse("a first batch in a later epoch, above sequence 0", next.nextEpoch().plus(1), kerr.UnknownProducerID)
	next = c.writeAt(next, log, anySamples(1))
	refuse("a batch after a gap of one", next.plus(1), kerr.OutOfOrderSequenceNumber)
	refuse("a batch after a wide gap", next.plus(1<<20), kerr.OutOfOrderSequenceNumber)
	refuse("a new epoch above sequence 0", next.nextEpoch().plus(1), kerr.OutOfOrderSequenceNumber)
	refuse("a later epoch above sequence 0", next.nextEpoch().nextEpoch().plus(5), kerr.OutOfOrderSequenceNumber)
	next = c.writeAt(next, log, anySamples(2))
	for range 10 { // each epoch has the same sequences for other records
		earlier := next
		next = c.writeAt(next.nextEpoch(), log, anySamples(2))
		refuse("a batch of the epoch before", earlier, kerr.InvalidProducerEpoch)
		next = c.writeAt(next, log, anySamples(1))
	}
	c.expectLog(log, 0)
}

// manyProducers lets more producers share a connection than it keeps declared. Each has five requests in flight, with
// the same sequences in all partitions.
func (t *callTrial) manyProducers() {
	const inFlight, size = 5, 2
	c := t.connect()
	logs := slices.Concat(c.newTopic("left", 2), c.newTopic("right", 1))
	var producers []sequence
	for _, other := range t.connectToAll() {
		producers = append(producers, other.initProducer())
	}
	c.eachVersion(kmsg.InitProducerID, func(int16) { producers = append(producers, c.initProducer(), c.initProducer()) })
	for round := range 2 {
		for _, p := range producers {
			var sent [][]sample
			for i := range inFlight {
				var batches []addressedBatch
				for _, log := range logs {
					sent = append(sent, anySamples(size))
					batches = append(batches, log.gets(p.plus((round*inFlight+i)*size).batch(sent[len(sent)-1])))
				}
				c.post(produceRequest(acksAll, batches...))
			}
			for ofRequest := range slices.Chunk(sent, len(logs)) {
				got := c.nextProduced()
				for i, log := range logs {
					t.expectStored("one of five batches in flight", got[log.topicPartition], log, ofRequest[i])
				}
			}
		}
	}
	for _, log := range logs {
		c.expectLog(log, 0)
	}
}

// failedPredecessor lets the first of three batches fail for a missing topic. The two behind it must get a retriable
// error, because clients answer a gap with a new epoch. But a producer that gives the first one up must learn of the gap.
func (t *callTrial) failedPredecessor() {
	c := t.connect()
	log := &expectedLog{topicPartition: topicPartition{topic: "late"}}
	patient := c.initProducer()
	hasty := c.initProducer()
	samples := anySamples(3)
	send := func(p sequence, i int) error { return c.produceOnce(log.gets(p.plus(i).batch(samples[i : i+1]))).err }
	for _, p := range []sequence{patient, hasty} {
		t.expect("a batch for a missing topic", send(p, 0), kerr.UnknownTopicOrPartition)
	}
	c.newTopic(log.topic, 1)
	for _, p := range []sequence{patient, hasty} {
		for i := 1; i < len(samples); i++ {
			err := send(p, i)
			t.check(isTemporary(err), "a batch behind a failed one gives %v", err)
		}
	}
	for i := range samples {
		c.writeAt(patient.plus(i), log, samples[i:i+1])
	}
	t.expectRefusal("a batch behind one that was given up", send(hasty, 1))
	c.writeAt(hasty.nextEpoch(), log, samples[1:])
	c.expectLog(log, 0)
}

// wrappingSequences goes on from the highest sequence to 0.
func (t *callTrial) wrappingSequences() {
	c := t.connect()
	log := c.newStream("wrap", "")
	next := c.initProducer()
	next.number = math.MaxInt32 - 4
	t.skipSequences(log, next)
	for range 4 {
		at, base, samples := next, log.end(), anySamples(3)
		next = c.writeAt(at, log, samples)
		next.number &= math.MaxInt32
		got := c.produce(log.gets(at.batch(samples)))
		t.check(got.err == nil && got.base == base, "a batch that is resent at sequence %d gets %v, not the offset %d", at.number, got, base)
		t.expect("a batch after a gap", c.produce(log.gets(next.plus(1).batch(samples))).err, kerr.OutOfOrderSequenceNumber)
	}
	c.expectLog(log, log.base)
}
