package journal

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"maps"
	"os"
	"path"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
)

// Journal keeps a StreamState for each stream of a node. All streams share one file and its
// syncs, so elections in a thousand streams cost as many syncs as one election.
//
// A file is never trusted after a failed sync. The waiting changes fail, and the next change
// writes all states to a new file.
type Journal struct {
	fs       vfs.FS
	dir      string
	syncer   *vfs.Syncer
	lost     error
	restored func(file string)
	prepare  func(Format) error
	// inForce is the version of the format that the file is known to hold durably.
	inForce atomic.Uint32

	// mu guards everything below.
	mu     sync.Mutex
	format Format
	id     chunk.Incarnation
	states map[chunk.Incarnation]StreamState
	file   *file
	size   int64 // bytes of good records in the file
	// isNew means that no journal existed when the store was opened.
	isNew bool
	// suspect: a write or sync of the file has failed.
	suspect bool
	closed  bool
	stats   Stats
}

// file is one generation of the file. The one that a rewrite replaces is
// closed when its last sync has been answered.
type file struct {
	vfs.File
	// Guarded by Journal.mu.
	synced  int64 // everything before this position is durable
	waiting int   // syncs asked for and not answered
	retired bool
	end     vfs.Appender
}

// Stats counts a journal's work since it was opened.
type Stats struct {
	Streams  int
	Bytes    int64
	Records  uint64
	Rewrites uint64
}

// Options are what a Journal needs of its store.
type Options struct {
	FS      vfs.FS
	Syncer  *vfs.Syncer
	DataDir string
	// Streams are those that have files in the data directory.
	Streams iter.Seq[chunk.Incarnation]
	// Quarantine moves a damaged journal out of the way.
	Quarantine func(file string) error
	// Restored is called after a vanished file was written again. It must not block.
	Restored func(file string)
	// Prepare, if set, creates what a directory must hold before Raise gives it a format.
	Prepare func(Format) error
}

// Open reads the node's journal, and moves a damaged one to quarantine. If the journal is damaged or
// missing, the replicas' promises are unknown. Open then creates a journal that marks every stream as
// non-voting, and Lost returns the reason.
func Open(o Options) (*Journal, error) {
	fsys := o.FS
	streams := o.Streams
	j := &Journal{fs: fsys, dir: path.Join(o.DataDir, segfile.JournalDir), syncer: o.Syncer, restored: o.Restored, prepare: o.Prepare, format: Format1}
	if err := fsys.MkdirAll(j.dir, segfile.DirPerm); err != nil {
		return nil, err
	}
	name := path.Join(j.dir, segfile.JournalName)
	b, err := vfs.ReadFile(fsys, name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return j, j.create(streams, fmt.Errorf("%w: %s is missing", ErrDamaged, name))
	case err != nil:
		return nil, err
	}
	var good int
	j.id, j.states, good, err = Decode(b)
	if errors.Is(err, ErrDamaged) {
		if err := o.Quarantine(name); err != nil {
			return nil, err
		}
		return j, j.create(streams, err)
	}
	if err != nil {
		return nil, err
	}
	j.format, _, _ = decodeBegin(b) // Decode has checked it
	// The bytes that were read may never have reached the disk: the process may have died
	// before they were synced, or after a failed sync, when the system takes the pages for
	// clean. Writing them again also removes a torn end.
	err = j.rewrite()
	if vfs.Full(err) {
		err = j.writeOver(name, b[:good])
	}
	return j, err
}

