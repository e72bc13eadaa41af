package wal

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs"
)

// round is the checkpoint in progress. A checkpoint writes the older file's records back to
// the streams' own files, so that the file can be reused.
type round struct {
	streams []chunk.Incarnation // those with records in the older file
	done    int
}

// Progress says what is left after a step of a checkpoint.
type Progress uint8

const (
	// Idle means that nothing is left.
	Idle Progress = iota
	// Ahead means that the next step may wait, to leave the disk to the confirms.
	Ahead
	// Behind means that the next step should follow at once, for example because the current file fills
	// faster than the older one is written back.
	Behind
)

// Due receives a value when Checkpoint has work.
func (l *Log) Due() <-chan struct{} { return l.due }

func (l *Log) signal() {
	select {
	case l.due <- struct{}{}:
	default:
	}
}

// Look notices a file that has vanished, and retries a failed checkpoint.
func (l *Log) Look() {
	l.emptying.RLock()
	defer l.emptying.RUnlock()
	l.mu.Lock()
	files := l.files
	out := l.out
	l.mu.Unlock()
	var gone error
	for i := range files {
		if out != nil && gone == nil {
			gone = files[i].Found()
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if errors.Is(gone, vfs.ErrGone) && out.err == nil {
		out.err = gone
	}
	if l.failed() || !l.files[1-l.current].empty() || !l.erasures.done(l.erasures.asked) {
		l.signal()
	}
}

// failed reports whether the log needs a restart. The caller holds mu.
func (l *Log) failed() bool { return l.started && (l.out == nil || l.out.err != nil) }

// Checkpoint takes one step towards an empty older file: it writes back one stream, or empties the
// file at the end. When it has time, it writes back a busy stream early instead. It also restarts a log
// that has failed. One goroutine at a time may call it.
func (l *Log) Checkpoint() (Progress, error) {
	l.mu.Lock()
	failed := l.failed()
	l.mu.Unlock()
	if failed {
		return Idle, l.Start()
	}
	l.emptying.RLock()
	defer l.emptying.RUnlock()
	l.mu.Lock()
	older := 1 - l.current
	out := l.out
	f := l.files[older]
	busy, anyBusy := l.busy.pruneAndPeek(l.streams)
	l.busy.offered = 0
	if out != nil && !f.empty() && l.round.streams == nil {
		l.round.streams = slices.DeleteFunc(l.streams.sorted(), func(inc chunk.Incarnation) bool { return !l.streams[inc].in[older] })
	}
	isUrgent := l.isUrgent()
	l.mu.Unlock()
	switch r := &l.round; {
	case out == nil:
		return Idle, nil
	case f.empty():
		if progress, err := l.eraseStep(older); progress != Idle || err != nil || !anyBusy {
			return progress, err
		}
		return l.writeStep(busy)
	case f.synced < f.end:
		return Behind, l.syncer.Sync(out)
	case r.done == len(r.streams):
		if err := l.emptyFile(older); err != nil {
			return Idle, err
		}
		l.round = round{}
		l.checkpoints.Add(1)
		return Behind, nil
	case anyBusy && !isUrgent:
		return l.writeStep(busy)
	}
	return l.writeStep(l.round.streams[l.round.done])
}

// writeStep writes back one stream, and then decides whether there is time for a pause.
func (l *Log) writeStep(inc chunk.Incarnation) (Progress, error) {
	if err := l.withStream(inc, func(s *stream) error { return l.writeStream(inc, s, l.writeBack) }); err != nil {
		return Idle, err
	}
	r := &l.round
	if i := slices.Index(r.streams[r.done:], inc); i >= 0 {
		r.streams[r.done], r.streams[r.done+i] = r.streams[r.done+i], r.streams[r.done]
		r.done++
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.busy.overloaded = l.busy.offered > l.fileBytes/overloadShare
	if l.isUrgent() {
		return Behind, nil
	}
	return Ahead, nil
}

// isUrgent reports whether the checkpoint has no time for a pause or an early write-back. The caller holds mu.
func (l *Log) isUrgent() bool {
	r := &l.round
	isAwaited := !l.erasures.done(l.erasures.hurried)
	beginsOrEnds := r.done == len(r.streams) && !l.files[1-l.current].empty()
	// A round should end when the current file is three quarters full.
	isBehind := 3*int64(r.done)*l.fileBytes < 4*l.files[l.current].end*int64(len(r.streams))
	return isAwaited || beginsOrEnds || isBehind
}
