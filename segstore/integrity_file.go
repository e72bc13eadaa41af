package segstore

import (
	"errors"
	"io"
	"io/fs"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/segfile"
)

// fileCheck is a file that is being read through.
type fileCheck struct {
	progress    *progress
	segments    *segmentList
	segment     *segment
	handle      *handle
	sealed      *manifest.Summary // nil for the unsealed one, of which synced bytes are read
	truncations uint64
	walk        *segfile.Walker
	sum         manifest.Summary
	next        chunk.LSN // the LSN and first offset that the next chunk must have
	offset      chunk.Offset
	done        bool
	err         error
	onlyChunk   bool // err is a bad chunk in the right file, so readers may take the others
}

// openFileCheck starts to verify a file. A file that has lost its name counts as damaged,
// even if it is still open.
func (g *Integrity) openFileCheck(s *segment) (*fileCheck, error) {
	_, err := g.folder.fs.Stat(s.path())
	if errors.Is(err, fs.ErrNotExist) {
		f := g.newFileCheck(s, nil)
		f.done = true
		f.err = err
		return f, nil
	}
	if err != nil {
		return nil, err
	}
	h, err := g.folder.handles.acquire(s)
	if err != nil {
		return nil, err
	}
	return g.newFileCheck(s, h), nil
}

func (g *Integrity) newFileCheck(s *segment, h *handle) *fileCheck {
	f := &fileCheck{
		progress: g.progress, segments: g.segments, segment: s, handle: h,
		sealed: s.summary.Load(), truncations: g.segments.truncations.Load(), next: s.name.FirstLSN, offset: s.base,
	}
	limit := s.synced.Load()
	if f.sealed != nil {
		limit = f.sealed.Size
	}
	f.walk = segfile.NewWalker(h, g.folder.inc, 0, limit, true)
	return f
}

func (f *fileCheck) release() {
	if f.handle != nil {
		f.segment.folder.handles.release(f.handle)
	}
}

// overtaken reports whether the log has dropped or truncated the file meanwhile, or has closed.
func (f *fileCheck) overtaken() bool {
	return f.segment.gone.Load() || f.truncations != f.segments.truncations.Load() || f.progress.closed()
}

// step reads one chunk, or at the end the footer, and returns the bytes it took.
func (f *fileCheck) step() int64 {
	if f.overtaken() {
		f.done = true
		return 0
	}
	h, _, _, _, err := f.walk.Next()
	switch {
	case errors.Is(err, io.EOF):
		f.done = true
		f.err = f.checkSummary()
		return 0
	case err != nil:
		f.done = true
		f.err = err
		f.onlyChunk = segfile.IsBadChunk(err) && f.sealed != nil && f.checkFooter() == nil
		return 0
	}
	f.sum.Add(&h, h.Epoch)
	f.next = h.LSN + 1
	f.offset = h.Next()
	return int64(h.Length())
}

// checkSummary compares a sealed file's footer and totals with MANIFEST.
func (f *fileCheck) checkSummary() error {
	want := f.sealed
	if want == nil {
		return nil
	}
	if err := f.checkFooter(); err != nil {
		return err
	}
	if f.sum.Size != want.Size || f.sum.Chain != want.Chain || f.sum.UserBytes != want.UserBytes || f.sum.Records != want.Records {
		return errors.New("chunks and MANIFEST's counts differ")
	}
	return nil
}

func (f *fileCheck) checkFooter() error {
	footer, err := segfile.ReadFooter(f.handle, f.segment.folder.inc, f.sealed.FileSize())
	if err == nil && !segfile.SameSummary(&footer, f.sealed) {
		return errors.New("footer differs from MANIFEST")
	}
	return err
}

// damage notes what is wrong with a file that was read, and returns it.
func (f *fileCheck) damage() *DamageError {
	if f.err == nil || f.overtaken() {
		return nil
	}
	s := f.segment
	d := &DamageError{File: s.path(), Position: f.walk.Position, Segment: s.name, First: f.next, Offset: f.offset, Cause: f.err}
	if f.sealed != nil {
		d.Last = f.sealed.LastLSN
		d.Next = f.sealed.NextOffset
	}
	if f.sealed != nil && !f.onlyChunk {
		s.reportDamage(&s.damage, d)
	} else {
		s.reportDamage(&s.found, d)
	}
	return d
}
