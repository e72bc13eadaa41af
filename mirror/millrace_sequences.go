package mirror

import (
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// copiedSequences decides which publisher sequences a mirror of a Millrace stream writes. It does no I/O.
//
// A sequence, with the last batches of a Kafka producer, is cheap to write beside its chunk. Correcting it later costs
// a snapshot. So this type predicts what the mirror holds, and puts a publisher right in the chunk of its last message.
type copiedSequences struct {
	aliases archive.Aliases              // of long references, in the source's present segment
	held    map[string]tracking.Sequence // by the mirror after the collected chunks; only Last and Batches are set
}

func newCopiedSequences(has []replication.TrackedSequence) *copiedSequences {
	s := &copiedSequences{aliases: archive.Aliases{}, held: map[string]tracking.Sequence{}}
	for _, q := range has {
		s.held[q.PublisherName] = tracking.Sequence{Last: q.Sequence, Batches: q.Batches}
	}
	return s
}

// of returns the sequences that a chunk carries into a mirror that ends at next. Its marks may be lost to compaction,
// or use an alias that was defined before the worker began. So the restore point adds the final sequences: those whose
// last message is in this chunk.
func (s *copiedSequences) of(c *archive.Chunk, final []archive.Sequence, next chunk.Offset) (list []tracking.SequenceUpdate) {
	if c.MarksLost || c.Start() > next {
		clear(s.aliases) // marks that were not seen may have redefined them
	}
	updates := map[string]tracking.SequenceUpdate{}
	for _, m := range c.Marks {
		m.PublisherName = s.aliases.Resolve(m)
		updates[m.PublisherName] = tracking.SequenceUpdate{Ref: m.PublisherName, Sequence: m.Sequence, Batches: m.Batches}
	}
	delete(updates, "")
	for _, q := range final {
		if marked, ok := updates[q.PublisherName]; !ok || s.after(marked) != wantedOf(q) {
			updates[q.PublisherName] = updateOf(q)
		}
	}
	for _, u := range updates {
		list = append(list, u)
		if c.BaseOffset >= next {
			s.held[u.Ref] = s.after(u)
		}
	}
	return list
}

// after returns what the mirror holds for a publisher once a chunk has carried an update.
func (s *copiedSequences) after(u tracking.SequenceUpdate) tracking.Sequence {
	return tracking.Sequence{Last: u.Sequence, Batches: s.held[u.Ref].BatchesAfter(u.Sequence, u.Batches)}
}

// correct returns the changes after which the mirror has a restore point's sequences.
func (s *copiedSequences) correct(sequences []archive.Sequence) (changes []tracking.SequenceUpdate) {
	wanted := make(map[string]tracking.Sequence, len(sequences))
	for _, q := range sequences {
		if has, ok := s.held[q.PublisherName]; !ok || has != wantedOf(q) {
			changes = append(changes, updateOf(q))
		}
		wanted[q.PublisherName] = wantedOf(q)
	}
	for publisherName := range s.held {
		if _, ok := wanted[publisherName]; !ok {
			changes = append(changes, tracking.SequenceUpdate{Ref: publisherName, Forget: true})
		}
	}
	s.held = wanted
	return changes
}

func wantedOf(q archive.Sequence) tracking.Sequence {
	return tracking.Sequence{Last: q.Sequence, Batches: q.Batches}
}

func updateOf(q archive.Sequence) tracking.SequenceUpdate {
	return tracking.SequenceUpdate{Ref: q.PublisherName, Sequence: q.Sequence, Batches: q.Batches}
}
