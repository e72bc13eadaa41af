package segstore

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/ring"
	"github.com/millrace/millrace/segstore/vfs"
)

// This file keeps the disk away from goroutines that have more to do than one Reader's work. A
// connection's writer also sends confirms and heartbeats, and the worker that reads for a follower
// also takes publishes.
//
// A Reader with Wake reads only what the page cache has. For other bytes it starts a load on another
// goroutine, and returns ErrNotReady. A load gives the Reader no bytes and no errors. It only fills
// the page cache, so the Reader checks and diagnoses as it always does.

const (
	// windowBytes is the unit of loading. A load also starts to read the next window, so that the disk
	// works while the Reader does. More would lengthen the disk's queue in front of the syncs.
	windowBytes = 512 << 10
	// pieceBytes is what the kernel's smallest usual read-ahead lets one Prefetch read.
	pieceBytes = 128 << 10
	// loadsMax bounds the loads that wait for the disk at once, and so its queue and the node's threads.
	loadsMax = 4
)

// loader runs the loads of a store. It evicts what it has loaded itself, oldest first, so that a
// replay recycles its own pages. Replays that are close to each other still share their reads.
type loader struct {
	slots      chan struct{} // holds a token for each running load
	windowsMax int

	mu     sync.Mutex // guards the fields below; never held during I/O
	order  ring.Queue[window]
	loaded map[window]bool
}

// window is the windowBytes of a segment from a multiple of that size.
type window struct {
	segment *segment
	at      int64
}

// newLoader returns nil if bytesMax is 0.
func newLoader(bytesMax int64) *loader {
	if bytesMax <= 0 {
		return nil
	}
	return &loader{slots: make(chan struct{}, loadsMax), windowsMax: max(int(bytesMax/windowBytes), 1), loaded: map[window]bool{}}
}

// load brings a range of a segment into the page cache, and starts to read on up to ahead.
func (l *loader) load(part span, ahead int64) {
	s := part.segment
	s.withFile(func(f vfs.File) {
		for at := part.from; at < ahead; at += pieceBytes {
			f.Prefetch(at, min(pieceBytes, ahead-at))
		}
		for at := part.from; at < part.to; at += pieceBytes {
			vfs.Await(f, min(at+pieceBytes, part.to)-1)
		}
	})
	// The segment's last window stays, because appends may need it.
	for at := part.from - part.from%windowBytes; at < part.to && at+windowBytes < s.end.Load(); at += windowBytes {
		if old, full := l.note(window{s, at}); full {
			old.segment.withFile(func(f vfs.File) { f.Evict(old.at, windowBytes) })
		}
	}
}

// note records a loaded window. If there are too many, it returns the one to evict.
func (l *loader) note(w window) (old window, full bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.loaded[w] {
		l.loaded[w] = true
		l.order.Push(w)
	}
	if l.order.Len() <= l.windowsMax {
		return window{}, false
	}
	old = l.order.Pop()
	delete(l.loaded, old)
	return old, true
}

// withFile calls use unless the file is gone or can't be opened.
func (s *segment) withFile(use func(vfs.File)) {
	if s.gone.Load() {
		return
	}
	if h, err := s.folder.handles.acquire(s); err == nil {
		defer s.folder.handles.release(h)
		use(h.File)
	}
}

// span is a range of a segment.
type span struct {
	segment  *segment
	from, to int64
}

func (s span) covers(other span) bool {
	return s.segment == other.segment && s.from <= other.from && other.to <= s.to
}

// pageCacheState is what a Reader knows about the page cache.
type pageCacheState struct {
	cached span
	seen   time.Time // when cached was found or loaded
	load   *load     // nil unless the Reader has returned ErrNotReady
}

// load is a Reader's work on another goroutine.
type load struct {
	part span // zero for a search
	done atomic.Bool
}

// loader returns nil if the Reader waits for the disk itself.
func (r *Reader) loader() *loader {
	if r.Wake == nil {
		return nil
	}
	return r.segments.folder.loader
}

// beginLoad runs work on another goroutine, and returns ErrNotReady.
func (r *Reader) beginLoad(part span, work func()) error {
	slots := r.loader().slots
	wake := r.Wake
	job := &load{part: part}
	r.residence.load = job
	r.Rest()
	go func() {
		slots <- struct{}{}
		work()
		<-slots
		job.done.Store(true)
		wake()
	}()
	return ErrNotReady
}

// endLoad returns the Reader's last load, or nil. It returns ErrNotReady while that runs.
func (r *Reader) endLoad() (*load, error) {
	job := r.residence.load
	if job != nil && !job.done.Load() {
		return nil, ErrNotReady
	}
	r.residence.load = nil
	return job, nil
}

// mayLocate returns nil if locate need not wait for the disk. A search opens files and reads an
// index and chunk heads, so another Reader first runs it in the background, to fill the page cache.
func (r *Reader) mayLocate() error {
	if r.loader() == nil {
		return nil
	}
	if job, err := r.endLoad(); err != nil || job != nil && job.part == (span{}) {
		return err
	}
	scout := &Reader{progress: r.progress, segments: r.segments, cache: r.cache, lsn: r.lsn, offset: r.offset}
	return r.beginLoad(span{}, func() {
		if scout.locate() == nil && scout.segment != nil {
			scout.segment.withFile(func(vfs.File) {})
		}
	})
}

// mayRead returns nil if n bytes at the Reader's position can be read without waiting for the disk.
// Bytes that a load has just fetched count as cached without a check. Otherwise a Reader would load
// them forever on a machine that evicts pages at once.
func (r *Reader) mayRead(n int) error {
	l := r.loader()
	if l == nil {
		return nil
	}
	job, err := r.endLoad()
	if err != nil {
		return err
	}
	s := r.segment
	known := &r.residence
	part := span{s, r.position, r.position + int64(n)}
	if job != nil {
		known.cached = job.part
		known.seen = time.Now()
	}
	if known.cached.covers(part) && (job != nil || time.Since(known.seen) < vfs.SeenFor) {
		return nil
	}
	end := max(s.end.Load(), part.to)
	part.to = min((part.to+windowBytes-1)/windowBytes*windowBytes, end)
	ahead := min(part.to+windowBytes, end)
	cached := true
	s.withFile(func(f vfs.File) { cached = f.Cached(part.from, ahead-part.from) })
	if !cached {
		return r.beginLoad(part, func() { l.load(part, ahead) })
	}
	known.cached = span{s, part.from, ahead}
	known.seen = time.Now()
	return nil
}
