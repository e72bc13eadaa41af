package vfs

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

var errLinked = errors.New("reclaim: the file has another name")

// supported reports whether a file is on a local file system that is known to suit. NFS and
// FUSE, for example, give an open file a hidden name, which keeps its directory from being removed.
func supported(name string) bool {
	var st unix.Statfs_t
	if unix.Statfs(name, &st) != nil {
		return false
	}
	return st.Type == unix.EXT4_SUPER_MAGIC || st.Type == unix.XFS_SUPER_MAGIC
}

// exclusive returns nil if this descriptor is the only way to the file.
func exclusive(file *os.File) error {
	var st unix.Stat_t
	if err := unix.Fstat(int(file.Fd()), &st); err != nil {
		return err
	}
	if st.Nlink > 0 {
		return errLinked
	}
	// The kernel grants a write lease only if nobody else has the file open or mapped.
	_, err := unix.FcntlInt(file.Fd(), unix.F_SETLEASE, unix.F_WRLCK)
	if errors.Is(err, unix.EAGAIN) {
		return errInUse
	}
	if err == nil {
		_, err = unix.FcntlInt(file.Fd(), unix.F_SETLEASE, unix.F_UNLCK)
	}
	return err
}
