package vfs

import (
	"cmp"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// ErrPoisoned means that an earlier sync of the file has failed. The kernel may have dropped
// the bytes and marked the pages clean, so a later success proves nothing. The error also
// wraps the cause.
var ErrPoisoned = errors.New("vfs: an earlier sync of this file failed")

// ErrSyncerClosed reports a request made after Close.
var ErrSyncerClosed = errors.New("vfs: syncer is closed")

// Syncer makes files durable, for all streams of a node. After each sync it looks the file up
// by its name, and fails with ErrGone if the name does not lead to the file: nobody would find
// the bytes again. That takes some microseconds, and the sync a millisecond. Requests for a file
// that come while a sync of it runs are all covered by its next one, so the
// slower the disk, the bigger the batches.
//
//	request a      b c      d
//	sync    |--1--|   |--2--|   |--3--|        one at a time for each file
//	covers     –        a,b,c      d           b and c came before sync 2 began
//
// Different files are synced side by side, up to a limit. Without requests it
// owns no goroutine.
type Syncer struct {
	parallel int
	started  time.Time

	// mu guards everything below; it is never held over a sync or a callback.
	mu    sync.Mutex
	idle  sync.Cond
	files map[File]*fileSyncs // with requests, a running sync, or poisoned
	// queue holds each file at most once, none that is being synced; the oldest
	// is at first.
	queue   []*fileSyncs
	first   int
	workers int // Invariant: workers ≤ parallel
	closed  bool
	spare   []*fileSyncs
	run     func() // work, bound once
	stats   SyncStats

	// inline Syncers (inline.go) have no workers and no queue.
	inline, hold bool
	held         *fileSyncs
	later        func(sync func())
	deferred     []*fileSyncs // the files whose syncs Defer has delayed, in order
}

// Spaced is a File that many writers share. The Syncer lets its Spacer delay each sync, so that a
// steady flow of requests shares few syncs on a fast disk too. An inline Syncer never waits.
type Spaced interface {
	// Spacer returns memory that only the Syncer uses.
	Spacer() *Spacer
}

// fileSyncs holds the requests for one file.
type fileSyncs struct {
	file    File
	waiting []func(error) // requests for the next sync
	covered []func(error) // requests that the running sync covers
	active  bool          // in the queue or at a worker
	// deferred: an inline Syncer has asked when to sync.
	deferred bool
	poison   error
}

// SyncStats counts a Syncer's work since its start.
type SyncStats struct {
	Requests uint64
	Count    uint64 // system calls made
	Failures uint64 // system calls failed
	Waiting  int    // requests not yet answered
	Running  int    // workers at work now
	Busy     time.Duration
	Longest  time.Duration
}

// NewSyncer returns a Syncer that syncs up to parallel files at once (at least
// one).
func NewSyncer(parallel int) *Syncer {
	s := &Syncer{parallel: max(parallel, 1), started: time.Now(), files: make(map[File]*fileSyncs)}
	s.idle.L = &s.mu
	s.run = s.work
	return s
}

// Submit asks for everything written to f before the call to become durable,
// and calls done with the outcome, once, on another goroutine. The calls for
// one file come in the order of its requests; the next sync of the file waits
// for them, so done must be short and must not wait for another sync.
func (s *Syncer) Submit(f File, done func(error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stats.Requests++
	s.stats.Waiting++
	fs := s.files[f]
	if fs == nil {
		fs = s.take(f)
	}
	fs.waiting = append(fs.waiting, done)
	if spaced, ok := f.(Spaced); ok {
		spaced.Spacer().Arrived(time.Since(s.started), fs.active)
	}
	switch {
	case s.inline:
		s.submitInline(fs)
	case !fs.active:
		s.enqueue(fs)
	}
}

// Sync submits f and waits for the outcome.
func (s *Syncer) Sync(f File) error {
	return s.Await(func(done func(error)) { s.Submit(f, done) })
}

// Await starts an operation that ends in a sync, and waits for its outcome. An inline
// Syncer runs the requests that it holds back now, because nobody else would.
func (s *Syncer) Await(start func(done func(error))) error {
	answered := make(chan error, 1)
	start(func(err error) { answered <- err })
	select {
	case err := <-answered:
		return err
	default:
		s.Resume()
		return <-answered
	}
}

// Overlap runs two independent operations that wait for the disk, and returns when both have
// ended. An inline Syncer runs them one after the other.
func (s *Syncer) Overlap(first, second func() error) error {
	if s.inline {
		return errors.Join(first(), second())
	}
	ended := make(chan error, 1)
	go func() { ended <- first() }()
	err := second()
	return errors.Join(<-ended, err)
}

// eachAtOnce is how many operations Each runs at once. Syncs that overlap share the commits of
// the file system's journal.
const eachAtOnce = 512

// Each runs n independent operations that wait for the disk, and returns the first one's error. An
// inline Syncer runs them in their order.
func (s *Syncer) Each(n int, operation func(i int) error) error {
	errs := make([]error, n)
	var next atomic.Int64
	work := func() {
		for i := next.Add(1) - 1; i < int64(n); i = next.Add(1) - 1 {
			errs[i] = operation(int(i))
		}
	}
	var others sync.WaitGroup
	for i := 1; i < min(n, eachAtOnce) && !s.inline; i++ {
		others.Go(work)
	}
	work()
	others.Wait()
	return cmp.Or(errs...)
}

// Forget drops the record of a failed sync of f. Call it when closing f.
func (s *Syncer) Forget(f File) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if fs := s.files[f]; fs != nil && !fs.active && len(fs.waiting) == 0 {
		delete(s.files, f)
	}
}

// Close waits until every request made before it is answered. Requests made
// after it fail with ErrSyncerClosed.
func (s *Syncer) Close() error {
	if s.inline {
		s.Resume()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for s.workers > 0 {
		s.idle.Wait()
	}
	return nil
}

// Stats returns the counts so far.
func (s *Syncer) Stats() SyncStats {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := s.stats
	st.Running = s.workers
	return st
}

func (s *Syncer) take(f File) *fileSyncs {
	var fs *fileSyncs
	if n := len(s.spare); n > 0 {
		fs = s.spare[n-1]
		s.spare = s.spare[:n-1]
	} else {
		fs = new(fileSyncs)
	}
	fs.file = f
	s.files[f] = fs
	if s.closed {
		fs.poison = ErrSyncerClosed
	}
	return fs
}

func (s *Syncer) enqueue(fs *fileSyncs) {
	fs.active = true
	s.push(fs)
	if s.workers < s.parallel {
		s.workers++
		go s.run()
	}
}

// push adds a file to the queue, reusing the space of finished entries.
func (s *Syncer) push(fs *fileSyncs) {
	if len(s.queue) == cap(s.queue) && s.first > 0 {
		n := copy(s.queue, s.queue[s.first:])
		clear(s.queue[n:])
		s.queue = s.queue[:n]
		s.first = 0
	}
	s.queue = append(s.queue, fs)
}

// work syncs queued files until none is left.
func (s *Syncer) work() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.first < len(s.queue) {
		fs := s.queue[s.first]
		s.queue[s.first] = nil
		s.first++
		if s.first == len(s.queue) {
			s.queue = s.queue[:0]
			s.first = 0
		}
		if spaced, ok := fs.file.(Spaced); ok {
			s.gather(spaced.Spacer())
		}
		s.syncOne(fs)
		if len(fs.waiting) > 0 {
			s.push(fs)
			continue
		}
		s.retire(fs)
	}
	s.workers--
	if s.workers == 0 {
		s.idle.Broadcast()
	}
}

// gather waits for more requests if the spacer says so. It is entered and left with mu held.
func (s *Syncer) gather(spacer *Spacer) {
	now := time.Since(s.started)
	if wait := spacer.Wait(now); wait > 0 {
		s.mu.Unlock()
		time.Sleep(wait)
		s.mu.Lock()
		now = time.Since(s.started)
	}
	spacer.Appended(now)
	spacer.SyncBegan(now)
}

// syncOne runs one sync and answers the requests it covers. It is entered and
// left with mu held.
func (s *Syncer) syncOne(fs *fileSyncs) {
	fs.covered, fs.waiting = fs.waiting, fs.covered[:0]
	err := fs.poison
	s.mu.Unlock()
	var took time.Duration
	ran := err == nil
	if ran {
		start := time.Now()
		if err = fs.file.Datasync(); err == nil {
			err = fs.file.Found()
		}
		took = time.Since(start)
	}
	for i, done := range fs.covered {
		fs.covered[i] = nil
		done(err)
	}
	s.mu.Lock()
	s.stats.Waiting -= len(fs.covered)
	if !ran {
		return
	}
	if spaced, ok := fs.file.(Spaced); ok {
		spaced.Spacer().Synced(time.Since(s.started), took)
	}
	s.stats.Count++
	s.stats.Busy += took
	s.stats.Longest = max(s.stats.Longest, took)
	if err != nil {
		s.stats.Failures++
		fs.poison = errors.Join(ErrPoisoned, err)
	}
}

// spareMax bounds the records kept for reuse: a few for each file that a busy
// node syncs at once.
const spareMax = 64

func (s *Syncer) retire(fs *fileSyncs) {
	fs.active = false
	if fs.poison != nil && !s.closed {
		return // remembered until Forget
	}
	delete(s.files, fs.file)
	fs.file = nil
	fs.poison = nil
	if len(s.spare) < spareMax {
		s.spare = append(s.spare, fs)
	}
}
