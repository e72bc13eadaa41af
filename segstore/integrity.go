package segstore

import (
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/segfile"
)

// Integrity finds and reports the damage in one log, and repairs it or cuts it away.
type Integrity struct {
	log      *Log
	listener atomic.Pointer[func()]
	repaired uint64 // segments since the log was opened; guarded by log.mu
}

// OnDamage sets a function that is called whenever a read meets damage in the log, known or
// new, and when the log's folder is gone. Any goroutine may call f, so f must not block.
func (g *Integrity) OnDamage(f func()) { g.listener.Store(&f) }

func (g *Integrity) notify() {
	if f := g.listener.Load(); f != nil {
		(*f)()
	}
}

// Damaged lists the sealed segments that are known to be damaged, ascending.
func (g *Integrity) Damaged() (names []manifest.Name) {
	lay := g.log.layout.Load()
	if lay == nil {
		return nil // it is being opened
	}
	for _, s := range lay.segments {
		if s.summary.Load() != nil && s.knownDamage() != nil {
			names = append(names, s.name)
		}
	}
	return names
}

// count counts the segments that are known to be damaged, and the log's
// end if it is.
func (g *Integrity) count() (n int) {
	if lay := g.log.layout.Load(); lay != nil {
		for _, s := range lay.segments {
			if s.knownDamage() != nil {
				n++
			}
		}
	}
	if g.log.tailDamage() != nil {
		n++
	}
	return n
}

// Check verifies one segment as a scrub does, and records and returns its damage. It returns
// nil if the segment is intact or leaves the log meanwhile. Errors: ErrMissing, I/O errors.
func (g *Integrity) Check(file string) (*DamageError, error) {
	for _, s := range g.log.layout.Load().segments {
		if segfile.SegmentFile(s.name) != file {
			continue
		}
		f, err := openFileCheck(s)
		if err != nil {
			return nil, err
		}
		defer f.release()
		for !f.done {
			f.step()
		}
		return f.damage(), nil
	}
	return nil, fmt.Errorf("check %s: %w", file, ErrMissing)
}

// checkFilesExist marks each segment whose file is missing as damaged. A missing folder
// poisons the log.
func (g *Integrity) checkFilesExist() {
	l := g.log
	lay := l.layout.Load()
	if lay == nil || l.closed() {
		return
	}
	found, err := l.store.fs.List(l.dir)
	if errors.Is(err, fs.ErrNotExist) && !l.closed() {
		err = l.wrap("look", &fs.PathError{Op: "find", Path: l.dir, Err: ErrGone})
		_ = l.poisonIf(err, err)
		g.notify()
	}
	if err != nil {
		return // the next read or write reports other errors
	}
	there := make(map[string]bool, len(found))
	for _, e := range found {
		there[e.Name] = true
	}
	for _, s := range lay.segments {
		if there[segfile.SegmentFile(s.name)] || s.knownDamage() != nil {
			continue
		}
		f := newFileCheck(s, nil)
		f.err = fmt.Errorf("%w: %w", ErrGone, fs.ErrNotExist)
		f.damage()
	}
}

// DamagedAbove returns known damage above the chunk n, or nil. No other replica need have
// the chunks above the known commit, so damage there leaves the tail unproven (A7). A sealed
// segment counts as a whole if it reaches above n. In the unsealed one, the damaged chunk
// must lie above n, or the whole file must be gone.
func (g *Integrity) DamagedAbove(n chunk.LSN) *DamageError {
	for _, s := range g.segmentsAbove(n) {
		if d := s.knownDamage(); s.damagedAbove(d, n) {
			return d
		}
	}
	return nil
}

// CheckAbove is DamagedAbove, but it also reads every segment that reaches above n to find
// new damage. It may return I/O errors.
func (g *Integrity) CheckAbove(n chunk.LSN) (*DamageError, error) {
	for _, s := range g.segmentsAbove(n) {
		d := s.knownDamage()
		if !s.damagedAbove(d, n) {
			var err error
			if d, err = g.Check(segfile.SegmentFile(s.name)); err != nil {
				return nil, err
			}
		}
		if s.damagedAbove(d, n) {
			return d, nil
		}
	}
	return nil, nil
}

func (s *segment) damagedAbove(d *DamageError, n chunk.LSN) bool {
	return d != nil && (s.summary.Load() != nil || d.First > n || errors.Is(d.Cause, fs.ErrNotExist))
}

// segmentsAbove returns the segments that may hold chunks above n, the unsealed one
// always.
func (g *Integrity) segmentsAbove(n chunk.LSN) (above []*segment) {
	lay := g.log.layout.Load()
	if lay == nil {
		return nil
	}
	for _, s := range lay.segments {
		if sum := s.summary.Load(); sum == nil || sum.LastLSN > n {
			above = append(above, s)
		}
	}
	return above
}

// DropFrom drops a damaged sealed segment, or the damaged chunks of the unsealed one, and
// everything after them. DropDamaged does the same with the log's end. It is for a replica
// that is set aside and that a leader is about to fill again. A copy of the file's readable
// part goes to quarantine. Mark and known commit are lowered to the chunk before the damage,
// so the log must be opened again afterwards. Mutator.
func (g *Integrity) DropFrom(d *DamageError) (Recovery, error) {
	l := g.log
	n := d.Segment.FirstLSN - 1
	if l.writer.active != nil && l.writer.active.name == d.Segment {
		n = d.First - 1
	}
	if err := l.store.quarantineCopy(d.File, true); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Recovery{}, l.wrap("keep a copy of the damaged file", err)
	}
	if err := l.store.syncer.Await(func(done func(error)) { l.store.journal.Lower(l.inc, n, done) }); err != nil {
		return Recovery{}, l.wrap("lower the known commit", err)
	}
	l.commit.Store(min(l.commit.Load(), uint64(n)))
	return l.Truncate(n)
}

// DropDamaged cuts off the damaged end of the log. It copies the file to quarantine, cuts
// after the last good chunk, and lowers the mark and the known commit to it. Use it on a
// replica that is set aside and that a leader will fill again, or when no other copy exists.
// The journal still lists the replica as damaged. Mutator.
func (g *Integrity) DropDamaged() (Recovery, error) {
	l := g.log
	var d *DamageError
	if err := l.Err(); !errors.As(err, &d) {
		return Recovery{Tail: l.Durable()}, err
	}
	n := l.Tail().LSN
	if d.File != l.dir { // otherwise the file is missing
		if err := l.store.quarantineCopy(d.File, false); err != nil {
			return Recovery{}, l.wrap("keep a copy of the damaged file", err)
		}
	}
	l.commit.Store(uint64(min(l.Commit(), n)))
	if err := l.records.append(&manifest.Record{Kind: manifest.KindCut, LSN: n}); err != nil {
		return Recovery{}, l.poisonIf(l.wrap("note the cut", err), err)
	}
	return l.reload("drop the damaged end", n)
}
