package replication

import (
	"cmp"
	"errors"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// This file judges the batches of Kafka's idempotent producers (rule F13 in replication/PROTOCOL.md).
//
// Such a producer is a named publisher whose publishing ids are its sequences plus 1. But the rule for publishing ids, which
// drops every id up to the highest, is too lenient for it in two ways:
//
//   - It allows gaps. A producer has five batches in flight, and keeps sending after one has failed. If 10–19 fails and
//     20–29 is stored, the resent 10–19 would be confirmed as a duplicate, and lost.
//   - It takes every old id for a resent one. Some clients use sequences again for new records, as franz-go does after
//     PurgeTopicsFromProducing. Those records would be confirmed and dropped.
//
// Only the leader can judge, because only it knows which earlier batches it has taken.

// batchOutcome is what becomes of a batch that does not begin at the producer's next sequence.
type batchOutcome struct {
	refusal error
	// remembered means that the batch is stored already, from base on.
	remembered bool
	base       chunk.Offset
}

// judgeBatch compares a batch, which does not begin at the next sequence, with what the log has of its producer:
//
//	the batch                               outcome
//	leaves a gap                            ErrSequenceGap, or ErrProducerUnknown if it would be the first
//	equals a remembered one                 remembered
//	begins in an unfinished one             none, as in the last row; see resume
//	overlaps one, or precedes all five      ErrSequenceReused
//	is older, and fewer are remembered      none: the leader drops the records that it has, and stores the rest
//
// The last row is for a log that has lost the batches, as in a restore, or was written before 0.10, or has only the
// first half of a very large one that was converted.
func judgeBatch(stored tracking.Sequence, first uint64, count int) batchOutcome {
	switch {
	case stored.Last == 0:
		// Kafka accepts this batch. But its predecessor may be on its way, and would then count as a duplicate.
		return batchOutcome{refusal: ErrProducerUnknown}
	case first > stored.Last:
		return batchOutcome{refusal: ErrSequenceGap}
	}
	n := stored.Batches.Len()
	oldest := stored.Last - stored.Batches.Records()
	at := oldest
	for _, batch := range stored.Batches[:n] {
		if first == at && count == int(batch.Count) {
			return batchOutcome{remembered: true, base: batch.Base}
		}
		if batch.Unfinished && first >= at && at+uint64(batch.Count) == stored.Last {
			return batchOutcome{}
		}
		at += uint64(batch.Count)
	}
	overlaps := n > 0 && first+uint64(count) > oldest
	if overlaps || n == len(stored.Batches) {
		return batchOutcome{refusal: ErrSequenceReused}
	}
	return batchOutcome{}
}

// admitKafka reports whether take should go on with a Kafka producer's batch. If not, it sees to the answer.
func (a *assembly) admitKafka(b *Batch, ref *sequenceState) bool {
	a.epochs.refresh(a.core.epoch, a.core.run.log.Tracking(), a.draft.open)
	if ref.producerEpoch < a.epochs.latest[ref.producer] {
		a.fail(b, ErrReferenceInUse)
		return false
	}
	if b.Idempotent && !a.judge(b, ref) {
		return false
	}
	a.epochs.raise(ref.producer, ref.producerEpoch)
	return true
}

// judge is admitKafka for the batch's sequences. It gives the batch its publishing ids.
func (a *assembly) judge(b *Batch, ref *sequenceState) bool {
	first := tracking.WidenKafkaSequence(int32(b.IDs[0]-1), ref.last)
	for i := range b.IDs {
		b.IDs[i] = first + uint64(i) + 1
	}
	if first == ref.last && b.fitsOneChunk() {
		return true
	}
	// The rest is rare, and needs the producer's batches with their offsets. The open chunk's have none yet.
	if a.draft.open && !a.finishChunk() {
		a.fail(b, cmp.Or(a.refusal(b.Publisher), ErrUnavailable))
		return false
	}
	state := a.core.run.log.Tracking()
	stored, _ := state.Sequence([]byte(ref.name))
	if stored.Last != ref.last { // the cap has evicted the name although it is connected
		stored = tracking.Sequence{Last: ref.last}
	}
	if first == ref.last {
		ref.listed = listedBatches{batches: stored.Batches, end: stored.Last}
		return true
	}
	switch v := judgeBatch(stored, first, len(b.IDs)); {
	case v.remembered:
		a.core.counters.duplicates.Add(uint64(len(b.IDs)))
		b.Whole = true
		b.BaseOffset = v.base
		a.confirmDuplicate(b, ref)
	case errors.Is(v.refusal, ErrProducerUnknown) && a.epochs.hasStored(state, ref.producer):
		a.refuseAfterChecks(b, ErrSequenceGap)
	case v.refusal != nil:
		a.refuseAfterChecks(b, v.refusal)
	default:
		return true
	}
	return false
}

// resume reports whether a resent batch gets consecutive offsets although the log has its first records already. A leader
// has then failed between two of its pieces, and no other record has followed them. The open chunk must be empty.
func (a *assembly) resume(b *Batch, ref *sequenceState) bool {
	if !b.Idempotent {
		return false
	}
	stored, _ := a.core.run.log.Tracking().Sequence([]byte(ref.name))
	n := stored.Batches.Len()
	if n == 0 || stored.Last != ref.last {
		return false
	}
	last := stored.Batches[n-1]
	first := b.IDs[0] - 1
	next := max(a.core.meta(0).BaseOffset, a.core.stream.Settings.Gaps.End())
	if !last.Unfinished || first+uint64(last.Count) != stored.Last || last.Base+chunk.Offset(last.Count) != next {
		return false
	}
	b.BaseOffset = last.Base
	stored.Batches[n-1] = tracking.KafkaBatch{}
	ref.listed = listedBatches{batches: stored.Batches, end: first}
	return true
}

// refuseAfterChecks waits for a round of checks (F3), because these refusals can end a producer. A deposed leader lacks
// the batches that its successor has stored, and would see a gap where there is none.
func (a *assembly) refuseAfterChecks(b *Batch, refusal error) {
	waiting := &refusedBatch{batch: b}
	a.refused = append(a.refused, waiting)
	a.awaitTail(func(err error) {
		if i := slices.Index(a.refused, waiting); i >= 0 { // else giveUp has failed it
			a.refused = slices.Delete(a.refused, i, i+1)
			a.fail(b, cmp.Or(err, refusal))
		}
	})
}

// refusedBatch waits for a round of checks. A batch's own address would not identify it, because batches are reused.
type refusedBatch struct{ batch *Batch }

// listedBatches are a producer's batches for the trailer of the open chunk.
//
// A batch that is larger than a chunk is listed in its last chunk. The chunks before that end in its middle, so they list
// nothing, which clears the log's batches. The list therefore begins with those, and outlasts such chunks.
//
// If the batch is in pieces, those chunks repeat the list instead, and end it with the batch as far as it has come. A new
// leader that has only some of them thus remembers all offsets.
type listedBatches struct {
	batches tracking.KafkaBatches
	end     uint64 // the sequence at which they end
	// unfinished is set while a chunk ends that has a piece of this batch, but not the last.
	unfinished *Batch
}

// add notes a batch that is stored whole, once it has its offset.
func (l *listedBatches) add(b *Batch) {
	if l.end != b.IDs[0]-1 {
		l.batches = tracking.KafkaBatches{}
	}
	l.batches.Add(tracking.KafkaBatch{Base: b.BaseOffset, Count: uint32(len(b.IDs))})
	l.end = b.IDs[len(b.IDs)-1]
}

// take returns the batches for an item with that sequence.
func (l *listedBatches) take(sequence uint64) (batches tracking.KafkaBatches) {
	switch b := l.unfinished; {
	case b != nil:
		batches = l.batches
		batches.Add(tracking.KafkaBatch{Base: b.BaseOffset, Count: uint32(sequence - l.end), Unfinished: true})
	case l.end == sequence:
		batches, l.batches = l.batches, batches
	}
	return batches
}
