package segstore

import (
	"container/list"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"syscall"

	"github.com/millrace/millrace/segstore/vfs"
)

// handlesMaxDefault bounds the open segment files of a node.
const handlesMaxDefault = 1024

// handles opens segment files on demand. It closes idle and least recently used files, so
// that idle streams and idle readers hold no descriptor. It never closes a file that is in
// use or has unsynced bytes.
type handles struct {
	fs     vfs.FS
	syncer *vfs.Syncer
	max    int

	// mu guards everything below, and the handles' refs and rounds.
	mu    sync.Mutex
	open  map[*segment]*handle
	lru   list.List // of *handle; the front was used last
	round uint64    // calls of closeUnused
	// lingering are the handles that are gone, but still in use.
	lingering []*handle
}

// handle is one open segment file.
type handle struct {
	vfs.File
	segment *segment
	refs    int
	round   uint64 // handles.round at the last acquire
	gone    bool   // out of the map: the last release closes
	element *list.Element
}

// use adds a use of a handle. mu is held.
func (hs *handles) use(h *handle) {
	h.refs++
	h.round = hs.round
	h.segment.pins.Add(1)
}

// acquire returns the segment's open file; release must follow.
func (hs *handles) acquire(s *segment) (*handle, error) {
	hs.mu.Lock()
	if h := hs.open[s]; h != nil {
		hs.use(h)
		hs.lru.MoveToFront(h.element)
		hs.mu.Unlock()
		return h, nil
	}
	hs.mu.Unlock()
	f, err := hs.openFile(s)
	if err != nil {
		return nil, fmt.Errorf("open segment %s: %w", s.name, err)
	}
	return hs.adopt(s, f), nil
}

func (hs *handles) openFile(s *segment) (vfs.File, error) {
	flag := os.O_RDONLY
	if s.summary.Load() == nil {
		flag = os.O_RDWR
	}
	f, err := hs.fs.OpenFile(s.path(), flag, 0)
	if errors.Is(err, syscall.EMFILE) {
		hs.mu.Lock()
		hs.shrink(0)
		hs.mu.Unlock()
		f, err = hs.fs.OpenFile(s.path(), flag, 0)
	}
	return f, err
}

// adopt adds an open file to the table. If another goroutine was faster, adopt uses its
// file.
func (hs *handles) adopt(s *segment, f vfs.File) *handle {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if h := hs.open[s]; h != nil {
		hs.use(h)
		_ = f.Close() // nothing was written by it
		return h
	}
	h := &handle{File: f, segment: s}
	hs.use(h)
	if s.gone.Load() { // removed since: serve this one use
		h.gone = true
		hs.lingering = append(hs.lingering, h)
		return h
	}
	h.element = hs.lru.PushFront(h)
	hs.open[s] = h
	hs.shrink(hs.max)
	return h
}

// shrink closes least recently used files until the limit is met. mu is held.
func (hs *handles) shrink(most int) {
	for e := hs.lru.Back(); e != nil && len(hs.open) > most; {
		h := e.Value.(*handle)
		e = e.Prev()
		if h.refs == 0 && !h.segment.dirty() {
			hs.take(h)
			hs.close(h)
		}
	}
}

// closeUnused closes the files that nobody has acquired since the last call.
func (hs *handles) closeUnused() {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	for e := hs.lru.Back(); e != nil; {
		h := e.Value.(*handle)
		if h.round == hs.round {
			break // the handles in front of it were used even more recently
		}
		e = e.Prev()
		if h.refs == 0 && !h.segment.dirty() {
			hs.take(h)
			hs.close(h)
		}
	}
	hs.round++
}

func (hs *handles) take(h *handle) {
	delete(hs.open, h.segment)
	hs.lru.Remove(h.element)
	h.gone = true
}

// close ignores errors, because all data that matters was synced before.
func (hs *handles) close(h *handle) {
	hs.syncer.Forget(h.File)
	_ = h.File.Close()
}

// release ends the use of a handle.
func (hs *handles) release(h *handle) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	h.refs--
	h.segment.pins.Add(-1)
	switch {
	case h.gone && h.refs == 0:
		if i := slices.Index(hs.lingering, h); i >= 0 { // or else revoke has closed it
			hs.lingering = slices.Delete(hs.lingering, i, i+1)
			hs.close(h)
		}
	case len(hs.open) > hs.max:
		hs.shrink(hs.max) // it could not be done while the others were in use
	}
}

// drop closes the segment's file once nobody uses it; later uses open it again.
func (hs *handles) drop(s *segment) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if h := hs.open[s]; h != nil {
		hs.take(h)
		if h.refs == 0 {
			hs.close(h)
		} else {
			hs.lingering = append(hs.lingering, h)
		}
	}
}

// revoke closes a dropped segment's file although it is in use. Further reads of it fail.
func (hs *handles) revoke(s *segment) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	hs.lingering = slices.DeleteFunc(hs.lingering, func(h *handle) bool {
		if h.segment == s {
			hs.close(h)
		}
		return h.segment == s
	})
}

func (hs *handles) count() int {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	return len(hs.open)
}
