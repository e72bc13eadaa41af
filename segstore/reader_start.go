package segstore

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
)

// SpecKind says where a Reader starts.
type SpecKind uint8

const (
	// First is the oldest chunk in the log, or in its History.
	First SpecKind = iota + 1
	// Last is the last committed user chunk. Without one, it equals Next.
	Last
	// Next is the place after everything written so far.
	Next
	// AtOffset is the chunk that holds Spec.Offset, or the next chunk if no message has that
	// offset. It equals First for an offset before the log, and Next for one after it.
	AtOffset
	// AtTimestamp is the first chunk not older than Spec.Timestamp. Without one, it equals
	// Next.
	AtTimestamp
	// LastCached is Last for a caller that must not wait for the disk. Attach returns ErrNotReady
	// unless the chunk is in memory.
	LastCached
)

func (k SpecKind) String() string {
	switch k {
	case First:
		return "first"
	case Last, LastCached:
		return "last"
	case Next:
		return "next"
	case AtOffset:
		return "offset"
	case AtTimestamp:
		return "timestamp"
	}
	return fmt.Sprintf("spec %d", uint8(k))
}

// Spec names the place where a Reader starts. Offset and Timestamp count only
// for their kinds.
type Spec struct {
	Kind      SpecKind
	Offset    chunk.Offset
	Timestamp chunk.Timestamp
}

func (s Spec) String() string {
	switch s.Kind {
	case AtOffset:
		return "offset " + s.Offset.String()
	case AtTimestamp:
		return fmt.Sprintf("timestamp %d", s.Timestamp)
	}
	return s.Kind.String()
}

// Attach returns a Reader of user chunks, the ones with messages, that starts where spec says. Only
// Last depends on commit; the other places depend on what the log holds now. Attach opens one
// segment at most.
//
// Errors: ErrClosed, I/O errors, or a *DamageError if the search meets new damage. If the start
// lies in a segment that is already known to be unreadable, Attach succeeds and the first read
// fails.
func (l *Log) Attach(spec Spec, commit chunk.LSN) (*Reader, error) {
	r := l.newReader()
	r.history = &l.history
	if err := r.lookUp(func() error { return r.seek(spec, commit) }); err != nil {
		return nil, l.folder.wrap("attach at "+spec.String(), err)
	}
	return r, nil
}

func (l *Log) newReader() *Reader {
	return &Reader{progress: &l.progress, segments: &l.segments, cache: &l.cache}
}

// triesMax bounds the attempts of one search. Each retry means that a file has changed.
const triesMax = 100

// lookUp runs a search for a position in the log, each time with a fresh Reader. It blocks
// truncations meanwhile: during one, the tail, the layout (the list of segments) and the files
// disagree. Retention and compaction may still replace a file, and then the search starts
// again.
func (r *Reader) lookUp(search func() error) error {
	err := errMoved
	r.segments.betweenTruncations(func() {
		for tries := 0; errors.Is(err, errMoved) && tries < triesMax; tries++ {
			if r.progress.closed() {
				err = ErrClosed
				return
			}
			*r = Reader{progress: r.progress, segments: r.segments, cache: r.cache, history: r.history, truncations: r.segments.truncations.Load()}
			err = search()
		}
	})
	return err
}

func (r *Reader) seek(spec Spec, commit chunk.LSN) error {
	tail, next := r.progress.end() // read first, so that the layout covers it
	lay := r.segments.layout.Load()
	if entered, err := r.seekHistory(spec, lay.start.Offset, next); entered || err != nil {
		return err
	}
	// Next, and the fallback of the others.
	r.lsn = tail.LSN + 1
	r.offset = next
	var err error
	switch spec.Kind {
	case First:
		r.lsn = lay.start.LSN
		r.offset = lay.start.Offset
	case Last:
		err = r.toLast(lay, commit)
	case LastCached:
		if !r.toLastCached(lay, commit) {
			return ErrNotReady
		}
	case AtOffset:
		r.split.from = min(spec.Offset, next)
		switch {
		case spec.Offset < lay.start.Offset:
			r.lsn = lay.start.LSN
			r.offset = lay.start.Offset
		case spec.Offset < next:
			err = r.toOffset(lay, spec.Offset)
		}
	case AtTimestamp:
		err = r.toTimestamp(lay, spec.Timestamp)
	}
	if r.seekDetour(spec, err) {
		return nil
	}
	if safe := max(commit, r.progress.Commit()); r.lsn > safe && spec.Kind != First {
		spec.Offset = min(spec.Offset, next)
		if spec.Kind == AtTimestamp && r.lsn > tail.LSN {
			spec.Kind = Next
		}
		r.pending = &pendingStart{spec: spec, tail: tail, safe: safe, truncations: r.truncations}
	}
	return err
}

