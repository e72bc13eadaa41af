package segstore

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/wal"
)

// Options say where a Store lives and what it may use.
type Options struct {
	// Dir is the data directory; it is made if it is missing.
	Dir string
	// FS is vfs.OS by default.
	FS vfs.FS
	// Syncer syncs the files. If it is nil, the store makes its own and closes it.
	Syncer *vfs.Syncer
	// CacheBytes bounds the chunks in memory, 64 MiB by default; HandlesMax the
	// open segment files, 1,024 by default.
	CacheBytes int64
	HandlesMax int
	// ReplayBytes bounds the page cache that background reads fill for non-blocking Readers. With 0
	// there are no background reads, and every Reader waits for the disk itself.
	ReplayBytes int64
	// SharedLogBytes is the size of the shared log, the write-ahead log of all streams. The
	// default follows from the disk's size.
	SharedLogBytes int64
	// Damaged, if set, is called once for each damage that recovery, a reader, the scrub or
	// compaction finds. Any goroutine may call it, so it must not block.
	Damaged func(l *Log, d *DamageError)
	// Mended, if set, is called when a vanished file was written again from memory. It must
	// not block.
	Mended func(file string)
	// ReturnAfter is how long a missing stream's folder must stay unchanged after it reappears,
	// before the store uses it. An operator may still be copying files into it.
	ReturnAfter time.Duration
}

// syncsMax bounds the syncs that a store's own Syncer runs at once. Syncs that overlap share the commits of the file
// system's journal, which matters when one request has large batches for many streams.
const syncsMax = 16

// Store is a node's data directory. Its methods may be called concurrently.
type Store struct {
	fs         vfs.FS
	dir        string
	syncer     *vfs.Syncer
	ownsSyncer bool
	lock       io.Closer
	quarantine quarantine
	journal    *journal.Journal
	shared     *wal.Log
	sharedLost error
	handles    handles
	loader     *loader
	cache      cache
	// These are the queues of the two Compactors.
	candidates, toClean candidates
	damaged             func(*Log, *DamageError)
	mended              func(string)
	search              search
	returns             returningFolders
	timeReads           timeReads

	// names syncs the directory streams/.
	names vfs.SharedSync
	// made counts the new folders there, and named those that a sync has covered.
	made, named atomic.Uint64

	// mu guards the fields below.
	mu     sync.Mutex
	dirs   map[chunk.Incarnation]string // names below streams/
	fresh  map[chunk.Incarnation]newStream
	logs   map[chunk.Incarnation]*Log // open ones
	closed bool
}

// NewStore opens a data directory. It locks it against other processes, replays the shared log,
// reads the node journal, and finishes removals that a crash interrupted. Files in it whose names
// this program never writes go to quarantine.
//
// Errors: vfs.ErrLocked, ErrVersion, I/O errors.
func NewStore(o Options) (*Store, error) {
	s := &Store{fs: o.FS, dir: o.Dir, syncer: o.Syncer, dirs: map[chunk.Incarnation]string{}, logs: map[chunk.Incarnation]*Log{},
		fresh: map[chunk.Incarnation]newStream{}}
	if s.fs == nil {
		s.fs = vfs.OS{}
	}
	s.damaged = o.Damaged
	if s.damaged == nil {
		s.damaged = func(*Log, *DamageError) {}
	}
	s.mended = o.Mended
	if s.mended == nil {
		s.mended = func(string) {}
	}
	if s.syncer == nil {
		s.syncer = vfs.NewSyncer(syncsMax)
		s.ownsSyncer = true
	}
	s.loader = newLoader(o.ReplayBytes)
	s.timeReads = newTimeReads()
	s.returns.after = o.ReturnAfter
	s.cache.max = o.CacheBytes
	if s.cache.max <= 0 {
		s.cache.max = cacheBytesDefault
	}
	s.handles = handles{fs: s.fs, syncer: s.syncer, max: o.HandlesMax, open: map[*segment]*handle{}}
	if s.handles.max <= 0 {
		s.handles.max = handlesMaxDefault
	}
	if err := s.open(o.SharedLogBytes); err != nil {
		return nil, fmt.Errorf("open data directory %s: %w", s.dir, err)
	}
	return s, nil
}

