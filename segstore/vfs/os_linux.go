package vfs

import (
	"io/fs"

	"golang.org/x/sys/unix"
)

// Datasync implements File.
func (f *osFile) Datasync() error {
	c := takeCall(fdatasync)
	defer c.give()
	if err := f.conn.Control(c.run); err != nil {
		return err
	}
	if c.err != nil {
		return &fs.PathError{Op: "fdatasync", Path: f.Name(), Err: c.err}
	}
	return nil
}

func fdatasync(c *call, fd int) { c.err = unix.Fdatasync(fd) }

// blockSize is the unit of st's counts. That is the fragment size: the block size
// is what the system likes to transfer at once, on some mounts 256 times as much.
func blockSize(st *unix.Statfs_t) uint64 {
	if st.Frsize > 0 {
		return uint64(st.Frsize)
	}
	return uint64(st.Bsize)
}

// leadsTo reports whether a name is known to lead to the given device and inode. It does not ask
// for the file's times. Once somebody has read them, Linux 6.13 and later give the next write an
// exact time. Every write would then change the inode, and every sync would write it.
func leadsTo(name string, at fileID) bool {
	var st unix.Statx_t
	err := statInode(name, &st)
	return err == nil && st.Mask&unix.STATX_INO != 0 && at == fileID{unix.Mkdev(st.Dev_major, st.Dev_minor), st.Ino}
}