// pendingStart is the start of a Reader that was attached above the commit. A new leader may
// replace that part of the log, and the Reader's LSN then belongs to other offsets. So after a
// truncation, the Reader goes back to the commit and looks for its first chunk again.
type pendingStart struct {
	spec        Spec
	tail        chunk.Tail // of the log when the Reader was attached
	safe        chunk.LSN  // no truncation removes this chunk
	truncations uint64
}

// reachedBy reports whether a user chunk is at or after the start.
func (p *pendingStart) reachedBy(h *chunk.Header) bool {
	switch p.spec.Kind {
	case AtOffset:
		return h.Next() > p.spec.Offset
	case AtTimestamp:
		return h.Timestamp >= p.spec.Timestamp
	}
	return h.LSN > p.tail.LSN || h.Epoch > p.tail.Epoch
}

// rewindAfterTruncation moves a Reader with a pending start back if the log was truncated.
func (r *Reader) rewindAfterTruncation() {
	if p := r.pending; p != nil && p.truncations != r.segments.truncations.Load() {
		p.truncations = r.segments.truncations.Load()
		r.lsn = p.safe + 1
		r.anchored = false
		r.forgetPlace()
	}
}

// AttachLSN returns a Reader of all chunks from an LSN on, including control chunks, which
// hold no messages. A leader reads from it for followers that catch up.
func (l *Log) AttachLSN(lsn chunk.LSN) *Reader {
	r := l.newReader()
	r.includesControl = true
	r.verifyAll = true
	r.lsn = lsn
	return r
}

// OffsetAfter returns the offset of the first record after the chunk lsn. That chunk is in
// the log, or directly before its start.
func (l *Log) OffsetAfter(lsn chunk.LSN) (o chunk.Offset, err error) {
	r := l.newReader()
	err = r.lookUp(func() (err error) {
		o, err = r.offsetAfter(lsn)
		return err
	})
	return o, err
}

// TimestampAt returns the timestamp of the user chunk that holds an offset, and the first
// offset after that chunk. An offset gap counts as part of the chunk after it. ok is false if
// no chunk holds the offset. Only chunk heads are read.
//
// Errors: a *DamageError, ErrClosed, I/O errors.
func (l *Log) TimestampAt(o chunk.Offset) (at chunk.Timestamp, until chunk.Offset, ok bool, err error) {
	var h chunk.Header
	r := l.newReader()
	err = r.lookUp(func() (err error) {
		h, ok, err = r.headAt(o)
		return err
	})
	if err != nil {
		err = l.folder.wrap("look for offset "+o.String(), err)
	}
	return h.Timestamp, h.Next(), ok, err
}

func (r *Reader) headAt(o chunk.Offset) (h chunk.Header, ok bool, err error) {
	_, next := r.progress.end() // read first, so that the layout covers it
	lay := r.segments.layout.Load()
	if o < lay.start.Offset || o >= next {
		return h, false, nil
	}
	i := lay.at(o)
	if i < 0 {
		return h, false, nil
	}
	r.segment = lay.segments[i]
	if d := r.segment.damage.Load(); d != nil {
		return h, false, d
	}
	at, h, err := r.segment.find(
		func(e segfile.IndexEntry) bool { return e.Base <= o },
		func(h *chunk.Header) bool { return h.Type == chunk.User && h.Next() > o })
	switch {
	case errors.Is(err, io.EOF):
		return h, false, errMoved // it was truncated, or replaced, meanwhile
	case err != nil:
		return h, false, r.diagnoseAt(r.segment, at, err)
	}
	return h, true, nil
}

