//go:build !linux

package vfs

import "golang.org/x/sys/unix"

// Datasync implements File. On macOS, fsync leaves data in the drive's cache. os.File.Sync
// uses F_FULLFSYNC there, so unix.Fsync must not replace it.
func (f *osFile) Datasync() error { return f.Sync() }

// blockSize is the unit of st's counts.
func blockSize(st *unix.Statfs_t) uint64 { return uint64(st.Bsize) }

// SyncTree implements FS. These systems have no call that waits for a whole file system.
func (OS) SyncTree(_ string, write func(covered bool) error) error { return write(false) }

// Cached implements File. Only Linux is asked.
func (*osFile) Cached(_, _ int64) bool { return true }

// Prefetch implements File.
func (*osFile) Prefetch(_, _ int64) {}

// Evict implements File.
func (*osFile) Evict(_, _ int64) {}

// StartWrite implements File.
func (*osFile) StartWrite(_, _ int64) {}

// leadsTo reports whether a name is known to lead to the given device and inode.
func leadsTo(name string, at fileID) bool {
	var st unix.Stat_t
	return unix.Lstat(name, &st) == nil && at == fileIDOf(&st)
}
