package vfs

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// stackNameBytes holds the usual path of a segment. A longer one goes to the heap.
const stackNameBytes = 512

// statInode asks only for the inode of a file that was opened by this name. It runs for each sync of each stream.
// unix.Statx would copy the name to the heap every time, and so cause much of a busy node's garbage.
func statInode(name string, st *unix.Statx_t) error {
	terminated := make([]byte, 0, stackNameBytes)
	terminated = append(append(terminated, name...), 0)
	dir := unix.AT_FDCWD // a negative constant can't become a uintptr
	_, _, errno := unix.Syscall6(unix.SYS_STATX, uintptr(dir), uintptr(unsafe.Pointer(&terminated[0])),
		unix.AT_SYMLINK_NOFOLLOW|unix.AT_NO_AUTOMOUNT, unix.STATX_INO, uintptr(unsafe.Pointer(st)), 0)
	if errno != 0 {
		return errno
	}
	return nil
}