// writeOver makes the journal durable on a disk without space for a second file. Writing the same
// bytes to the same place needs no space and can't harm them.
func (j *Journal) writeOver(name string, good []byte) error {
	if err := j.fs.Remove(name + segfile.TempSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := j.fs.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if _, err := f.WriteAt(good, 0); err != nil {
		return errors.Join(err, f.Close())
	}
	// The file's name may be unsynced too.
	if err := errors.Join(f.Truncate(int64(len(good))), f.Datasync(), j.fs.SyncDir(j.dir)); err != nil {
		return errors.Join(err, f.Close())
	}
	j.size = int64(len(good))
	j.file = &file{File: f, synced: j.size}
	j.inForce.Store(uint32(j.format.Version))
	return nil
}

// create starts a journal with a new id. It marks the existing streams as non-voting in the same
// write. With two writes, a crash could leave a valid journal without any promises. Without streams
// nothing was lost: the node is new, or died while it created its first journal.
func (j *Journal) create(streams iter.Seq[chunk.Incarnation], lost error) error {
	var id [8]byte
	_, _ = rand.Read(id[:]) // never fails
	j.id = chunk.Incarnation(binary.BigEndian.Uint64(id[:]))
	j.isNew = true
	j.states = make(map[chunk.Incarnation]StreamState)
	for inc := range streams {
		j.states[inc] = StreamState{NonVoting: NonVotingJournalLost}
		j.lost = lost
	}
	return j.rewrite()
}

// Lost returns why Open marked all streams as non-voting, or nil.
func (j *Journal) Lost() error { return j.lost }

// Made reports whether Open had to create the journal. A node that was a member before has
// then lost its promises, even for streams without files here.
func (j *Journal) Made() bool { return j.isNew }

// State returns a stream's state, including changes that are not durable yet.
func (j *Journal) State(inc chunk.Incarnation) (StreamState, bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	s, ok := j.states[inc]
	return s, ok
}

// Streams returns the streams that have a state, in order.
func (j *Journal) Streams() []chunk.Incarnation {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Sorted(maps.Keys(j.states))
}

// Promise records that the replica refuses all lower epochs (rule A2 in
// replication/PROTOCOL.md). The promise never decreases.
func (j *Journal) Promise(inc chunk.Incarnation, epoch chunk.Epoch, done func(error)) {
	j.Change(inc, func(s *StreamState) { s.Promise = max(s.Promise, epoch) }, done)
}

// Progress remembers the durable mark and the known commit. Neither goes down.
func (j *Journal) Progress(inc chunk.Incarnation, mark, commit chunk.LSN, done func(error)) {
	j.Change(inc, progress(mark, commit), done)
}

// NoteProgress is Progress without a sync of its own. It drops an error, because the mark is only
// a lower bound.
func (j *Journal) NoteProgress(inc chunk.Incarnation, mark, commit chunk.LSN) {
	_ = j.Note(inc, progress(mark, commit))
}

func progress(mark, commit chunk.LSN) func(*StreamState) {
	return func(s *StreamState) {
		s.Mark = max(s.Mark, mark)
		s.Commit = max(s.Commit, min(commit, s.Mark))
	}
}

// Lower takes the durable mark back to n, and the known commit with it: before a truncation (C3),
// and after a failed sync.
func (j *Journal) Lower(inc chunk.Incarnation, n chunk.LSN, done func(error)) {
	j.Change(inc, func(s *StreamState) {
		s.Mark = min(s.Mark, n)
		s.Commit = min(s.Commit, n)
	}, done)
}

// Change modifies a stream's state, which starts as the zero value. It calls done when the
// state is durable: later on another goroutine, or at once if nothing changes. done must be
// short, and may be nil.
func (j *Journal) Change(inc chunk.Incarnation, change func(*StreamState), done func(error)) {
	j.mu.Lock()
	j.sync(j.change(inc, change), done)
}

// Note is Change without a sync. The state is durable after the next Change or Sync.
func (j *Journal) Note(inc chunk.Incarnation, change func(*StreamState)) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.change(inc, change)
}

// Sync makes all states durable, and calls done as Change does.
func (j *Journal) Sync(done func(error)) {
	j.mu.Lock()
	var err error
	if j.suspect || j.closed {
		err = j.write(nil)
	}
	j.sync(err, done)
}

// change writes a stream's new state. The caller holds mu.
func (j *Journal) change(inc chunk.Incarnation, change func(*StreamState)) error {
	was, known := j.states[inc]
	s := was
	change(&s)
	if known && s == was && !j.suspect && !j.closed {
		return nil
	}
	j.states[inc] = s
	err := j.write(AppendState(nil, j.id, inc, j.file.synced, &s))
	if err != nil {
		j.states[inc] = was
		if !known {
			delete(j.states, inc)
		}
	}
	return err
}

// Remove forgets a stream.
func (j *Journal) Remove(inc chunk.Incarnation, done func(error)) {
	j.mu.Lock()
	was, known := j.states[inc]
	delete(j.states, inc)
	err := j.write(AppendGone(nil, j.id, inc, j.file.synced))
	if err != nil && known {
		j.states[inc] = was
	}
	j.sync(err, done)
}

