package segstore

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/keys"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/plan"
)

// TableBytesDefault bounds the table of a round's dirty keys. It holds 5.7 million; more take further passes.
const TableBytesDefault = 128 << 20

// round is one pass of the cleaner over a log's first segments. It first marks the replaced messages, and then thins: it
// rewrites the segments, oldest first.
//
// A round can take minutes, and the bound on stored offsets can't wait that long. So compaction may still drop the tracking
// of its segments, and retention may still delete them. Both leave the messages' numbers valid. A merge or a repair would
// not, so merges leave these segments alone, and a repair ends the round.
type round struct {
	config  plan.CleanerConfig
	horizon chunk.Offset
	changes uint64 // Cleaner.changes at its start
	// segments are the round's as it found them, and first has the number of each one's first message, and then the total.
	segments []manifest.Summary
	first    []uint64
	dropped  atomic.Bool

	sieve   *keys.Sieve // set once the marks are complete
	swept   int         // segments that are behind it
	skipped bool        // one of them did not fit on the disk
}

func newRound(config plan.CleanerConfig, segments []manifest.Summary, changes uint64) *round {
	r := &round{config: config, horizon: segments[len(segments)-1].NextOffset, changes: changes, segments: slices.Clone(segments), first: []uint64{0}}
	for i := range segments {
		r.first = append(r.first, r.first[i]+segments[i].Records)
	}
	return r
}

// locate returns the index in a layout of the round's segment i, or -1 if retention has deleted it.
//
// Error: ErrStale.
func (r *round) locate(lay *layout, i int) (int, error) {
	want := &r.segments[i]
	if want.LastLSN < lay.start.LSN {
		return -1, nil
	}
	if at := lay.holding(want.FirstLSN); at >= 0 {
		now := lay.segments[at].summary.Load()
		if now != nil && now.FirstLSN == want.FirstLSN && now.LastLSN == want.LastLSN && now.Records == want.Records {
			return at, nil
		}
	}
	return 0, ErrStale
}

// marking is the job that finds a round's replaced messages. It reads the dirty segments and then the clean ones, once for
// each slice of the keys.
type marking struct {
	cleaner    *Cleaner
	round      *round
	tableBytes int64

	marker *keys.Marker
	marks  *keys.Marks
	dirty  int // the first dirty segment
	read   int // segments that this pass has finished

	walk   sourceWalk
	number uint64 // of the walk's next message
}

func (m *marking) Step(bytes int64) (read int64, done bool, err error) {
	r := m.round
	if m.marker == nil && m.marks == nil {
		m.dirty = plan.FirstDirty(r.segments)
		all := r.first[len(r.segments)]
		m.marker, err = keys.NewMarker(all, all-r.first[m.dirty], m.tableBytes)
	}
	for read < bytes && m.marks == nil && err == nil {
		if r.dropped.Load() {
			return read, false, ErrStale
		}
		var n int64
		n, err = m.step((m.dirty + m.read) % len(r.segments))
		read += n
	}
	return read, m.marks != nil, err
}

// step goes on by one chunk of the round's segment i, or to the next segment.
func (m *marking) step(i int) (read int64, _ error) {
	r := m.round
	if m.walk.Walker == nil {
		return 0, m.open(i)
	}
	h, head, data, at, err := m.walk.Next()
	switch {
	case errors.Is(err, io.EOF) && m.number == r.first[i+1]:
		m.endSegment()
		return 0, nil
	case errors.Is(err, io.EOF) || err == nil && m.number+uint64(h.Messages()) > r.first[i+1]:
		err = fmt.Errorf("%w: the segment does not have %d messages", chunk.ErrMalformed, r.segments[i].Records)
	case err == nil && h.Type == chunk.User:
		err = m.marker.Read(new(chunk.ContentOf(&h, head, data)), m.number, i >= m.dirty)
		m.number += uint64(h.Messages())
	}
	if err != nil {
		return 0, m.walk.file.segment.diagnose(at, 0, 0, err)
	}
	return int64(h.Length()), nil
}

func (m *marking) open(i int) error {
	list := m.cleaner.planner.segments
	lay := list.layout.Load()
	at, err := m.round.locate(lay, i)
	if err != nil {
		return err
	}
	if at < 0 || m.round.segments[i].Records == 0 {
		m.endSegment()
		return nil
	}
	s := lay.segments[at]
	if err := m.walk.open(s); err != nil {
		if list.layout.Load() != lay {
			return nil // the next step looks again
		}
		return s.diagnose(0, 0, 0, err)
	}
	m.number = m.round.first[i]
	return nil
}

func (m *marking) endSegment() {
	m.walk.close()
	if m.read++; m.read < len(m.round.segments) {
		return
	}
	m.read = 0
	if m.marks = m.marker.EndPass(); m.marks != nil {
		m.marker = nil
	}
}

func (m *marking) Install() error {
	m.round.sieve = &keys.Sieve{Marks: m.marks, Horizon: m.round.horizon}
	return nil
}

func (m *marking) Abandon()         { m.walk.close() }
func (m *marking) failed(err error) { m.cleaner.failRound(m.round, err) }

// failRound notes the error of a round's job, unless that round is over.
func (c *Cleaner) failRound(r *round, err error) {
	if !r.dropped.Load() {
		c.fail(err)
	}
}
