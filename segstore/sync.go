package segstore

import (
	"fmt"
	"sync"

	"github.com/millrace/millrace/segstore/chunk"
)

// syncRequest is one call of Sync on its way. It is pooled with its callback,
// so that syncing allocates nothing.
type syncRequest struct {
	log     *Log
	handle  *handle
	segment *segment
	tail    chunk.Tail
	end     int64
	run     uint64
	done    func(chunk.Tail, error)
	answer  func(error) // r.finish, bound once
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
func (l *Log) Sync(done func(durable chunk.Tail, err error)) {
	l.mu.Lock()
	durable, tail, run, err := l.durable, l.tail, l.run, l.err()
	l.mu.Unlock()
	s := l.writer.active
	if err != nil || s == nil || durable == tail {
		done(durable, err)
		return
	}
	h, err := l.store.handles.acquire(s)
	if err != nil {
		done(durable, l.poisonIf(l.wrap("sync", err), err))
		return
	}
	r := newSyncRequest()
	r.log, r.handle, r.segment, r.tail, r.end, r.run, r.done = l, h, s, tail, l.summary.Size, run, done
	l.store.syncer.Submit(h.File, r.answer)
}

func (r *syncRequest) finish(err error) {
	l, done := r.log, r.done
	durable, err := l.synced(r.segment, r.tail, r.end, r.run, err)
	if err == nil {
		r.markFirst()
	}
	l.store.handles.release(r.handle)
	answer := r.answer
	*r = syncRequest{answer: answer}
	syncRequests.Put(r)
	done(durable, err)
}

// synced records the outcome of a sync that covered the chunks up to tail. It ignores a sync
// that was requested before the last cut.
func (l *Log) synced(s *segment, tail chunk.Tail, end int64, run uint64, err error) (chunk.Tail, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if run != l.run {
		return l.durable, l.err()
	}
	if err != nil && l.poison == nil {
		l.poison = fmt.Errorf("%w: log %s, durable up to %s: %w", ErrPoisoned, l.inc, l.durable, err)
	}
	if l.poison != nil {
		return l.durable, l.poison
	}
	if tail.Compare(l.durable) > 0 {
		l.durable = tail
	}
	if end > s.synced.Load() {
		s.synced.Store(end)
	}
	return l.durable, nil
}

// markFirst writes the durable mark to the journal after a segment's first sync, without
// waiting. The chunks carry the mark too, but only the journal can reveal that the whole
// file was lost.
//
// Holding mu keeps this from undoing a cut. A cut clears the durable tail under mu and then
// lowers the journal's mark. So a mark written under mu either precedes the lowering, or
// covers only chunks that the cut has kept.
func (r *syncRequest) markFirst() {
	l, s := r.log, r.segment
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.marked < s.name.FirstLSN && l.durable.LSN >= s.name.FirstLSN {
		l.marked = l.durable.LSN
		l.store.journal.Progress(l.inc, l.durable.LSN, l.Commit(), nil)
	}
}

// syncNow waits for everything appended so far.
func (l *Log) syncNow() error {
	return l.store.syncer.Await(func(done func(error)) { l.Sync(func(_ chunk.Tail, err error) { done(err) }) })
}

// SaveProgress writes the durable mark and the known commit to the journal. The owner
// calls it when the log becomes idle. done may be nil. Mutator.
func (l *Log) SaveProgress(done func(error)) {
	l.store.journal.Progress(l.inc, l.Durable().LSN, l.Commit(), done)
}
