package replication

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// A disk has failed when the node cannot find, create or write its files. A replica's run
// lasts from one opening of its log to the next. There are two degrees:
//
//   - One replica has failed. Its run has ended (A7), and it keeps trying to start a new
//     one. The node's other replicas continue.
//   - The node has failed: its data directory is gone, or it cannot write its metadata.
//     All runs end until the node restarts, because messages confirmed now would not be
//     found again.

// diskFailures tracks the failures of both degrees.
type diskFailures struct {
	node   *Node
	report func(why error, final bool) // DiskConfig.Failed; nil turns check off

	// Only check uses these.
	reportedFailed, reportedFinal bool

	mu      sync.Mutex // guards the fields below
	final   error      // why the whole node cannot continue
	last    error      // the result of the last check of the data directory
	stalled map[chunk.Incarnation]*stalledReplica
}

// stalledReplica is a replica whose run a disk error has ended.
type stalledReplica struct {
	name string
	err  error
	// since is when its log was first seen to be writable again, or zero.
	since time.Time
}

// repairedAfter is how long a new run must last before the failure is cleared. A log that
// opens may still fail at its next write.
const repairedAfter = 3 * time.Second

// DiskFailure returns why the disk has failed, or nil.
func (n *Node) DiskFailure() error { return n.failures.reason() }

// FailDisk ends the runs of all replicas until the node restarts. It keeps the first reason
// that it gets.
func (n *Node) FailDisk(why error) {
	if err := n.config.Store.Found(); err != nil {
		why = err // a missing data directory explains any other missing file
	}
	f := n.failures
	f.mu.Lock()
	first := f.final == nil
	if first {
		f.final = why
	}
	f.mu.Unlock()
	if !first {
		return
	}
	n.EachReplica(func(r *Replica) { r.inbox.post(event{kind: eventFailed, err: why}) })
	n.disk.arm(0)
}

// ended returns why no run may begin on this node any more.
func (f *diskFailures) ended() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.final
}

func (f *diskFailures) reason() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := cmp.Or(f.final, f.last); err != nil || len(f.stalled) == 0 {
		return err
	}
	first := f.stalled[slices.Min(slices.Collect(maps.Keys(f.stalled)))]
	why := first.err
	if file := (*fs.PathError)(nil); errors.As(why, &file) {
		why = file // the full error chain is in the node's log output
	}
	if more := len(f.stalled) - 1; more > 0 {
		return fmt.Errorf("stream %s and %d more: %w", first.name, more, why)
	}
	return fmt.Errorf("stream %s: %w", first.name, why)
}

// stall records that a disk error stops a replica. Damaged data does not count, because the
// disk itself still works.
func (f *diskFailures) stall(stream *Stream, err error) {
	if errors.Is(err, segstore.ErrDamaged) && !errors.Is(err, segstore.ErrGone) {
		return
	}
	f.mu.Lock()
	f.stalled[stream.Incarnation] = &stalledReplica{name: stream.Name, err: err}
	f.mu.Unlock()
	f.node.disk.arm(0)
}

// forget drops a replica that was removed.
func (f *diskFailures) forget(stream chunk.Incarnation) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.stalled, stream)
}

// check verifies the data directory, notices replicas that have recovered, and reports any
// change.
func (f *diskFailures) check(now time.Time) {
	err := f.node.config.Store.Look(f.reason() != nil)
	if errors.Is(err, segstore.ErrGone) {
		f.node.FailDisk(err)
	}
	f.mu.Lock()
	f.last = err
	all := maps.Clone(f.stalled)
	f.mu.Unlock()
	for stream, s := range all { // without the lock, so that a hanging log cannot block reason
		r, runs := f.node.Replica(stream)
		f.observe(stream, s, runs && r.writable(), now)
	}
	why := f.reason()
	final := f.ended() != nil
	if failed := why != nil; failed != f.reportedFailed || final != f.reportedFinal {
		f.reportedFailed = failed
		f.reportedFinal = final
		f.report(why, final)
	}
}

// observe forgets a stalled replica once it has been writable for repairedAfter.
func (f *diskFailures) observe(stream chunk.Incarnation, s *stalledReplica, writable bool, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.stalled[stream] != s: // it has stalled again
	case !writable:
		s.since = time.Time{}
	case s.since.IsZero():
		s.since = now
	case now.Sub(s.since) >= repairedAfter:
		delete(f.stalled, stream)
	}
}

// writable reports whether the replica has a run whose log accepts chunks.
func (r *Replica) writable() bool {
	log := r.log.Load()
	return log != nil && log.Err() == nil
}
