package osiris

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/segstore/chunk"
)

// A Step is what one chunk of RabbitMQ adds to a copy of its stream.
type Step struct {
	// Parts hold the messages, and each passes chunk.Content.Check. A tracking chunk has none, and a
	// chunk that is too large for Millrace has several.
	Parts []chunk.Content
	// Sequences count the messages up to the end of the last part. Without parts, they count those
	// before the chunk. Each reference occurs once.
	Sequences []Item
	// Offsets were stored by consumers. Each reference occurs once.
	Offsets []Item
}

// A Fold follows a log from any chunk on. Its zero value is ready.
type Fold struct {
	// Timestamp is that of the last part. RabbitMQ's timestamps can go back and Millrace's can't, so
	// Add raises a lower one to this value, and counts that in Raised.
	Timestamp chunk.Timestamp
	Raised    int

	started        bool
	next, position chunk.Offset
	ahead          []Item // sequences that wait for their messages
}

// matchAll stands in for RabbitMQ's Bloom filter, whose values are not known.
var matchAll = bytes.Repeat([]byte{0xff}, chunk.FilterLengthMin)

// Add folds the next chunk. The parts alias the data of c.Parts. After an error the Fold is unchanged.
// Errors: ErrNotConsecutive, ErrMalformed.
func (f *Fold) Add(c *Chunk) (Step, error) {
	if f.started && c.BaseOffset != f.next {
		return Step{}, fmt.Errorf("%w: a chunk begins at %d, and the previous one ends before %d", ErrNotConsecutive, c.BaseOffset, f.next)
	}
	step := Step{Offsets: lastOfEach(c.Offsets), Sequences: lastOfEach(c.Sequences)}
	if c.Type == chunk.User {
		timestamp := max(c.Timestamp, f.Timestamp)
		for _, part := range c.Parts {
			part.Timestamp = timestamp
			if c.Filtered {
				part.Filter = matchAll
			}
			if err := part.CheckFields(); err != nil {
				return Step{}, fmt.Errorf("%w: %w", ErrMalformed, err)
			}
			step.Parts = append(step.Parts, part)
		}
		if timestamp != c.Timestamp {
			f.Raised++
		}
		step.Sequences = lastOfEach(slices.Concat(f.ahead, c.Sequences))
		f.Timestamp = timestamp
		f.ahead = nil
	} else {
		// RabbitMQ writes a snapshot and its chunk together. If another tracking chunk follows, that
		// chunk was lost in a crash, and so its sequences count nothing.
		f.ahead = c.Ahead
	}
	f.started = true
	f.next = c.Next()
	f.position = c.Next()
	if len(f.ahead) > 0 {
		f.position = c.BaseOffset
	}
	return step, nil
}

// Position returns the offset at which a new Fold must begin in order to miss nothing. It is the offset after
// the last chunk, unless the sequences of a snapshot still wait for their messages.
func (f *Fold) Position() chunk.Offset { return f.position }

// lastOfEach returns the last item of each reference, in the order of the references.
func lastOfEach(items []Item) []Item {
	if len(items) < 2 {
		return items
	}
	items = slices.Clone(items)
	slices.Reverse(items)
	slices.SortStableFunc(items, func(a, b Item) int { return strings.Compare(a.Reference, b.Reference) })
	return slices.CompactFunc(items, func(a, b Item) bool { return a.Reference == b.Reference })
}

// Totals holds the stored offsets and sequences after a run of steps. Its zero value is ready.
type Totals struct {
	offsets, sequences latest
}

// Add applies the next step.
func (t *Totals) Add(s *Step) {
	t.offsets.set(s.Offsets)
	t.sequences.set(s.Sequences)
}

// Offsets returns the last stored offset of each reference, in the order of first appearance.
func (t *Totals) Offsets() []Item { return t.offsets.items }

// Sequences returns the last sequence of each publisher, in the order of first appearance.
func (t *Totals) Sequences() []Item { return t.sequences.items }

type latest struct {
	items []Item
	index map[string]int
}

func (l *latest) set(items []Item) {
	for _, item := range items {
		if at, ok := l.index[item.Reference]; ok {
			l.items[at] = item
			continue
		}
		if l.index == nil {
			l.index = map[string]int{}
		}
		l.index[item.Reference] = len(l.items)
		l.items = append(l.items, item)
	}
}
