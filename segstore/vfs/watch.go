package vfs

import (
	"errors"
	"io/fs"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Watch times the writes and syncs of one disk. It never waits for the disk itself, so Read
// answers while the disk hangs. The zero value is ready, and safe for concurrent use.
type Watch struct {
	mu      sync.Mutex           // guards all below; never held during I/O
	running map[uint64]time.Time // from when each operation's time counts
	last    uint64               // the number of the newest operation
	synced  bool                 // a sync has ended since the last Read
	fastest time.Duration        // of those syncs
}

// watchBytesPerSecond is the speed that a Watch expects of any disk. The time that an operation's
// bytes need at this speed does not count. Otherwise the sync of a large file would look like a hang.
const watchBytesPerSecond = 16 << 20

// Read returns how long the oldest running operation has taken. If syncs have ended since the last
// call, it also returns the time of the fastest.
func (w *Watch) Read() (waiting time.Duration, synced bool, fastest time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	for _, since := range w.running {
		waiting = max(waiting, now.Sub(since))
	}
	synced = w.synced
	fastest = w.fastest
	w.synced = false
	w.fastest = 0
	return waiting, synced, fastest
}

// Time runs a write that does not go through FS.
func (w *Watch) Time(write func() error) error {
	defer w.end(w.begin(0))
	return write()
}

func (w *Watch) begin(bytes int64) (operation uint64) {
	since := time.Now().Add(time.Duration(bytes/(watchBytesPerSecond/1000)) * time.Millisecond)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.running == nil {
		w.running = map[uint64]time.Time{}
	}
	w.last++
	w.running[w.last] = since
	return w.last
}

func (w *Watch) end(operation uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.running, operation)
}

func (w *Watch) endSync(operation uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if took := max(time.Since(w.running[operation]), 0); !w.synced || took < w.fastest {
		w.synced = true
		w.fastest = took
	}
	delete(w.running, operation)
}

// FS returns a file system whose writes and syncs w times. It does not time removals, truncations
// or syncs of the whole file system, because they can take long on a healthy disk too.
func (w *Watch) FS(fsys FS) FS { return watchedFS{fsys, w} }

type watchedFS struct {
	FS
	watch *Watch
}

func (f watchedFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	file, err := f.FS.OpenFile(name, flag, perm)
	if err != nil || flag&(os.O_WRONLY|os.O_RDWR) == 0 {
		return file, err
	}
	return &watchedFile{File: file, watch: f.watch}, nil
}

func (f watchedFS) SyncDir(dir string) error {
	defer f.watch.end(f.watch.begin(0))
	return f.FS.SyncDir(dir)
}

type watchedFile struct {
	File
	watch    *Watch
	unsynced atomic.Int64 // bytes written since the last sync began
}

// SyscallConn passes the descriptor on. Without it, deliveries would copy what sendfile can send.
func (f *watchedFile) SyscallConn() (syscall.RawConn, error) {
	if conn, ok := f.File.(syscall.Conn); ok {
		return conn.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}

func (f *watchedFile) WriteAt(b []byte, off int64) (int, error) {
	defer f.watch.end(f.beginWrite(len(b)))
	return f.File.WriteAt(b, off)
}

func (f *watchedFile) WriteVAt(bufs [][]byte, off int64) (int, error) {
	bytes := 0
	for _, b := range bufs {
		bytes += len(b)
	}
	defer f.watch.end(f.beginWrite(bytes))
	return f.File.WriteVAt(bufs, off)
}

func (f *watchedFile) beginWrite(bytes int) (operation uint64) {
	f.unsynced.Add(int64(bytes))
	return f.watch.begin(int64(bytes))
}

func (f *watchedFile) Sync() error {
	defer f.watch.end(f.watch.begin(f.unsynced.Swap(0)))
	return f.File.Sync()
}

// Datasync is the sync that confirms wait for, so only its times say how fast the disk is.
func (f *watchedFile) Datasync() error {
	defer f.watch.endSync(f.watch.begin(f.unsynced.Swap(0)))
	return f.File.Datasync()
}

// Probe gives a Watch something to time while the disk is idle. One goroutine uses it.
type Probe struct {
	Watch *Watch
	FS    FS     // not the one that Watch.FS has returned
	Name  string // of a file that is removed as soon as it is open
	file  File
}

// Run writes and syncs one byte, and blocks while the disk hangs. It ignores errors: a disk that
// refuses at once does not hang, and real writes report its failure.
func (p *Probe) Run() {
	defer p.Watch.endSync(p.Watch.begin(0))
	if p.file == nil {
		file, err := p.FS.OpenFile(p.Name, os.O_RDWR|os.O_CREATE, 0o600)
		if err != nil {
			return
		}
		p.file = file
		_ = p.FS.Remove(p.Name)
	}
	_, _ = p.file.WriteAt([]byte{0}, 0)
	_ = p.file.Datasync()
}

// Close closes the file.
func (p *Probe) Close() {
	if p.file != nil {
		_ = p.file.Close() // its content means nothing
	}
}
