package archive

import (
	"errors"
	"maps"

	"github.com/millrace/millrace/segstore/chunk"
)

// A Cutoff ends a stream's file at the moment that all streams of a backup share.
//
// The time alone is not enough. A leader whose clock is ahead, or was ahead once, stamps confirmed messages
// with a later time, and the backup would lack them. So the stream also keeps all that it had before the time was taken.
type Cutoff struct {
	Time chunk.Timestamp
	// Next and Sequences are from a restore point that was taken before Time.
	Next      chunk.Offset
	Sequences []Sequence
}

// ErrAfterCutoff is how Writer.Add refuses the first chunk that its Cutoff leaves out.
var ErrAfterCutoff = errors.New("the chunk was stored after the backup's cutoff")

// cutter applies a Cutoff to consecutive chunks.
type cutter struct {
	Cutoff
	marks Marks
	// passed means that the file has reached Cutoff.Next, so marks has only later sequences.
	passed  bool
	dropped *Chunk // the first chunk after the cutoff
}

// keeps takes the chunk that follows a file's end, and reports whether the file gets it.
func (k *cutter) keeps(c *Chunk, end chunk.Offset) bool {
	if end >= k.Next && !k.passed {
		k.passed = true
		clear(k.marks.Sequences) // the restore point knows better what came before it
	}
	if c.BaseOffset >= k.Next && c.Timestamp > k.Time {
		k.dropped = c
		return false
	}
	k.marks.Follow(c)
	return true
}

// sequences moves those of a later restore point back to the cutoff. As in rewinder, none may be ahead of the file's
// messages. That is why Cutoff.Sequences count only if the stream still has their messages, which a recovery may have lost.
func (k *cutter) sequences(newest []Sequence) []Sequence {
	if k.dropped == nil {
		return newest
	}
	noted := map[string]uint64{}
	if k.passed {
		for _, s := range k.Sequences {
			noted[s.PublisherName] = s.Sequence
		}
	}
	maps.Copy(noted, k.marks.Sequences)
	return sequencesBefore(newest, k.dropped.LSN, noted)
}