func (r *Reader) offsetAfter(lsn chunk.LSN) (chunk.Offset, error) {
	tail, next := r.progress.end()
	lay := r.segments.layout.Load()
	switch {
	case lsn >= tail.LSN:
		return next, nil
	case lsn < lay.start.LSN:
		return lay.start.Offset, nil
	}
	r.lsn = lsn + 1
	defer r.Rest()
	if err := r.locate(); err != nil || r.segment == nil {
		return r.segments.layout.Load().start.Offset, cmp.Or(errors.Join(err, r.progress.tailDamage()), r.progress.Err(), errMoved)
	}
	if sum := r.segment.summary.Load(); sum != nil && r.position >= sum.Size {
		return sum.NextOffset, nil // compaction has dropped the rest
	}
	h, _, err := r.head()
	if err != nil {
		return 0, r.diagnose(err)
	}
	return h.Start(), nil
}

// locate finds the place of the Reader's LSN. It leaves segment nil where the
// log has no such chunk now.
func (r *Reader) locate() error {
	if truncations := r.segments.truncations.Load(); r.truncations != truncations {
		r.truncations = truncations
		r.anchored = false
	}
	lay := r.segments.layout.Load()
	if r.lsn < lay.start.LSN {
		if r.offset < lay.start.Offset {
			if h := r.historyBelow(lay.start.Offset); h != nil {
				r.enter(h)
				return nil
			}
			r.jumps++
			r.offset = lay.start.Offset
		}
		r.lsn = lay.start.LSN
	}
	i := lay.holding(r.lsn)
	if i < 0 || lay.segments[i].gone.Load() {
		if r.segments.layout.Load() != lay {
			return errMoved // another file holds it by now
		}
		return nil
	}
	s := lay.segments[i]
	if sum := s.summary.Load(); sum != nil && r.lsn > sum.LastLSN {
		return r.progress.tailDamage()
	}
	if r.lsn == s.name.FirstLSN || s.damage.Load() != nil {
		r.arrive(s, 0)
		return nil
	}
	at, _, err := s.find(
		func(e segfile.IndexEntry) bool { return e.LSN <= r.lsn },
		func(h *chunk.Header) bool { return h.LSN >= r.lsn })
	r.arrive(s, at)
	if err != nil && !errors.Is(err, io.EOF) {
		return r.diagnose(err)
	}
	return nil
}

func (r *Reader) arrive(s *segment, position int64) {
	r.segment = s
	r.position = position
	r.verified = checkedRunFrom(position)
}

// start places the Reader at a chunk.
func (r *Reader) start(s *segment, at int64, h *chunk.Header) {
	r.arrive(s, at)
	r.lsn = h.LSN
	r.offset = h.BaseOffset
}

// startDamaged places the Reader at the head of a segment that can't be read, so
// that Next says so.
func (r *Reader) startDamaged(s *segment) bool {
	if s.damage.Load() == nil {
		return false
	}
	r.arrive(s, 0)
	r.lsn = s.name.FirstLSN
	r.offset = s.base
	return true
}

func (r *Reader) toOffset(lay *layout, o chunk.Offset) error {
	i := lay.at(o)
	if i < 0 {
		return nil
	}
	return r.startIn(lay.segments[i],
		func(e segfile.IndexEntry) bool { return e.Base <= o },
		func(h *chunk.Header) bool { return h.Type == chunk.User && h.Next() > o })
}

func (r *Reader) toTimestamp(lay *layout, t chunk.Timestamp) error {
	for _, s := range lay.segments {
		if users, last := r.lastUser(s); users == 0 || last < t {
			continue
		}
		return r.startIn(s,
			func(e segfile.IndexEntry) bool { return e.Timestamp < t },
			func(h *chunk.Header) bool { return h.Type == chunk.User && h.Timestamp >= t })
	}
	return nil
}

// startIn places the Reader at the segment's first wanted chunk. The caller knows from the
// summary that there is one.
func (r *Reader) startIn(s *segment, before func(segfile.IndexEntry) bool, wanted func(*chunk.Header) bool) error {
	if r.startDamaged(s) {
		return nil
	}
	at, h, err := s.find(before, wanted)
	if errors.Is(err, io.EOF) {
		if s.summary.Load() == nil {
			return errMoved // it was truncated meanwhile
		}
		err = fmt.Errorf("%w: it does not hold the chunk looked for", chunk.ErrMalformed)
	}
	if err != nil {
		return r.diagnoseAt(s, at, err)
	}
	r.start(s, at, &h)
	return nil
}

