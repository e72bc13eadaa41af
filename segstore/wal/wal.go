package wal

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"path"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
)

// The reasons why a start may not have found all records.
var (
	ErrMissing = errors.New("a file of the write-ahead log is missing")
	ErrDamaged = errors.New("the write-ahead log is damaged")
)

// ErrUnreadable means that a file of the log gives an I/O error. Unlike damage, that may pass.
var ErrUnreadable = errors.New("the write-ahead log can't be read")

// WriteBack writes one stream's records to its files, and makes them durable, except as Replay
// allows. A record's Data is valid until the next record. It may run for several streams at once.
type WriteBack func(stream chunk.Incarnation, records iter.Seq2[*Record, error]) error

// Options are what a Log needs of its store.
type Options struct {
	FS      vfs.FS
	Syncer  *vfs.Syncer
	DataDir string
	// FileBytes is the size at which one of the two files is full.
	FileBytes int64
	WriteBack WriteBack
}

// Log is the write-ahead log that all streams of a node share. Its methods may be called
// concurrently, except where they say otherwise. The order of the locks is emptying,
// stream.writing, mu.
type Log struct {
	// Waiting holds the records that earlier starts could not write back.
	Waiting *Waiting

	fs        vfs.FS
	syncer    *vfs.Syncer
	dir       string
	fileBytes int64
	writeBack WriteBack
	lost      error
	due       chan struct{}

	// emptying is held for writing while both files are emptied, and for reading by all other
	// write-backs.
	emptying wait.RWMutex
	round    round // only Checkpoint uses it

	mu        sync.Mutex // guards the fields below
	files     [2]file
	current   int       // the file that takes records
	batches   uint64    // the number of the last batch
	out       *appender // nil while the log takes no records: at startup, during a restart, after Close
	started   bool
	streams   index
	busy      busyStreams
	erasures  erasures
	shrinking bool // the older file must take no record

	// Stats reads these without mu, which a stalled disk can keep locked.
	records, refusals, syncs, checkpoints atomic.Uint64
	bytes                                 atomic.Int64
}

// Stats counts a log's work since it was opened.
type Stats struct {
	// Records counts the accepted records, and Refusals those that the log refused because it was full or had
	// failed.
	Records, Refusals  uint64
	Syncs, Checkpoints uint64
	// Bytes is the size of the records that a start would read.
	Bytes int64
}

// Open reads the log and changes nothing. The owner calls Replay next, and then Start.
func Open(o Options) (*Log, error) { return open(o, readWrite) }

func open(o Options, flag int) (*Log, error) {
	l := &Log{
		fs: o.FS, syncer: o.Syncer, dir: path.Join(o.DataDir, segfile.JournalDir), fileBytes: o.FileBytes, writeBack: o.WriteBack,
		due: make(chan struct{}, 1), streams: index{}, busy: busyStreams{bytesMin: min(busyBytes, o.FileBytes/4)},
	}
	l.Waiting = &Waiting{fs: l.fs, dir: l.dir, streams: map[chunk.Incarnation]*waiter{}}
	if err := l.Waiting.load(flag); err != nil {
		return nil, fmt.Errorf("open the waiting records of the write-ahead log: %w", err)
	}
	if err := l.load(flag); err != nil {
		l.closeFiles()
		return nil, fmt.Errorf("%w: %w", ErrUnreadable, err)
	}
	l.countBytes()
	return l, nil
}

// Read shows the records in a stopped node's log, one stream after the other. It changes nothing.
func Read(fsys vfs.FS, dataDir string, show WriteBack) error {
	l, err := open(Options{FS: fsys, Syncer: vfs.NewInlineSyncer(), DataDir: dataDir}, readOnly)
	if err != nil {
		return err
	}
	defer l.closeFiles()
	for _, inc := range l.Waiting.Streams() {
		if err := l.Waiting.Show(inc, show); err != nil {
			return err
		}
	}
	return l.Replay(show)
}

// FilePrefix begins the names of the log's two files.
const FilePrefix = "WAL."

func fileName(file int) string { return fmt.Sprint(FilePrefix, file) }

func (l *Log) name(file int) string { return path.Join(l.dir, fileName(file)) }

// Lost returns why Open may not have found all records, or nil. Errors: ErrMissing, ErrDamaged.
func (l *Log) Lost() error { return l.lost }

// Append adds a record, and calls done as vfs.Syncer.Submit does. It returns false, and never calls
// done, if the log is full, has failed or was not started. The caller then syncs its own files.
func (l *Log) Append(r *Record, done func(error)) bool {
	l.mu.Lock()
	out := l.out
	taken := out != nil && out.err == nil && l.take(r)
	l.mu.Unlock()
	if !taken {
		l.refusals.Add(1)
		return false
	}
	l.records.Add(1)
	l.syncer.Submit(out, done)
	return true
}

// take adds a record if there is space. It goes on to the other file when the current one is full.
func (l *Log) take(r *Record) bool {
	l.busy.offered += int64(r.length())
	if f := &l.files[l.current]; !f.empty() && f.end+int64(batchHeadLength+r.length()) > l.fileBytes {
		if other := &l.files[1-l.current]; !other.empty() || l.shrinking || l.out.grow(other, fileHeadLength+int64(batchHeadLength+r.length())) != nil {
			return false
		}
		l.current = 1 - l.current
		l.signal()
	}
	at, err := l.out.add(r)
	if err != nil {
		return false
	}
	l.streams.add(r, l.current, at)
	if l.busy.enqueueIfDue(l.streams[r.Stream], r) {
		l.signal()
	}
	return true
}

// step is the size by which a file grows. It is whole pages, unless the file is tiny.
func (l *Log) step() int64 {
	step := min(l.fileBytes/8, int64(len(zeros)))
	return cmp.Or(step-step%vfs.PageBytes, step)
}

// Stats returns the current stats.
func (l *Log) Stats() Stats {
	return Stats{
		Records: l.records.Load(), Refusals: l.refusals.Load(), Syncs: l.syncs.Load(), Checkpoints: l.checkpoints.Load(), Bytes: l.bytes.Load(),
	}
}

// countBytes must follow each change of a file's end. The caller holds mu.
func (l *Log) countBytes() {
	l.bytes.Store(max(l.files[0].end-fileHeadLength, 0) + max(l.files[1].end-fileHeadLength, 0))
}

// Close writes all records back and erases them. After an error the records stay for the next
// start. No other method may run meanwhile.
func (l *Log) Close() (err error) {
	defer l.closeFiles()
	if l.started {
		l.drain()
		if l.Stats().Bytes > 0 {
			err = l.empty()
		}
		if err == nil {
			err = errors.Join(l.shrink(0), l.shrink(1), l.Waiting.erase())
		}
	}
	l.started = false
	return err
}

func (l *Log) closeFiles() {
	for i := range l.files {
		if f := l.files[i].File; f != nil {
			_ = f.Close() // everything that counts was synced
		}
	}
}
