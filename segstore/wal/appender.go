package wal

import (
	"fmt"

	"github.com/millrace/millrace/segstore/vfs"
)

// appender collects records in batches. To the Syncer it is a file whose sync first writes the
// waiting batches. So records that arrive during one sync share the next write and sync.
//
// A failure ends an appender. The log gets a new one after it was emptied.
type appender struct {
	vfs.File // nil: a Syncer calls only Datasync and Found
	log      *Log
	spacer   vfs.Spacer
	pages    vfs.Overwriter // of the last batch's file; only Datasync uses it

	// Log.mu guards these.
	waiting []batch
	spares  [][]byte // empty buffers of earlier batches
	sizer   pageSizer
	err     error
}

// sparesMax suits a steady flow, in which one batch fills while another is written.
const sparesMax = 2

// batch is the bytes of one write.
type batch struct {
	file   int
	at     int64
	number uint64
	bytes  []byte
}

// add puts a record at the end of the current file, and returns its position. The caller holds mu.
func (a *appender) add(r *Record) (at int64, err error) {
	l := a.log
	f := &l.files[l.current]
	if err := a.grow(f, f.end+int64(batchHeadLength+r.length())); err != nil {
		return 0, err
	}
	last := len(a.waiting) - 1
	if last < 0 || a.waiting[last].file != l.current || len(a.waiting[last].bytes)+r.length() > batchBytesMax {
		l.batches++
		a.waiting = append(a.waiting, batch{l.current, f.end, l.batches, append(a.takeSpare(), zeros[:batchHeadLength]...)})
		last++
		f.end += batchHeadLength
	}
	at = f.end
	a.waiting[last].bytes = appendRecord(a.waiting[last].bytes, f.salt, at, r)
	f.end += int64(r.length())
	l.countBytes()
	return at, nil
}

// grow makes a file reach a position. The caller holds mu.
func (a *appender) grow(f *file, to int64) error {
	step := a.log.step()
	return f.grow(to, step, a.sizer.growthBytes(step))
}

// takeSpare returns an empty buffer, or nil. The caller holds mu.
func (a *appender) takeSpare() (spare []byte) {
	if last := len(a.spares) - 1; last >= 0 {
		spare = a.spares[last]
		a.spares = a.spares[:last]
	}
	return spare
}

// Datasync writes and syncs the batches that wait now, one after the other.
func (a *appender) Datasync() error {
	l := a.log
	l.mu.Lock()
	defer l.mu.Unlock()
	for n := len(a.waiting); n > 0 && a.err == nil; n-- {
		b := a.waiting[0]
		a.waiting = append(a.waiting[:0], a.waiting[1:]...)
		f := l.files[b.file]
		from, bytes := a.sizer.wrote(&b)
		l.mu.Unlock()
		err := a.write(&b, &f)
		f.Evict(from, bytes) // later batches replace whole pages, so they read none of these again
		l.mu.Lock()
		if err != nil {
			a.err = fmt.Errorf("the write-ahead log: %w", err)
			l.signal()
			break
		}
		l.files[b.file].synced = b.at + int64(len(b.bytes))
		if len(a.spares) < sparesMax {
			a.spares = append(a.spares, b.bytes[:0])
		}
		l.syncs.Add(1)
	}
	return a.err
}

// write makes a batch durable. An appender fills each file from its head on, and never returns to a
// file before that is emptied.
func (a *appender) write(b *batch, f *file) error {
	putBatchHead(b.bytes, f.salt, b.at, b.number)
	if b.at == fileHeadLength {
		a.pages.Holds(appendFileHead(nil, f.salt))
	}
	if err := a.pages.Write(f.File, b.bytes, b.at, f.size); err != nil {
		return err
	}
	if err := f.Datasync(); err != nil {
		return err
	}
	return f.Found()
}

// Spacer implements vfs.Spaced.
func (a *appender) Spacer() *vfs.Spacer { return &a.spacer }

// Found has nothing to do, because Datasync has looked for each file that it wrote.
func (a *appender) Found() error { return nil }
