package socket

import (
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
)

// spoolName is the name of each spool file, for the moment between its creation and its unlinking.
const spoolName = "spool.tmp"

// Spool keeps slow clients' unsent bytes in temporary files; writer_spool.go says when. The files
// have no names and are never synced, so most of them don't leave the page cache. A nil Spool takes nothing.
type Spool struct {
	Dir string
	// FilesMax bounds the open files. A connection has at most one.
	FilesMax int
	// Spare returns how much of the disk's free space the node does not need. The Spool leaves half of it.
	Spare func() int64

	bytes atomic.Int64

	mu    sync.Mutex // guards files, and the use of spoolName
	files int
}

// Bytes returns the size of all files.
func (s *Spool) Bytes() int64 {
	if s == nil {
		return 0
	}
	return s.bytes.Load()
}

// spoolFile has the bytes that one connection must send next. It is never overwritten or used again,
// because the socket still refers to its pages after sendfile has returned.
type spoolFile struct {
	spool *Spool
	file  *os.File // nil while it is empty
	size  int64
}

// add appends all pieces, or none if a limit or the disk refuses them.
func (f *spoolFile) add(pieces [][]byte) (added bool) {
	var bytes int64
	for _, p := range pieces {
		bytes += int64(len(p))
	}
	if !f.spool.reserve(bytes) {
		return false
	}
	if added = f.write(pieces); added {
		f.size += bytes
		return true
	}
	f.spool.bytes.Add(-bytes)
	if f.size == 0 {
		f.close()
	}
	return false
}

func (f *spoolFile) write(pieces [][]byte) (ok bool) {
	if f.file == nil {
		if f.file = f.spool.create(); f.file == nil {
			return false
		}
	}
	at := f.size
	for _, p := range pieces {
		if _, err := f.file.WriteAt(p, at); err != nil {
			return false
		}
		at += int64(len(p))
	}
	return true
}

func (f *spoolFile) close() {
	if f.file == nil {
		return
	}
	_ = f.file.Close() // nothing in it is needed any more
	f.spool.bytes.Add(-f.size)
	f.file = nil
	f.size = 0
	f.spool.mu.Lock()
	defer f.spool.mu.Unlock()
	f.spool.files--
}

// reserve counts more bytes, unless the files would then be larger than the spare space that is left.
func (s *Spool) reserve(bytes int64) bool {
	left := s.Spare() - bytes
	if s.bytes.Add(bytes) <= left {
		return true
	}
	s.bytes.Add(-bytes)
	return false
}

// create returns nil if no file can be made now.
func (s *Spool) create() *os.File {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.files >= s.FilesMax {
		return nil
	}
	path := filepath.Join(s.Dir, spoolName)
	defer os.Remove(path) // also after a failure, because a crash may have left the name
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil
	}
	s.files++
	return file
}