// lastUser returns how many user chunks the segment holds and the timestamp of the last one.
func (r *Reader) lastUser(s *segment) (users uint64, last chunk.Timestamp) {
	if sum := s.summary.Load(); sum != nil {
		return sum.UserChunks, sum.LastTimestamp // avoids copying the summary, because a search visits thousands of segments
	}
	sum, _ := r.progress.summaryOf(s)
	return sum.UserChunks, sum.LastTimestamp
}

// toLast places the Reader at the last user chunk that is not above the commit.
func (r *Reader) toLast(lay *layout, commit chunk.LSN) error {
	if r.toLastCached(lay, commit) {
		return nil
	}
	for i := lay.holding(commit); i >= 0; i-- {
		s := lay.segments[i]
		sum, _ := r.progress.summaryOf(s)
		if sum.UserChunks == 0 || sum.FirstLSN != s.name.FirstLSN {
			continue
		}
		if r.startDamaged(s) {
			return nil
		}
		at, h, err := s.lastAt(&sum, commit)
		switch {
		case errors.Is(err, io.EOF):
			continue // its user chunks are all above the commit
		case err != nil:
			return r.diagnoseAt(s, at, err)
		}
		r.start(s, at, &h)
		r.offset = h.ID()
		return nil
	}
	return nil
}

// lastCachedMax bounds the chunks that toLastCached walks back through in the cache. If none of
// them holds messages, it is faster to find the last user chunk from the segment's summary.
const lastCachedMax = 16

// toLastCached places the Reader at the last committed user chunk, if the cache has it. This must
// be cheap: Deliver frames name that chunk, so every connection that is slightly behind looks it up
// after each commit.
func (r *Reader) toLastCached(lay *layout, commit chunk.LSN) (found bool) {
	for lsn := commit; !found && lsn >= lay.start.LSN && commit-lsn < lastCachedMax; lsn-- {
		c := r.cache.get(lsn)
		if c == nil {
			return false
		}
		found = c.Header.Type == chunk.User
		if found {
			r.start(c.segment, c.position, &c.Header)
			r.offset = c.Header.ID()
		}
		c.Release()
	}
	return found
}

// lastAt finds the segment's last user chunk at or below an LSN, or returns io.EOF. Usually
// that is its very last user chunk. Otherwise lastAt searches backwards through the index.
func (s *segment) lastAt(sum *manifest.Summary, lsn chunk.LSN) (at int64, h chunk.Header, err error) {
	w, x, err := s.walk()
	if err != nil {
		return 0, h, err
	}
	defer w.release()
	w.Position = sum.LastUser
	if h, _, _, at, err = w.Next(); err != nil || h.LSN <= lsn {
		return at, h, err
	}
	until := at
	i, _ := segfile.Search(x, func(e segfile.IndexEntry) bool { return e.LSN <= lsn })
	for ; i >= 0; i-- {
		from := x.At(i).Position
		found := false
		for w.Position = from; w.Position < until; {
			g, _, _, position, err := w.Next()
			if err != nil {
				return position, h, err
			}
			if g.Type == chunk.User && g.LSN <= lsn {
				h = g
				at = position
				found = true
			}
		}
		if found {
			return at, h, nil
		}
		until = from
	}
	return 0, h, io.EOF
}

// headWalkers keeps the buffers of searches, which would otherwise allocate 64 KiB each.
var headWalkers = sync.Pool{New: func() any { return new(segfile.Walker) }}

// segmentWalk is a walker over a segment's file, which stays open meanwhile.
type segmentWalk struct {
	*segfile.Walker
	handles *handles
	file    *handle
}

func (w *segmentWalk) release() {
	w.handles.release(w.file)
	headWalkers.Put(w.Walker)
}

// walk opens the segment and its index.
func (s *segment) walk() (*segmentWalk, segfile.Index, error) {
	hs := s.folder.handles
	h, err := hs.acquire(s)
	if err != nil {
		return nil, nil, err
	}
	w := &segmentWalk{Walker: headWalkers.Get().(*segfile.Walker), handles: hs, file: h}
	w.Reset(h, s.folder.inc, 0, s.end.Load(), false)
	x, err := s.index(w.Walker)
	if err != nil {
		w.release()
		return nil, nil, err
	}
	return w, x, nil
}

