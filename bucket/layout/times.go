package layout

import (
	"fmt"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// TimesPrefix begins the key of a TimeNote.
const TimesPrefix = "times/"

// TimeNote has the highest of the records' own timestamps in one part, for Kafka's search by time. Only its key counts,
// so one list request reads a thousand. The part's own key can't have that field, because release 0.10 must still restore it.
//
// Most parts need no note: see NoteFor.
type TimeNote struct {
	Of      PartID
	Highest chunk.Timestamp
}

// PartID tells a part from all others that a folder may have had.
type PartID struct {
	Stream   chunk.Incarnation
	Next     chunk.Offset
	Epoch    chunk.Epoch
	Checksum uint32

	Generation catalog.Generation
}

// ID returns what the part's TimeNote names.
func (p Part) ID() PartID {
	return PartID{Stream: p.Stream, Next: p.Next, Epoch: p.Epoch, Checksum: p.Checksum, Generation: p.Generation}
}

// NoteFor returns a part's note, unless a search can go by its Time. oldest is when its first chunk was stored.
//
// That is so if the highest timestamp lies among the part's times of storing, as it does for live records. The search
// then skips no match. It may read a part in vain, but the next such part has a match.
func NoteFor(p Part, oldest, highest chunk.Timestamp) (_ TimeNote, needed bool) {
	return TimeNote{Of: p.ID(), Highest: max(highest, 0)}, highest < oldest || highest > p.Time
}

// Key returns the note's key.
func (n TimeNote) Key() string {
	return fmt.Sprintf("%s%020d-%020d-%08x-%020d", TimesIn(n.Of.Stream, n.Of.Generation), n.Of.Next, n.Of.Epoch, n.Of.Checksum, n.Highest)
}

// TimesIn is PartsIn for the parts' notes.
func TimesIn(stream chunk.Incarnation, g catalog.Generation) string {
	return TimesPrefix + stream.String() + "/" + generationText(g)
}

// TimesAfter is PartsAfter for the parts' notes.
func TimesAfter(stream chunk.Incarnation, g catalog.Generation, o chunk.Offset) string {
	return fmt.Sprintf("%s%020d.", TimesIn(stream, g), o)
}

// ParseTimeNote reverses TimeNote.Key.
func ParseTimeNote(key string) (TimeNote, bool) {
	f := fieldsOf(strings.Replace(strings.TrimPrefix(key, TimesPrefix), "/", "-", 1))
	stream := chunk.Incarnation(f.hex())
	generation, _ := f.generation()
	of := PartID{Stream: stream, Generation: generation, Next: chunk.Offset(f.count()), Epoch: chunk.Epoch(f.count()), Checksum: uint32(f.hex())}
	n := TimeNote{Of: of, Highest: chunk.Timestamp(f.count())}
	return n, n.Key() == key
}

// sweepTimes deletes the notes of released offsets, of former generations and of deleted streams, unless their parts stay.
// Any other note may belong to a part that is on its way, or that may return.
func (s *Survey) sweepTimes(w *Sweeping) {
	stays := map[PartID]bool{}
	for _, i := range s.Inventory.Streams() {
		for _, p := range s.Inventory.Of(i).AllParts() {
			stays[p.ID()] = true
		}
	}
	for _, key := range w.Delete {
		if p, is := ParsePart(key); is {
			delete(stays, p.ID())
		}
	}
	for _, n := range s.Inventory.Times {
		stream, live := s.After.Incarnation(n.Of.Stream)
		released := live && n.Of.Next <= stream.Stored.First
		before, existed := s.Before.Incarnation(n.Of.Stream)
		former := live && existed && over(n.Of.Generation, before) && n.Of.Generation != before.Stored.Generation
		deleted := !existsOrUndeletable(s.Before, n.Of.Stream) && !existsOrUndeletable(s.After, n.Of.Stream)
		if unused := released || former || deleted; unused && !stays[n.Of] {
			w.Delete = append(w.Delete, n.Key())
		}
	}
}
