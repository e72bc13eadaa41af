package archive

import (
	"slices"

	"github.com/millrace/millrace/internal/fields"
	"github.com/millrace/millrace/tracking"
)

// A mirror needs the last batches of each Kafka producer, so that a batch that is sent again after a switch gets its
// offset. They travel with marks and sequences, and only in a Batch. A file has none, because a restored stream can't
// continue the requests that were in flight.

func (m Mark) hasBatches() bool     { return m.Batches.Len() > 0 }
func (s Sequence) hasBatches() bool { return s.Batches.Len() > 0 }
func (c Chunk) hasBatches() bool    { return slices.ContainsFunc(c.Marks, Mark.hasBatches) }

func (b *Batch) hasBatches() bool {
	return slices.ContainsFunc(b.Chunks, Chunk.hasBatches) || slices.ContainsFunc(b.Sequences, Sequence.hasBatches)
}

// appendBatches appends a short, which is empty if there are no batches.
func appendBatches(b []byte, batches tracking.KafkaBatches) []byte {
	if batches.Len() == 0 {
		return append(b, 0)
	}
	return appendShort(b, batches.Append(nil))
}

// readBatches reads the batches that end at a sequence.
func readBatches(f *fields.Reader, sequence uint64) (batches tracking.KafkaBatches) {
	encoded := f.Short()
	if len(encoded) == 0 {
		return batches
	}
	batches, err := tracking.DecodeKafkaBatches(encoded, sequence)
	f.Require(err == nil)
	return batches
}
