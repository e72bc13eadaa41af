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

// Integrity finds, reports and repairs damage (corrupt or missing data) in one log. Log.DropFrom
// and Log.DropDamaged truncate what can't be repaired.
type Integrity struct {
	folder   *folder
	progress *progress
	segments *segmentList
	replan   *planTrigger
	repaired atomic.Uint64 // segments since the log was opened
}

// OnDamage sets a function that is called whenever a read meets damage in the log, known or
// new, and when the log's folder is gone. Any goroutine may call f, so f must not block.
func (g *Integrity) OnDamage(f func()) { g.folder.alarm.listener.Store(&f) }

// Damaged lists the sealed segments that are known to be damaged, ascending.
func (g *Integrity) Damaged() (names []manifest.Name) {
	for _, s := range g.segments.all() {
		if s.summary.Load() != nil && s.knownDamage() != nil {
			names = append(names, s.name)
		}
	}
	return names
}

// count counts the segments that are known to be damaged, and the log's
// end if it is.
func (g *Integrity) count() (n int) {
	for _, s := range g.segments.all() {
		if s.knownDamage() != nil {
			n++
		}
	}
	if g.progress.tailDamage() != nil {
		n++
	}
	return n
}

// Check verifies one segment as the background scrub does, and records and returns its
// damage. It returns nil if the segment is intact or leaves the log meanwhile. Errors:
// ErrMissing, I/O errors.
func (g *Integrity) Check(file string) (*DamageError, error) {
	for _, s := range g.segments.all() {
		if segfile.SegmentFile(s.name) != file {
			continue
		}
		f, err := g.openFileCheck(s)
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
// makes the log refuse all further chunks.
func (g *Integrity) checkFilesExist() {
	lay := g.segments.layout.Load()
	if lay == nil || g.progress.closed() {
		return
	}
	found, err := g.folder.fs.List(g.folder.dir)
	if errors.Is(err, fs.ErrNotExist) && !g.progress.closed() {
		err = g.folder.wrap("look", &fs.PathError{Op: "find", Path: g.folder.dir, Err: ErrGone})
		_ = g.progress.poisonIf(err, err)
		g.folder.alarm.notify()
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
		f := g.newFileCheck(s, nil)
		f.err = fmt.Errorf("%w: %w", ErrGone, fs.ErrNotExist)
		f.damage()
	}
}

// DamagedAbove returns known damage above the chunk n, or nil. No other replica need have
// the chunks above the known commit, so damage there means that this replica can't prove
// what it has acknowledged (rule A7 in replication/PROTOCOL.md). A sealed segment counts as
// a whole if it reaches above n. In the unsealed one, the damaged chunk must lie above n, or
// the whole file must be gone.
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
	for _, s := range g.segments.all() {
		if sum := s.summary.Load(); sum == nil || sum.LastLSN > n {
			above = append(above, s)
		}
	}
	return above
}