func (s *Store) open(sharedLogBytes int64) error {
	// This comes first, or the files of a later release would go to quarantine.
	if err := journal.CheckFormat(s.fs, s.dir); err != nil {
		return err
	}
	if err := s.makeDir(); err != nil {
		return err
	}
	for _, name := range segfile.Folders() {
		if err := s.fs.MkdirAll(path.Join(s.dir, name), segfile.DirPerm); err != nil {
			return err
		}
	}
	lock, err := s.fs.Lock(path.Join(s.dir, segfile.LockName))
	if err != nil {
		return err
	}
	s.lock = lock
	s.anchor()
	s.quarantine = quarantine{fs: s.fs, dataDir: s.dir}
	if err := s.openLocked(sharedLogBytes); err != nil {
		return errors.Join(err, s.lock.Close())
	}
	return nil
}

// makeDir durably creates the data directory and its missing parents. It skips the sync of a
// parent that it may not open, because somebody else created the entries there.
func (s *Store) makeDir() error {
	parents := []string{path.Dir(s.dir)} // its own name may be new since the last start
	for dir := parents[0]; dir != path.Dir(dir); dir = path.Dir(dir) {
		exists, err := vfs.Exists(s.fs, dir)
		if err != nil {
			return err
		}
		if exists {
			break
		}
		parents = append(parents, path.Dir(dir))
	}
	if err := s.fs.MkdirAll(path.Dir(s.dir), segfile.ParentPerm); err != nil {
		return err
	}
	if err := s.fs.MkdirAll(s.dir, segfile.DirPerm); err != nil {
		return err
	}
	for _, dir := range parents {
		if err := s.fs.SyncDir(dir); err != nil && !errors.Is(err, fs.ErrPermission) {
			return err
		}
	}
	return nil
}

func (s *Store) openLocked(sharedLogBytes int64) error {
	if err := s.fs.SyncDir(s.dir); err != nil {
		return err
	}
	if err := s.listStreams(); err != nil {
		return err
	}
	return s.openSharedLog(sharedLogBytes)
}

func (s *Store) openJournal(streams []chunk.Incarnation) (err error) {
	s.journal, err = journal.Open(journal.Options{
		FS: s.fs, Syncer: s.syncer, DataDir: s.dir, Streams: slices.Values(streams), Quarantine: s.quarantine.move, Restored: s.mended,
		Prepare: s.prepareFormat,
	})
	return err
}

func (s *Store) listStreams() error {
	found, err := s.fs.List(path.Join(s.dir, segfile.StreamsDir))
	if err != nil {
		return err
	}
	for _, e := range found {
		name := path.Join(s.dir, segfile.StreamsDir, e.Name)
		base, removed := strings.CutSuffix(e.Name, segfile.RemovedSuffix)
		_, inc, ours := segfile.ParseDirName(base)
		_, twice := s.dirs[inc]
		switch {
		case e.IsDir() && (e.Name == "lost+found" || e.Name == segfile.QuarantineDir): // the folder is a disk of its own
		case ours && removed && e.IsDir():
			if err := vfs.RemoveAll(s.fs, name); err != nil {
				return err
			}
		case ours && !removed && e.IsDir() && !twice:
			s.dirs[inc] = e.Name
		default:
			if err := s.quarantine.move(name); err != nil {
				return err
			}
		}
	}
	return nil
}

// Journal returns the node journal, which holds each replica's promised epoch and durable
// LSN.
func (s *Store) Journal() *journal.Journal { return s.journal }

// Dir returns the data directory.
func (s *Store) Dir() string { return s.dir }

// FreeSpace returns the bytes that may still be written to the disk that holds the streams.
func (s *Store) FreeSpace() (uint64, error) { return s.fs.FreeSpace(s.streamDir("")) }

// Capacity returns the size in bytes of that disk.
func (s *Store) Capacity() (uint64, error) { return s.fs.Capacity(s.streamDir("")) }

// DirSpace is FreeSpace and Capacity for the rest of the data directory, which may be on another disk.
func (s *Store) DirSpace() (free, capacity uint64, err error) {
	if free, err = s.fs.FreeSpace(s.dir); err == nil {
		capacity, err = s.fs.Capacity(s.dir)
	}
	return free, capacity, err
}

