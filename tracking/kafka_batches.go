package tracking

import (
	"encoding/binary"
	"math"

	"github.com/millrace/millrace/segstore/chunk"
)

// KafkaBatch is one stored batch of an idempotent Kafka producer. Its records have consecutive offsets.
type KafkaBatch struct {
	Base  chunk.Offset
	Count uint32
	// Unfinished means that these are only the batch's first records. The next chunk has more, unless its leader has failed.
	Unfinished bool `json:",omitempty"`
}

// unfinishedBit is added to the base offset of an unfinished batch when it is encoded. No offset is that high.
const unfinishedBit = 1 << 63

// KafkaBatches are a producer's last batches, oldest first. Unused places at the end are zero. There are five, because
// a producer may have that many in flight, and can resend no others.
//
// The batches follow each other without a gap in the producer's sequences, and the last one ends at its Sequence.
// So their own sequences follow from the counts.
type KafkaBatches [5]KafkaBatch

// KafkaBatchesLengthMax is the most that batches add to a publisher's item.
const KafkaBatchesLengthMax = 2 + len(KafkaBatches{})*(binary.MaxVarintLen32+binary.MaxVarintLen64)

// Len returns the number of batches.
func (b *KafkaBatches) Len() int {
	for i := range b {
		if b[i].Count == 0 {
			return i
		}
	}
	return len(b)
}

// Add appends a batch that has records, and drops the oldest if all places are taken.
func (b *KafkaBatches) Add(batch KafkaBatch) {
	n := b.Len()
	if n == len(b) {
		n = copy(b[:], b[1:])
	}
	b[n] = batch
}

// Records returns the sum of the counts. Batches that end at a sequence can't have more records than that.
func (b *KafkaBatches) Records() (sum uint64) {
	for _, batch := range b[:b.Len()] {
		sum += uint64(batch.Count)
	}
	return sum
}

// BatchesAfter returns the publisher's batches after a trailer's item, which lists those of its own chunk.
//
// Not every writer of a sequence knows batches: a restore does not, nor did the releases before 0.10. The earlier
// batches would then no longer end at the sequence, so they stay only if the listed ones continue them. An item that
// repeats the sequence and lists nothing does that too.
func (s Sequence) BatchesAfter(sequence uint64, listed KafkaBatches) KafkaBatches {
	if sequence-listed.Records() != s.Last {
		return listed
	}
	for _, batch := range listed[:listed.Len()] {
		s.Batches.Add(batch)
	}
	return s.Batches
}

// Append appends the number of batches as one byte, and then the count and the base offset of each as uvarints.
func (b *KafkaBatches) Append(dst []byte) []byte {
	n := b.Len()
	dst = append(dst, byte(n))
	for _, batch := range b[:n] {
		dst = binary.AppendUvarint(dst, uint64(batch.Count))
		base := uint64(batch.Base)
		if batch.Unfinished {
			base |= unfinishedBit
		}
		dst = binary.AppendUvarint(dst, base)
	}
	return dst
}

// DecodeKafkaBatches reads the output of Append, for batches that end at a sequence. Error: ErrMalformed.
func DecodeKafkaBatches(b []byte, sequence uint64) (KafkaBatches, error) {
	r := reader{b: b}
	batches := r.batches(sequence)
	if r.failed || len(r.b) != 0 {
		return KafkaBatches{}, malformed("a producer's batches do not decode")
	}
	return batches, nil
}

func (r *reader) batches(sequence uint64) (b KafkaBatches) {
	n := int(r.byte())
	if n > len(b) {
		r.failed = true
		return b
	}
	for i := range n {
		count := r.uvarint()
		if count == 0 || count > math.MaxUint32 {
			r.failed = true
		}
		base := r.uvarint()
		b[i] = KafkaBatch{Count: uint32(count), Base: chunk.Offset(base &^ unfinishedBit), Unfinished: base&unfinishedBit != 0}
	}
	if b.Records() > sequence {
		r.failed = true
	}
	return b
}

// appendBatches ends a publisher's item in a trailer or a snapshot, if it has batches.
func appendBatches(dst []byte, b *KafkaBatches) []byte {
	if b == nil || b.Len() == 0 {
		return dst
	}
	return b.Append(append(dst, tagBatches))
}

// optionalBatches is the reverse of appendBatches.
func (r *reader) optionalBatches(sequence uint64, into *KafkaBatches) {
	if !r.skip(tagBatches) {
		return
	}
	if *into = r.batches(sequence); into.Len() == 0 {
		r.failed = true
	}
}

// setBatches keeps batches only for the name of a Kafka producer, because only those count them in their memory.
func setBatches(e *entry[publisher], batches KafkaBatches) {
	switch {
	case batches.Len() == 0 || !hasKafkaForm(e.ref):
		e.value.batches = nil
	case e.value.batches == nil:
		e.value.batches = new(batches)
	default:
		*e.value.batches = batches
	}
}