// find returns the first wanted chunk and its position. The search starts at the last index
// entry for which indexed is true, so no wanted chunk may precede such an entry.
//
// An unsealed segment can't be repaired yet, but its leader must still serve followers. So
// find skips a bad chunk there, if the next chunk is unwanted and indexed is true for it.
// Otherwise the bad chunk may have been the first match.
//
// Errors: io.EOF if there is none, chunk.ErrMalformed where the file is not this
// segment's, those of the walker. The position is then that of the bad chunk.
func (s *segment) find(indexed func(segfile.IndexEntry) bool, wanted func(*chunk.Header) bool) (at int64, h chunk.Header, err error) {
	w, x, err := s.walk()
	if err != nil {
		return 0, h, err
	}
	defer w.release()
	_, w.Position = segfile.Search(x, indexed)
	var skippedErr error // of a bad chunk right before
	var skippedAt int64
	for {
		h, _, _, at, err = w.Next()
		switch {
		case segfile.IsBadChunk(err) && s.summary.Load() == nil && w.Resume(at+1):
			skippedErr = err
			skippedAt = at
		case err != nil:
			return at, h, err
		case !s.mayHold(&h):
			return at, h, fmt.Errorf("%w: chunk %d is not of this segment", chunk.ErrMalformed, h.LSN)
		case skippedErr == nil:
			if wanted(&h) {
				return at, h, nil
			}
		case wanted(&h) || !indexed(segfile.IndexEntry{Base: h.Start(), LSN: h.LSN, Timestamp: h.Timestamp}):
			return skippedAt, h, skippedErr
		default:
			skippedErr = nil
		}
	}
}

// diagnoseAt classifies the error of a search that has failed at a file position. It first works
// out which chunk lies there, because damage above the commit makes the replica non-voting. If it
// can't tell in an unsealed segment, it assumes the worst case, the newest chunk.
func (r *Reader) diagnoseAt(s *segment, position int64, cause error) error {
	r.arrive(s, position)
	var known bool
	r.lsn, r.offset, known = s.dueAt(position)
	if !known && s.summary.Load() == nil {
		tail, _ := r.progress.end()
		r.lsn = max(r.lsn, tail.LSN)
	}
	return r.diagnose(cause)
}

// dueAt returns the LSN and offset that follow the chunks before a position. If a bad range
// reaches up to the position, they are those of that range's start, and known is false.
func (s *segment) dueAt(position int64) (lsn chunk.LSN, offset chunk.Offset, known bool) {
	lsn = s.name.FirstLSN
	offset = s.base
	w, x, err := s.walk()
	if err != nil {
		return lsn, offset, position == 0
	}
	defer w.release()
	if i, at := segfile.Search(x, func(e segfile.IndexEntry) bool { return e.Position <= position }); i >= 0 {
		lsn = x.At(i).LSN
		offset = x.At(i).Base
		w.Position = at
	}
	for w.Position < position {
		h, _, _, at, err := w.Next()
		if err == nil {
			lsn = h.LSN + 1
			offset = h.Next()
		} else if !w.Resume(at+1) || w.Position >= position {
			return lsn, offset, false
		}
	}
	return lsn, offset, true
}

// index returns the segment's index from memory or from its file. If the file is unusable,
// index rebuilds it from the chunk heads.
func (s *segment) index(w *segfile.Walker) (segfile.Index, error) {
	if x := s.sparse.Load(); x != nil {
		return x, nil
	}
	sum := s.summary.Load() // set before sparse is cleared
	fsys := s.folder.fs
	if b, err := vfs.ReadFile(fsys, s.indexPath()); err == nil {
		if x, err := segfile.DecodeIndex(s.folder.inc, b, sum.FirstLSN, sum.LastLSN, sum.Size); err == nil {
			return x, nil
		}
	}
	x := &segfile.Sparse{}
	for {
		h, _, _, at, err := w.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		x.Note(&h, at)
	}
	if !s.gone.Load() {
		_ = writeCache(fsys, s.indexPath(), segfile.EncodeIndex(s.folder.inc, x))
		s.indexBytes.Store(0)
	}
	return x, nil
}
