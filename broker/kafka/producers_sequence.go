package kafka

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/tracking"
)

// This file keeps an idempotent producer's batches in order.
//
// Such a producer is a named publisher whose publishing ids are its sequences plus 1. A leader drops every id up to the
// highest that it has, but allows gaps. Kafka's clients have five batches in flight, and keep sending after one has
// failed. If batch 10–19 fails and 20–29 is stored, the resent 10–19 would be acknowledged as a duplicate, and lost. So
// no batch may pass that begins beyond the next sequence. One that begins below it does pass, because a new leader
// may hold only its first half.
//
// Two goroutines share the work. The reader decides in checkSequence whether a batch goes to the
// leader. The writer decides in resends.review what the client is told of a refused one.

var (
	errSequenceGap     = refuse(outOfOrderSequenceNumber, "the batch does not follow the producer's last one")
	errUnknownProducer = refuse(unknownProducerID, "the partition has no earlier batch of this producer")
	errPredecessor     = errors.New("an earlier batch must be sent again first")
)

// distance returns how far a sequence lies after another, or before it if negative. Sequences wrap at 31 bits.
func distance(from, to int32) int64 { return int64((to - from) << 1 >> 1) }

// widen returns the number nearest to next that ends in the 31 bits of sequence. Publishing ids
// have 64 bits and must keep rising, so they can't wrap with the sequences. If the nearest number is
// negative, it returns the sequence itself, which then lies ahead of next.
func widen(sequence int32, next uint64) uint64 {
	if wide := int64(next) + distance(int32(next), sequence); wide >= 0 {
		return uint64(wide)
	}
	return uint64(sequence)
}

// checkSequence returns a batch's widened sequence, unless the batch would leave a gap or be dropped wrongly.
//
//	the batch begins
//	  at next                             it passes
//	  below next, and may be a resend     it passes, and the leader drops the records that it has
//	  below next, but can't be a resend   errSequenceReused
//	  beyond next, and next is 0          see refuseFirstBatch
//	  beyond next                         errSequenceGap
//
// A batch can't be a resend if it does not fit the producer's last batches that this node remembers.
// Its client then uses old sequences for new records, which the leader would confirm and drop.
//
// p.next is only a lower bound, so checkSequence asks the leader before it reports a gap. The leader
// returns the last publishing id, or 0. Because ids are sequences plus 1, that is the next sequence.
func (p *producer) checkSequence(sequence int32, count int) (first uint64, err error) {
	if p.key.id == noProducer {
		return p.next, nil
	}
	if widen(sequence, p.next) > p.next { // the batches between may have come through another connection
		leaderNext, err := p.leader.Sequence(p.name)
		if err != nil {
			p.failed.Store(true) // this leader may be gone, so the next batch looks for the present one
			return 0, err
		}
		p.next = max(p.next, leaderNext)
	}
	switch first = widen(sequence, p.next); {
	case first < p.next && p.recent.contradict(sequenceRange{first: first, end: first + uint64(count)}):
		return 0, errSequenceReused
	case first <= p.next:
		return first, nil
	case p.next == 0:
		return 0, p.refuseFirstBatch()
	}
	return 0, errSequenceGap
}

// earlierEpochsMax bounds the queries of refuseFirstBatch. Only a long outage raises an epoch further.
const earlierEpochsMax = 64

// refuseFirstBatch chooses the error for an epoch that begins above sequence 0. librdkafka ends for good at the wrong one:
//
//	its records have timed out, and it has raised its epoch    it survives only errSequenceGap
//	the partition has forgotten it                             it survives only errUnknownProducer
//
// It raises its epoch in the second case too, so the epoch does not tell the cases apart when it is forgotten again.
// As on Kafka, it is a gap if the partition knows an earlier epoch.
//
// A producer whose very first records time out looks like a forgotten one, and ends. Storing its batch would be worse,
// because a resent predecessor would then count as a duplicate.
func (p *producer) refuseFirstBatch() error {
	if p.key.epoch > earlierEpochsMax {
		return errSequenceGap
	}
	for epoch := p.key.epoch; epoch > 0; epoch-- {
		switch last, err := p.leader.Sequence(tracking.KafkaProducerName(p.key.id, epoch-1, p.key.topic, p.key.partition)); {
		case err != nil:
			p.failed.Store(true)
			return err
		case last > 0:
			return errSequenceGap
		}
	}
	return errUnknownProducer
}

// number gives a checked batch its publishing ids. The batch must then be published or failed.
func (p *producer) number(b *replication.Batch, first uint64) {
	count := uint64(len(b.Ends))
	b.IDs = slices.Grow(b.IDs, len(b.Ends))
	for i := range count {
		b.IDs = append(b.IDs, first+i+1)
	}
	p.next = max(p.next, first+count)
	p.published.Add(count)
}

// resends has, for each producer of a connection, the last sequence that it was told to send again.
//
// Clients answer a gap with a new epoch, under which they store their unanswered batches a second time. So the batches
// behind a failed one must get a retriable error instead. The writer goroutine decides that, because it sees a
// predecessor's result first.
type resends map[producerKey]int32

const (
	// resendsMax lets every partition of two of the largest topics fail at once.
	resendsMax = 2 * partitionsMax
	// topicBytesMax is the longest name of a stream. A longer one will never take a batch.
	topicBytesMax = 255
)

// review takes the results of batches in their order, and returns what the client is told.
//
// It can't hide every gap after a failure, because the missing batch may never come: the client may
// have given it up, or the leader may have forgotten the producer. The client would then retry for
// ever. So review hides gaps only while the sequences rise. When they stop rising, the client has
// begun to resend from its oldest batch, and that one gets its true result:
//
//	sequence   result          the client is told   remembered
//	10         a timeout       a timeout            10
//	20         a gap           errPredecessor       20
//	30         a gap           errPredecessor       30
//	then either
//	10         stored          stored               nothing
//	or, if the client has given 10 up
//	20         a gap           errSequenceGap       nothing
//
// That is why it remembers the last failed sequence. If it kept the first, 10, each resent 20 would
// look like a further batch behind the failure, and would never get its true result.
func (r resends) review(key producerKey, sequence int32, result error) error {
	last, hasFailed := r[key]
	followsFailure := hasFailed && distance(last, sequence) > 0
	if followsFailure && result != nil {
		r[key] = sequence
		if errors.Is(result, errSequenceGap) || errors.Is(result, errUnknownProducer) {
			return errPredecessor
		}
		return result
	}
	delete(r, key)
	switch codeOf(result, notLeaderOrFollower) {
	case notLeaderOrFollower, requestTimedOut, unknownTopicOrPartition: // clients may resend after these
		r.add(key, sequence)
	}
	return result
}

// add remembers a sequence. A full table first drops an arbitrary entry, whose producer may then be
// told of a gap.
func (r resends) add(key producerKey, sequence int32) {
	if key.id == noProducer || len(key.topic) > topicBytesMax {
		return
	}
	for other := range r {
		if len(r) < resendsMax {
			break
		}
		delete(r, other)
	}
	r[key] = sequence
}
