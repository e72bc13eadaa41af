package segstore

import (
	"sync"

	"github.com/millrace/millrace/segstore/chunk"
)

// syncRequest is one call of Sync on its way. It is pooled with its callback,
// so that syncing allocates nothing.
type syncRequest struct {
	progress *progress
	handle   *handle
	segment  *segment
	tail     chunk.Tail
	end      int64
	run      uint64
	done     func(chunk.Tail, error)
	answer   func(error) // r.finish, bound once
}

var syncRequests sync.Pool

func newSyncRequest() *syncRequest {
	if r, ok := syncRequests.Get().(*syncRequest); ok {
		return r
	}
	r := &syncRequest{}
	r.answer = r.finish
	return r
}

// Sync asks for everything appended so far to become durable and calls done,
// once, with the durable tail: later on another goroutine, or at once when
// nothing is to be done. Appends may go on meanwhile. done must be short and
// must not wait for another sync. Mutator.
//
// Errors: ErrPoisoned with the cause; the durable tail is then final, and the
// log must be closed and opened again.
func (l *Log) Sync(done func(durable chunk.Tail, err error)) { l.writer.sync(done) }

// sync passes the active segment's file to the syncer, which calls finish.
func (w *writer) sync(done func(durable chunk.Tail, err error)) {
	now, s := w.progress.status(), w.segments.active
	if now.err != nil || s == nil || now.durable == now.tail {
		done(now.durable, now.err)
		return
	}
	h, err := w.folder.handles.acquire(s)
	if err != nil {
		done(now.durable, w.progress.poisonIf(w.folder.wrap("sync", err), err))
		return
	}
	r := newSyncRequest()
	r.progress, r.handle, r.segment, r.tail, r.end, r.run, r.done = w.progress, h, s, now.tail, w.progress.summary.Size, now.run, done
	w.folder.syncer.Submit(h.File, r.answer)
}

func (r *syncRequest) finish(err error) {
	done := r.done
	durable, err := r.progress.synced(r.segment, r.tail, r.end, r.run, err)
	if err == nil {
		r.progress.markFirst(r.segment)
	}
	r.segment.folder.handles.release(r.handle)
	answer := r.answer
	*r = syncRequest{answer: answer}
	syncRequests.Put(r)
	done(durable, err)
}

// syncNow waits for everything appended so far.
func (l *Log) syncNow() error {
	return l.folder.syncer.Await(func(done func(error)) { l.Sync(func(_ chunk.Tail, err error) { done(err) }) })
}

// SaveProgress writes the durable mark and the known commit to the journal. The owner
// calls it when the log becomes idle. done may be nil. Mutator.
func (l *Log) SaveProgress(done func(error)) { l.progress.save(done) }
