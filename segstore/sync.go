package segstore

import (
	"sync"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/wal"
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
	// shared means that the node's shared write-ahead log has the bytes. If it fails, the segment
	// is synced instead, unless the stream is new and its directory entries depend on the log
	// too.
	shared, isNew bool
	done          func(chunk.Tail, error)
	answer        func(error) // r.finish, bound once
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

// Sync asks for everything appended so far to become durable and calls done, once, with the
// durable tail: later on another goroutine, or at once when nothing is to be done. Appends
// may go on meanwhile. done must be short and must not wait for another sync. Mutator: only
// the one goroutine that changes the log may call it.
//
// Errors: ErrPoisoned with the cause; the durable tail is then final, and the
// log must be closed and opened again.
func (l *Log) Sync(done func(durable chunk.Tail, err error)) { l.writer.sync(done) }

// sync passes a copy of the new bytes to the shared log, or else the active segment's file to the
// syncer. Both call finish.
func (w *writer) sync(done func(durable chunk.Tail, err error)) {
	now := w.progress.status()
	s := w.segments.active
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
	r.progress = w.progress
	r.handle = h
	r.segment = s
	r.tail = now.tail
	r.end = w.progress.summary.Size
	r.run = now.run
	r.done = done
	if w.syncShared(r) {
		return
	}
	if err := w.folder.syncNames(); err != nil {
		r.finish(err)
		return
	}
	w.folder.syncer.Submit(h.File, r.answer)
}

// syncShared offers the request to the shared log, and reports whether the log has taken it.
func (w *writer) syncShared(r *syncRequest) bool {
	defer w.forLog.drop()
	at := r.segment.synced.Load()
	data := w.forLog.between(r.segment, at, r.end)
	// A file that was removed or renamed goes to the syncer, which reports that.
	if data == nil || r.handle.Found() != nil {
		return false
	}
	record := wal.Record{Kind: wal.Bytes, Stream: w.folder.inc, Segment: r.segment.name.FirstLSN, Position: at, Last: uint64(r.tail.LSN), Data: data}
	if at == 0 && w.folder.unsynced {
		record.Kind = wal.FirstBytes
	}
	r.shared = true
	r.isNew = w.folder.unsynced
	if w.folder.shared.Append(&record, r.answer) {
		return true
	}
	r.shared = false
	return false
}

func (r *syncRequest) finish(err error) {
	if err != nil && r.shared && !r.isNew {
		r.shared = false
		r.segment.folder.syncer.Submit(r.handle.File, r.answer)
		return
	}
	done := r.done
	durable, err := r.progress.synced(r.segment, r.tail, r.end, r.run, err)
	if err == nil {
		r.progress.markFirst(r.segment, r.shared)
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

// SaveProgress writes the durable mark and the known commit to the journal. done may be nil. Mutator.
func (l *Log) SaveProgress(done func(error)) { l.progress.save(done) }

// NoteProgress is like SaveProgress, but does not sync the journal. It is for a log that becomes
// idle. The store syncs the journal about once a second, so any number of such logs share one sync.
// Mutator.
func (l *Log) NoteProgress() {
	l.progress.journal.NoteProgress(l.folder.inc, l.Durable().LSN, l.Commit())
}
