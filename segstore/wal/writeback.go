package wal

import (
	"errors"
	"iter"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/segfile"
)

// Streams returns how many streams have records in the log.
func (l *Log) Streams() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.streams)
}

// Replay writes back all records to their streams' own files, with the given function. They stay
// in the log until Start, so the function may leave its syncs for later. Start must not follow if
// such a sync fails.
func (l *Log) Replay(writeBack WriteBack) error {
	l.mu.Lock()
	streams := l.streams.sorted()
	l.mu.Unlock()
	return l.syncer.Each(len(streams), func(i int) error {
		return l.withStream(streams[i], func(s *stream) error { return l.writeStream(streams[i], s, writeBack) })
	})
}

// Quarantine moves the files of a damaged log away. Call it between Replay and Start.
func (l *Log) Quarantine(move func(file string) error) error {
	for i := range l.files {
		if f := l.files[i].File; f != nil {
			l.files[i].File = nil
			if err := errors.Join(f.Close(), move(l.name(i))); err != nil {
				return err
			}
		}
	}
	return nil
}

// Start empties the log, creates its files if they are missing, and lets it take records. It does
// nothing for a log that takes records already.
func (l *Log) Start() error { return l.restart(nil) }

// restart empties the log and gives it a new appender. It does nothing if the current appender
// works, unless that appender is unwanted.
func (l *Log) restart(unwanted *appender) error {
	l.emptying.Lock()
	defer l.emptying.Unlock()
	l.mu.Lock()
	works := l.out != nil && l.out != unwanted && l.out.err == nil
	l.mu.Unlock()
	if works {
		return nil
	}
	l.drain()
	if err := l.empty(); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.out = &appender{log: l}
	l.started = true
	l.round = round{}
	return nil
}

// drain makes the log refuse records, and waits for those on their way.
func (l *Log) drain() {
	l.mu.Lock()
	out := l.out
	l.out = nil
	l.mu.Unlock()
	if out != nil {
		_ = l.syncer.Sync(out) // a failure is reported to the records' owners
		l.syncer.Forget(out)
	}
}

// empty writes everything back and empties both files. The older file goes first, because the
// newer one may cancel its records. A missing file goes last, because it may be the newer one.
func (l *Log) empty() error {
	if err := l.Replay(l.writeBack); err != nil {
		return err
	}
	first := 1 - l.current
	if l.files[first].File == nil {
		first = l.current
	}
	if err := l.emptyFile(first); err != nil {
		return err
	}
	return l.emptyFile(1 - first)
}

// emptyFile cancels the records of a file. They must have been written back.
func (l *Log) emptyFile(i int) error {
	l.mu.Lock()
	old := l.files[i].File
	l.mu.Unlock()
	f, err := emptied(l.fs, l.name(i), old)
	if err != nil {
		return err
	}
	if old != nil && old != f.File {
		_ = old.Close() // it has no name any more
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.files[i] = f
	l.countBytes()
	l.streams.forget(i)
	return nil
}

// Release makes a stream's files independent of the log. It writes the stream's records back, and
// then cancels them. Call it before the files lose bytes or names, because a start would otherwise
// bring those back. The stream must not append meanwhile.
func (l *Log) Release(inc chunk.Incarnation) error {
	return l.cancel(inc, func(s *stream) error { return l.writeStream(inc, s, l.writeBack) })
}

// Abandon is Release for files that go as a whole. It calls remove in place of the write-back.
func (l *Log) Abandon(inc chunk.Incarnation, remove func() error) error {
	removed := false
	err := l.cancel(inc, func(s *stream) error {
		removed = true
		if err := remove(); err != nil {
			return err
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		s.locations = nil
		return nil
	})
	if !removed {
		return remove()
	}
	return err
}

// cancel runs first, and then voids the stream's records. If that fails, it empties the whole
// log. It does nothing for a stream without records.
func (l *Log) cancel(inc chunk.Incarnation, first func(*stream) error) error {
	var out *appender
	failed := false
	l.emptying.RLock()
	err := l.withStream(inc, func(s *stream) (err error) {
		l.awaitRecords(s)
		if err = first(s); err == nil {
			out, failed = l.void(inc)
		}
		return err
	})
	l.emptying.RUnlock()
	if failed {
		return l.restart(out)
	}
	return err
}

// awaitRecords waits until a stream's records are durable or have failed. A write-back copies only
// durable records. Without the wait, a record could miss the write-back, be reported as durable,
// and then be cancelled, which would lose its chunk in a power loss.
func (l *Log) awaitRecords(s *stream) {
	l.mu.Lock()
	out := l.out
	waiting := false
	if n := len(s.locations); n > 0 {
		waiting = int64(s.locations[n-1].at) >= l.files[s.locations[n-1].file].synced
	}
	l.mu.Unlock()
	if waiting && out != nil {
		_ = l.syncer.Sync(out) // the record's owner hears of a failure
	}
}

// void writes the record that cancels a stream's records. A full file takes it too.
//
// The record goes into two batches. Rot in the last batch looks like a torn write, and the
// cancelled records would then overwrite newer chunks.
func (l *Log) void(inc chunk.Incarnation) (out *appender, failed bool) {
	for range 2 {
		l.mu.Lock()
		out = l.out
		failed = out == nil || out.err != nil
		if !failed {
			_, err := out.add(&Record{Kind: void, Stream: inc})
			failed = err != nil
		}
		l.mu.Unlock()
		if failed || l.syncer.Sync(out) != nil {
			return out, true
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.streams, inc)
	return out, false
}

// withStream calls f if the stream has records, and keeps other write-backs of it out meanwhile.
func (l *Log) withStream(inc chunk.Incarnation, f func(*stream) error) error {
	find := func() *stream {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.streams[inc]
	}
	s := find()
	if s == nil {
		return nil
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	if find() != s {
		return nil // its records were cancelled meanwhile
	}
	return f(s)
}

// writeStream writes back a stream's durable records. After an error they stay for the next try.
func (l *Log) writeStream(inc chunk.Incarnation, s *stream, writeBack WriteBack) error {
	l.mu.Lock()
	files := l.files
	locations := slices.Clone(s.locations)
	s.gathered = 0
	l.mu.Unlock()
	if i := slices.IndexFunc(locations, func(p recordLocation) bool { return int64(p.at) >= files[p.file].synced }); i >= 0 {
		locations = locations[:i]
	}
	if len(locations) == 0 {
		return nil
	}
	err := writeBack(inc, recordsAt(&files, inc, locations))
	if err == nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		s.locations = slices.Clone(s.locations[len(locations):])
	}
	return err
}

// recordsAt reads a stream's records from their locations in the WAL files.
func recordsAt(files *[2]file, inc chunk.Incarnation, locations []recordLocation) iter.Seq2[*Record, error] {
	return func(yield func(*Record, error) bool) {
		var buffer []byte
		var r Record
		for _, p := range locations {
			f := &files[p.file]
			buffer = slices.Grow(buffer[:0], int(p.length))[:p.length]
			if err := segfile.ReadFull(f, buffer, int64(p.at)); err != nil {
				yield(nil, err)
				return
			}
			var ok bool
			if r, ok = decodeRecord(buffer, f.salt, int64(p.at)); !ok {
				r = Record{Kind: Rotted, Stream: inc}
			}
			r.Doubtful = p.doubtful
			if !yield(&r, nil) {
				return
			}
		}
	}
}