// sync requests a sync, unless the write before it has failed or everything is durable. The caller
// holds mu, and sync releases it.
func (j *Journal) sync(written error, done func(error)) {
	f := j.file
	end := j.size
	if written != nil || f.synced == end {
		j.mu.Unlock()
		answer(done, written)
		return
	}
	f.waiting++
	j.mu.Unlock()
	j.syncer.Submit(f.File, func(err error) {
		j.synced(f, end, err)
		if errors.Is(err, vfs.ErrPoisoned) || errors.Is(err, vfs.ErrGone) {
			err = j.replace(f)
		}
		answer(done, err)
	})
}

// replace writes all states to a new file, unless f is replaced already. That saves the
// records of a vanished file, and those written before a failed sync was noticed.
func (j *Journal) replace(f *file) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if f != j.file {
		return nil
	}
	if j.closed {
		return segfile.ErrClosed
	}
	gone := f.Found()
	err := j.rewrite()
	j.suspect = err != nil
	if err == nil && errors.Is(gone, vfs.ErrGone) {
		j.restored(f.Name())
	}
	return err
}

func answer(done func(error), err error) {
	if done != nil {
		done(err)
	}
}

func (j *Journal) write(record []byte) error {
	if j.closed {
		return segfile.ErrClosed
	}
	if j.suspect || manifest.WorthRewriting(j.size+int64(len(record)), j.live()) {
		err := j.rewrite()
		j.suspect = err != nil
		return err
	}
	if _, err := j.file.end.Write(j.file.File, [][]byte{record}, j.size); err != nil {
		// Half a record must not stay: the next one would make it look like
		// damage.
		j.suspect = j.file.Truncate(j.size) != nil
		return fmt.Errorf("append to the node journal: %w", err)
	}
	j.size += int64(len(record))
	j.stats.Records++
	return nil
}

func (j *Journal) synced(f *file, end int64, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	f.waiting--
	switch {
	case err == nil:
		f.synced = max(f.synced, end)
	case f == j.file:
		j.suspect = true
	}
	if f.retired && f.waiting == 0 {
		j.closeFile(f)
	}
}

func (j *Journal) closeFile(f *file) {
	j.syncer.Forget(f.File)
	_ = f.Close() // everything that counts was synced
}

const stateFrameLength = 8 + stateLength

func (j *Journal) live() int64 {
	return 8 + beginLength + int64(len(j.states))*stateFrameLength
}

// rewrite atomically replaces the file with one that holds only the current states. The new file is
// synced before it takes the journal's name, so each record can state that all bytes before it are
// durable.
func (j *Journal) rewrite() error {
	b := AppendBegin(nil, j.format, j.id)
	for _, inc := range slices.Sorted(maps.Keys(j.states)) {
		s := j.states[inc]
		b = AppendState(b, j.id, inc, int64(len(b)), &s)
	}
	name := path.Join(j.dir, segfile.JournalName)
	err := vfs.WriteFileSynced(j.fs, name, b, segfile.FilePerm)
	if errors.Is(err, fs.ErrNotExist) { // the folder was removed
		err = errors.Join(j.fs.MkdirAll(j.dir, segfile.DirPerm), j.fs.SyncDir(path.Dir(j.dir)))
		if err == nil {
			err = vfs.WriteFileSynced(j.fs, name, b, segfile.FilePerm)
		}
	}
	if err != nil {
		return err
	}
	f, err := j.fs.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if old := j.file; old != nil {
		old.retired = true
		if old.waiting == 0 {
			j.closeFile(old)
		}
	}
	j.size = int64(len(b))
	j.file = &file{File: f, synced: j.size}
	j.file.end.Holds(b)
	j.inForce.Store(uint32(j.format.Version))
	j.stats.Rewrites++
	return nil
}

// Restore writes the file again from memory if it has vanished.
func (j *Journal) Restore() error {
	j.mu.Lock()
	f := j.file
	err := f.Found()
	j.mu.Unlock()
	if errors.Is(err, vfs.ErrGone) {
		err = j.replace(f)
	}
	return err
}

// Stats returns the current stats.
func (j *Journal) Stats() Stats {
	j.mu.Lock()
	defer j.mu.Unlock()
	s := j.stats
	s.Streams = len(j.states)
	s.Bytes = j.size
	return s
}

// Close syncs and closes the file. If a sync of it has failed, Close first writes a new one.
func (j *Journal) Close() error {
	err := j.syncer.Sync(j.file.File)
	j.mu.Lock()
	defer j.mu.Unlock()
	j.closed = true
	if err != nil || j.suspect {
		err = j.rewrite()
	}
	j.closeFile(j.file)
	return err
}
