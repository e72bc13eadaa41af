package wal

import (
	"bytes"
	"context"
	"errors"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs"
)

// A file is emptied by a new salt, the seed of its checksums. That cancels its records, but their
// bytes stay until newer ones overwrite them. On a quiet node that never happens. An erasure
// therefore has checkpoints empty both files in turn, and truncates each back to its head. One file
// takes records all the time, so no confirm waits.

// erasures counts the requests to erase. Log.mu guards it.
type erasures struct {
	asked uint64
	// served is the last request that each file has served.
	served [2]uint64
	// hurried is the last request that somebody waits for.
	hurried uint64
	// progress is closed and forgotten when served changes. It is nil while nobody waits.
	progress chan struct{}
}

func (e *erasures) due(file int) bool { return e.served[file] < e.asked }

func (e *erasures) done(request uint64) bool { return min(e.served[0], e.served[1]) >= request }

func (e *erasures) serve(file int) {
	e.served[file] = e.asked
	if e.progress != nil {
		close(e.progress)
		e.progress = nil
	}
}

// BeginErase has the next checkpoints erase all records so far. Records that a start could
// not replay (see Waiting) stay.
func (l *Log) BeginErase() error {
	l.askToErase(false)
	return l.Waiting.erase()
}

// EraseSoon is like BeginErase, but the checkpoints make no pause. done reports whether they have finished.
func (l *Log) EraseSoon() (done func() bool, _ error) {
	request := l.askToErase(true)
	return func() bool { return l.erasing(request) == nil }, l.Waiting.erase()
}

// Erase is like EraseSoon, but waits for the checkpoints.
func (l *Log) Erase(ctx context.Context) error {
	request := l.askToErase(true)
	err := l.Waiting.erase()
	for {
		progress := l.erasing(request)
		if progress == nil {
			return err
		}
		select {
		case <-progress:
		case <-ctx.Done():
			return errors.Join(err, context.Cause(ctx))
		}
	}
}

func (l *Log) askToErase(hurry bool) (request uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := &l.erasures
	e.asked++
	if hurry {
		e.hurried = e.asked
	}
	for i := range l.files {
		if !l.started || l.files[i].size <= fileHeadLength {
			e.serve(i)
		}
	}
	l.signal()
	return e.asked
}

// erasing returns nil if a request is served, and otherwise a channel that is closed at some progress.
func (l *Log) erasing(request uint64) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := &l.erasures
	if e.done(request) {
		return nil
	}
	if e.progress == nil {
		e.progress = make(chan struct{})
	}
	return e.progress
}

// eraseStep is the step of a checkpoint while the older file has no records.
func (l *Log) eraseStep(older int) (Progress, error) {
	l.mu.Lock()
	shrink := l.erasures.due(older) && l.files[older].empty() && l.current != older
	l.shrinking = shrink
	l.mu.Unlock()
	var err error
	if shrink {
		err = l.shrink(older)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shrinking = false
	if err != nil || !l.erasures.due(l.current) {
		return Idle, err
	}
	if other := 1 - l.current; l.files[other].empty() && !l.erasures.due(other) {
		l.current = other
	}
	return Behind, nil
}

// shrink truncates an empty file back to its head. The file must take no record meanwhile.
func (l *Log) shrink(i int) error {
	l.mu.Lock()
	f := l.files[i]
	l.mu.Unlock()
	if f.size > fileHeadLength {
		if err := errors.Join(f.Truncate(fileHeadLength), f.Datasync()); err != nil {
			return err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.files[i].size = fileHeadLength
	l.erasures.serve(i)
	return nil
}

// EraseStreams overwrites the records of some streams in a file of a damaged log. It finds them by
// their streams' numbers, because neither the salt nor a CRC can be trusted there.
func EraseStreams(fsys vfs.FS, name string, streams []chunk.Incarnation) error {
	b, err := vfs.ReadFile(fsys, name)
	if err != nil {
		return err
	}
	f, err := fsys.OpenFile(name, readWrite, 0)
	if err != nil {
		return err
	}
	const streamAt = 9 // in a record
	for _, inc := range streams {
		number := be.AppendUint64(nil, uint64(inc))
		for at := 0; err == nil && at+streamAt < len(b); at++ {
			i := bytes.Index(b[at+streamAt:], number)
			if i < 0 {
				break
			}
			at += i
			err = writeZeros(f, int64(at), int64(min(at+int(min(be.Uint32(b[at+4:]), recordBytesMax)), len(b))))
		}
	}
	return errors.Join(err, f.Datasync(), f.Close())
}
