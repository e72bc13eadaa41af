package vfs

import (
	"fmt"
	"io/fs"
	"os"
	"path"

	"golang.org/x/sys/unix"
)

// SyncTree implements FS by syncfs.
func (OS) SyncTree(dir string, write func(covered bool) error) error {
	// syncfs reports write errors since the descriptor was opened, so open it before the writes.
	d, err := open(dir, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer d.Close()
	// The trial finds a sandbox that forbids the call, and old failures of unrelated files.
	if !syncfsCovers(d) || syncfs(d) != nil {
		return write(false)
	}
	if err := write(true); err != nil {
		return err
	}
	if err := syncfs(d); err != nil {
		return &fs.PathError{Op: "syncfs", Path: dir, Err: err}
	}
	return d.Sync() // ext4 without a journal may have left blocks in the drive's cache
}

func syncfs(d *os.File) error {
	return retryInterrupted(func() error { return unix.Syncfs(int(d.Fd())) })
}

// syncfsCovers reports whether syncfs is as good as a sync of each file in a directory's folders.
func syncfsCovers(d *os.File) bool {
	var kernel unix.Utsname
	var system unix.Statfs_t
	return unix.Uname(&kernel) == nil && unix.Fstatfs(int(d.Fd()), &system) == nil &&
		syncfsReliable(unix.ByteSliceToString(kernel.Release[:]), &system) && onOneDevice(d)
}

// syncfsReliable excludes the kernels whose syncfs may hide errors. It also excludes file systems
// that may not pass the call on to their disk, such as those of FUSE.
func syncfsReliable(release string, system *unix.Statfs_t) bool {
	var major int
	_, err := fmt.Sscanf(release, "%d.", &major)
	return err == nil && major >= 6 && (system.Type == unix.EXT4_SUPER_MAGIC || system.Type == unix.XFS_SUPER_MAGIC)
}

// onOneDevice reports whether no entry of a directory leads to another file system.
func onOneDevice(d *os.File) bool {
	var own, entry unix.Stat_t
	names, err := d.Readdirnames(0)
	if err != nil || unix.Fstat(int(d.Fd()), &own) != nil {
		return false
	}
	for _, name := range names {
		if unix.Stat(path.Join(d.Name(), name), &entry) != nil || entry.Dev != own.Dev {
			return false
		}
	}
	return true
}