// Stream is a stream that has files here.
type Stream struct {
	// Hash is segfile.Hash of the stream's name.
	Hash        string
	Incarnation chunk.Incarnation
}

// Remember changes, durably, what the journal knows of a stream, before its log
// is opened. It may return I/O errors.
func (s *Store) Remember(inc chunk.Incarnation, change func(*journal.StreamState)) error {
	return s.syncer.Await(func(done func(error)) { s.journal.Change(inc, change, done) })
}

// List returns the streams that have files here, sorted by incarnation.
func (s *Store) List() []Stream {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []Stream
	for _, dir := range s.dirs {
		hash, inc, _ := segfile.ParseDirName(dir)
		out = append(out, Stream{Hash: hash, Incarnation: inc})
	}
	slices.SortFunc(out, func(a, b Stream) int { return cmp.Compare(a.Incarnation, b.Incarnation) })
	return out
}

// Has reports whether a stream has files here.
func (s *Store) Has(inc chunk.Incarnation) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, found := s.dirs[inc]
	return found
}

func (s *Store) streamDir(dir string) string { return path.Join(s.dir, segfile.StreamsDir, dir) }

// syncNames makes the names of streams' folders durable.
func (s *Store) syncNames() error {
	return s.names.Do(func() error {
		made := s.made.Load()
		err := s.fs.SyncDir(path.Join(s.dir, segfile.StreamsDir))
		if err == nil {
			s.named.Store(made)
		}
		return err
	})
}

func (s *Store) forget(inc chunk.Incarnation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.dirs, inc)
	delete(s.fresh, inc)
	delete(s.logs, inc)
}

// Open recovers and returns a stream's log. Damage is not an error here: the Recovery and
// Log.Err report it.
//
// Errors: ErrMissing, ErrExists if the log is open, ErrVersion, I/O errors.
func (s *Store) Open(inc chunk.Incarnation, c Config) (*Log, Recovery, error) {
	s.mu.Lock()
	dir, found := s.dirs[inc]
	open := s.logs[inc]
	created, fresh := s.fresh[inc]
	l := s.newLog(inc, s.streamDir(dir), c)
	l.folder.unsynced = created.unsynced
	if found && open == nil && !s.closed {
		s.logs[inc] = l
		delete(s.fresh, inc)
	}
	closed := s.closed
	s.mu.Unlock()
	switch {
	case closed:
		return nil, Recovery{}, ErrClosed
	case !found:
		return nil, Recovery{}, fmt.Errorf("open %s: %w", inc, ErrMissing)
	case open != nil:
		return nil, Recovery{}, fmt.Errorf("open %s: its log is open: %w", inc, ErrExists)
	}
	var r Recovery
	err := s.restoreWaiting(inc)
	if err == nil {
		r, err = l.recover(fresh)
	}
	if err != nil {
		return nil, r, fmt.Errorf("open %s: %w", dir, s.openFailed(l, err))
	}
	s.candidates.add(candidate{log: l})
	for _, d := range r.Damage {
		s.damaged(l, d)
	}
	return l, r, nil
}

// unregister forgets a log that has closed.
func (s *Store) unregister(l *Log) {
	s.candidates.drop(l)
	s.toClean.drop(l)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.logs, l.folder.inc)
}

// reopened reports whether another Log has opened this closed log's files.
func (s *Store) reopened(l *Log) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	other := s.logs[l.folder.inc]
	return other != nil && other != l
}

// shutLog closes a stream's log without a last sync, if it is open, and returns its folder.
func (s *Store) shutLog(inc chunk.Incarnation) (dir string, found bool) {
	s.mu.Lock()
	dir, found = s.dirs[inc]
	l := s.logs[inc]
	s.mu.Unlock()
	if l != nil {
		l.shut()
	}
	return dir, found
}

// openLogs returns the logs that are open now, in the order of incarnations.
func (s *Store) openLogs() []*Log {
	s.mu.Lock()
	defer s.mu.Unlock()
	logs := make([]*Log, 0, len(s.logs))
	for _, l := range s.logs {
		logs = append(logs, l)
	}
	slices.SortFunc(logs, func(a, b *Log) int { return cmp.Compare(a.folder.inc, b.folder.inc) })
	return logs
}

