package archive

import (
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// rewinder works out the state of a stream at an earlier time.
//
// A sequence is a publisher's last publishing id, and each chunk records those of its publishers
// as marks. A sequence that is too high would make the stream drop new messages as duplicates. So
// where the marks are incomplete, a publisher gets a lower sequence or none.
type rewinder struct {
	until   chunk.Timestamp
	kept    *Digester
	dropped *Chunk // the first chunk after until
	marks   Marks
	// lowest is the lowest LSN from dropped on. LSNs begin again where a new log continues a lost one.
	lowest chunk.LSN
	keys   keyFinder
}

// keyFinder finds the first time from until on at which a compacted stream's chunks have the value of every key.
//
// A run of chunks must reach its horizon for that. And the chunk after it must have no thinned hole, because nothing tells
// when the messages in there were stored.
type keyFinder struct {
	horizon chunk.Offset
	newest  chunk.Timestamp // of the chunks so far
	lacks   bool            // the chunks up to until may lack keys
	found   bool
	from    chunk.Timestamp // if it is found
}

func (k *keyFinder) follow(c *Chunk, until chunk.Timestamp) {
	mayEndBefore := c.Timestamp > max(until, k.newest)
	hasAllKeys := c.Start() >= k.horizon && (!c.Thinned() || c.Hole == 0)
	switch {
	case k.found || !mayEndBefore:
	case hasAllKeys:
		k.found = true
		k.from = k.newest
	default:
		k.lacks = true
	}
	k.horizon = max(k.horizon, c.Thin.Horizon)
	k.newest = c.Timestamp
}

// allKeysFrom returns Contents.AllKeysFrom, given the whole file's description.
func (k *keyFinder) allKeysFrom(file *Description) chunk.Timestamp {
	switch {
	case !k.lacks:
		return 0
	case k.found:
		return k.from
	case file.LacksKeys():
		return Forever
	}
	return k.newest
}

// Marks follows the marks of consecutive chunks. Its zero value knows none.
type Marks struct {
	// Sequences holds each publisher's last mark, and under "" one whose alias (a short id for the
	// publisher's name) is unknown.
	Sequences map[string]uint64
	aliases   Aliases
}

// rememberedMax bounds the memory for a stream whose publishers keep changing their references.
const rememberedMax = 1 << 20

func newRewinder(first chunk.Offset, until chunk.Timestamp) *rewinder {
	return &rewinder{until: until, kept: NewDigester(first)}
}

// keeps takes the file's next chunk, and reports whether the stream had it at the time.
func (r *rewinder) keeps(c *Chunk) bool {
	r.keys.follow(c, r.until)
	switch {
	case r.until == Forever:
	case c.Timestamp <= r.until:
		_ = r.kept.Add(c) // the reader has checked the order
		r.marks.Follow(c)
	case r.dropped == nil:
		r.dropped = c
		r.lowest = c.LSN
	default:
		r.lowest = min(r.lowest, c.LSN)
	}
	return r.dropped == nil
}

// Follow takes the next chunk.
func (s *Marks) Follow(c *Chunk) {
	if s.aliases == nil {
		s.aliases = Aliases{}
		s.Sequences = map[string]uint64{}
	}
	if c.MarksLost || len(s.aliases) > rememberedMax {
		clear(s.aliases) // the lost marks may have redefined them
	}
	if len(s.Sequences) > rememberedMax {
		clear(s.Sequences)
	}
	for _, m := range c.Marks {
		s.Sequences[s.aliases.Resolve(m)] = m.Sequence
	}
}

// Aliases holds the publisher names that marks have defined.
type Aliases map[uint32]string

// Resolve takes the next mark, and returns its publisher's name, or "" if its alias is unknown.
func (a Aliases) Resolve(m Mark) string {
	if m.PublisherName == "" {
		return a[m.Alias]
	}
	if m.Alias != 0 {
		a[m.Alias] = m.PublisherName
	}
	return m.PublisherName
}

// sequencesBefore moves the newest sequences back to the time before an LSN. A publisher that has published since gets
// its value in earlier, or else no sequence.
func sequencesBefore(newest []Sequence, lsn chunk.LSN, earlier map[string]uint64) (list []Sequence) {
	for _, s := range newest {
		known := s.LSN < lsn
		if !known {
			s.Sequence, known = earlier[s.PublisherName]
		}
		if known {
			list = append(list, s)
		}
	}
	return list
}

// rewind removes from the contents the later deletions, and what refers to dropped messages.
func (r *rewinder) rewind(c *Contents) {
	c.UndoDeletionsAfter(r.until)
	if r.dropped == nil {
		return
	}
	c.AllKeysFrom = r.keys.allKeysFrom(&c.Description)
	c.Extent = r.kept.Extent()
	c.RewindOffsets()
	c.Sequences = sequencesBefore(c.Sequences, r.lowest, r.marks.Sequences)
}

// RewindOffsets moves the stored offsets beyond the stream's end back to its last message, or to the start. Those
// lose their metadata.
func (c *Contents) RewindOffsets() {
	for i, o := range c.Offsets {
		if o.ResumesAt() > c.Next {
			c.Offsets[i] = Offset{ConsumerName: o.ConsumerName, Offset: tracking.Before(c.Next), Use: o.Use}
		}
	}
}

// Lower moves each of the newest stored offsets back to an earlier one of the same consumer, but not before
// the stream's first message. A consumer without an earlier offset goes back to that message.
//
// A consumer may publish its results to another stream before it stores its offset. If that stream
// returns to an earlier time than the offset does, the results are lost and nobody repeats the work.
//
// Metadata can mark work as finished too, even while the offset stands still. So a consumer gets only its earlier
// metadata, and only with the earlier offset. It gets none if its metadata was cleared at that offset, as for a replay.
func Lower(newest, earlier []Offset, first chunk.Offset) []Offset {
	byName := make(map[string]Offset, len(earlier))
	for _, o := range earlier {
		byName[o.ConsumerName] = o
	}
	lowered := slices.Clone(newest)
	for i, o := range newest {
		old, existed := byName[o.ConsumerName]
		if !existed {
			old.Offset = tracking.AtStart
		}
		lowered[i] = o.lowerTo(old, first)
	}
	return lowered
}

// Overtaken names the consumers that Lower can't move back far enough, because messages that they have processed since
// the earlier time are deleted. Nobody repeats that work if its results are lost. The stream began at earlierFirst then.
func Overtaken(newest, earlier []Offset, earlierFirst, first chunk.Offset) (consumers []string) {
	resumed := make(map[string]chunk.Offset, len(earlier))
	for _, o := range earlier {
		resumed[o.ConsumerName] = o.ResumesAt()
	}
	for _, o := range newest {
		if max(resumed[o.ConsumerName], earlierFirst) < min(first, o.ResumesAt()) {
			consumers = append(consumers, o.Consumer())
		}
	}
	return consumers
}

func (o Offset) lowerTo(earlier Offset, first chunk.Offset) Offset {
	lowered := Offset{ConsumerName: o.ConsumerName, Offset: o.Offset, Use: o.Use}
	if at := max(earlier.ResumesAt(), first); at < o.ResumesAt() {
		lowered.Offset = tracking.Before(at)
	}
	cleared := o.Offset == earlier.Offset && !o.HasMetadata()
	if lowered.Offset == earlier.Offset && !cleared {
		lowered.Metadata = earlier.Metadata
	}
	return lowered
}

// Consumer returns the name for reports. It differs from ConsumerName for a remembered start.
func (o Offset) Consumer() string {
	name, _ := tracking.ConsumerOf(o.ConsumerName)
	return name
}

// HasRead reports whether the consumer has read some messages of a stream that begins at first. Only then can it be
// ahead of another stream.
func (o Offset) HasRead(first chunk.Offset) bool { return !o.AtStart() && o.Offset >= first }

// ResumesAt returns the offset that the consumer reads next.
func (o Offset) ResumesAt() chunk.Offset {
	if o.AtStart() {
		return 0
	}
	return max(o.Offset, o.Offset+1) // operators may store the highest number
}
