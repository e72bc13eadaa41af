package restoring

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/segstore/chunk"
)

// tail reads a stream backwards, to find its last chunk and its publishers' sequences without reading all of it.
//
// The chunks after the restore point raise its sequences. Their marks may name a publisher only by an alias,
// whose definition can be a whole segment earlier. But the restore point knows the chunk of each publisher's
// last message, and the mark in that chunk shows the alias too. So the search for a busy publisher ends soon.
type tail struct {
	plan  *Plan
	state *archive.Contents
	// saved has the restore point's publishers by their last marks.
	saved map[markAt]string

	last    *archive.Chunk
	raised  map[string]uint64
	unnamed map[uint32]uint64 // raised sequences by alias
	damaged []*Damage         // that the listing did not show
	packed  bool              // a chunk has a packed entry
}

type markAt struct {
	lsn      chunk.LSN
	sequence uint64
}

func newTail(p *Plan, state *archive.Contents) *tail {
	t := &tail{plan: p, state: state, saved: map[markAt]string{}, raised: map[string]uint64{}, unnamed: map[uint32]uint64{}}
	for _, q := range state.Sequences {
		t.saved[markAt{q.LSN, q.Sequence}] = q.PublisherName
	}
	return t
}

// read takes the last piece and all after the restore point, and then one at a time while an alias is unknown.
func (t *tail) read(ctx context.Context, pieces []piece) error {
	pieces = slices.Clone(pieces)
	slices.Reverse(pieces)
	count := max(1, lastIndex(pieces, func(o piece) bool { return o.Next > t.plan.sure })+1)
	for count > 0 && len(pieces) > 0 {
		for o, c := range t.plan.source.readAll(ctx, pieces[:count]) {
			if err := t.take(o, c); err != nil {
				return err
			}
		}
		pieces = pieces[count:]
		count = min(1, len(t.unnamed))
	}
	return nil
}

func (t *tail) take(o *piece, c content) error {
	if d, damaged := errors.AsType[*Damage](c.err); damaged || o.isGap() {
		clear(t.unnamed) // the missing chunks may have redefined them
		if damaged && o.flaw == "" {
			t.damaged = append(t.damaged, d)
		}
		return nil
	}
	if c.err != nil {
		return c.err
	}
	if t.plan.Basis == NoRestorePoint && t.last == nil {
		t.state.Description = c.Description
	}
	for _, one := range slices.Backward(c.chunks) {
		if one.BaseOffset < o.Next && o.First < one.Next() {
			t.follow(one)
		}
	}
	return nil
}

func (t *tail) follow(c *archive.Chunk) {
	if t.last == nil {
		t.last = c
	}
	t.packed = t.packed || c.Packed()
	unsaved := c.BaseOffset >= t.plan.sure
	for _, m := range slices.Backward(c.Marks) {
		later, sought := t.unnamed[m.Alias]
		if sought && !unsaved && m.PublisherName == "" {
			m.PublisherName = t.publisherOf(c, m)
		}
		switch {
		case sought && m.PublisherName != "":
			t.raise(m.PublisherName, later)
			delete(t.unnamed, m.Alias)
		case sought || !unsaved:
		case m.PublisherName != "":
			t.raise(m.PublisherName, m.Sequence)
		case m.Alias != 0:
			t.unnamed[m.Alias] = m.Sequence
		}
	}
	if c.MarksLost {
		clear(t.unnamed)
	}
}

// publisherOf returns the publisher whose sequence in the restore point comes from a mark, or "" if that is unsure.
func (t *tail) publisherOf(c *archive.Chunk, m archive.Mark) string {
	ambiguous := slices.ContainsFunc(c.Marks, func(other archive.Mark) bool { return other != m && other.Sequence == m.Sequence })
	if ambiguous || c.BaseOffset < t.state.LogFirst {
		return ""
	}
	return t.saved[markAt{c.LSN, m.Sequence}]
}

// raise keeps a publisher's first value, which is the newest.
func (t *tail) raise(publisherName string, sequence uint64) {
	if _, known := t.raised[publisherName]; !known {
		t.raised[publisherName] = sequence
	}
}

func (t *tail) sequences() (list []archive.Sequence) {
	for _, q := range t.state.Sequences {
		t.raise(q.PublisherName, q.Sequence)
	}
	for _, publisherName := range slices.Sorted(maps.Keys(t.raised)) {
		list = append(list, archive.Sequence{PublisherName: publisherName, Sequence: t.raised[publisherName]})
	}
	return list
}