// Remove deletes a stream's files, if there are any. It closes an open log without a last
// sync. It may be retried, and the next start finishes a removal that a crash interrupted.
func (s *Store) Remove(inc chunk.Incarnation) error {
	if _, remembered := s.journal.State(inc); !remembered && !s.Has(inc) && !s.Waits(inc) {
		return nil
	}
	return s.removeFolder(inc, func() error {
		return s.syncer.Await(func(done func(error)) { s.journal.Remove(inc, done) })
	})
}

// Discard is like Remove, but the journal still remembers the replica, as if its files were lost.
func (s *Store) Discard(inc chunk.Incarnation) error {
	return s.removeFolder(inc, func() error { return nil })
}

// removeFolder calls gone as soon as no crash can bring the folder back.
func (s *Store) removeFolder(inc chunk.Incarnation, gone func() error) error {
	dir, found := s.shutLog(inc)
	if !found {
		if err := errors.Join(s.shared.Release(inc), s.shared.Waiting.Drop(inc)); err != nil { // the folder has vanished
			return err
		}
		return gone()
	}
	from := s.streamDir(dir)
	to := s.streamDir(dir + segfile.RemovedSuffix)
	err := s.shared.Abandon(inc, func() error {
		if err := vfs.IgnoreMissing(s.fs.Rename(from, to)); err != nil {
			return err
		}
		return s.syncNames()
	})
	if err == nil {
		err = s.shared.Waiting.Drop(inc)
	}
	if err != nil {
		return fmt.Errorf("remove %s: %w", dir, err)
	}
	if err := gone(); err != nil {
		return fmt.Errorf("remove %s: %w", dir, err)
	}
	if err := vfs.RemoveAll(s.fs, to); err != nil {
		return fmt.Errorf("remove %s: %w", dir, err)
	}
	s.forget(inc)
	return nil
}

// Quarantine moves a stream's files out of the way and forgets the stream. It deletes no file, so it
// suits a stream that the catalog does not know. If the stream has no folder, its unreplayed records
// of the shared log are discarded.
func (s *Store) Quarantine(inc chunk.Incarnation) error {
	dir, found := s.shutLog(inc)
	if !found {
		return s.shared.Waiting.Drop(inc)
	}
	if err := errors.Join(s.shared.Release(inc), s.restoreWaiting(inc)); err != nil {
		return err
	}
	if err := s.quarantine.move(s.streamDir(dir)); err != nil {
		return err
	}
	s.forget(inc)
	return s.syncer.Await(func(done func(error)) { s.journal.Remove(inc, done) })
}

// CloseUnused closes the segment files that nobody has used since the last call;
// the next use of one opens it again. Called from time to time, it leaves idle
// streams without a descriptor.
func (s *Store) CloseUnused() { s.handles.closeUnused() }

// StoreStats counts what a store holds and does.
type StoreStats struct {
	Streams, OpenLogs, OpenFiles int
	// Damaged counts the segments, and ends of logs, that are known to be damaged.
	Damaged int
	Cache   CacheStats
	Journal journal.Stats
	Shared  wal.Stats
	Syncs   vfs.SyncStats
}

// Stats returns the current stats.
func (s *Store) Stats() StoreStats {
	s.mu.Lock()
	st := StoreStats{Streams: len(s.dirs), OpenLogs: len(s.logs)}
	s.mu.Unlock()
	for _, l := range s.openLogs() {
		st.Damaged += l.Integrity.count()
	}
	st.OpenFiles = s.handles.count()
	st.Cache = s.cache.snapshot()
	st.Journal = s.journal.Stats()
	st.Shared = s.shared.Stats()
	st.Syncs = s.syncer.Stats()
	return st
}

// Close closes the logs that are still open, empties the shared log, and closes the directory.
func (s *Store) Close() error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.closed = true
	s.mu.Unlock()
	var errs []error
	for _, l := range s.openLogs() {
		errs = append(errs, l.Close())
		l.shut()
	}
	errs = append(errs, s.shared.Close(), s.journal.Close())
	if s.ownsSyncer {
		errs = append(errs, s.syncer.Close())
	}
	return errors.Join(append(errs, s.lock.Close())...)
}
