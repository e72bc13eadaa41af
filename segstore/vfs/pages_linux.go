package vfs

import (
	"os"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Cached implements File. It never touches the mapped bytes, so a read error can't become a signal.
// A read with RWF_NOWAIT would not do, because it starts the read that an Appender must avoid.
func (f *osFile) Cached(off, n int64) bool {
	page := int64(os.Getpagesize())
	length := off%page + n
	pages := make([]byte, (length+page-1)/page)
	told := false
	_ = f.conn.Control(func(fd uintptr) { // a closed file tells nothing
		mapped, err := unix.Mmap(int(fd), off-off%page, int(length), unix.PROT_NONE, unix.MAP_SHARED)
		if err != nil {
			return
		}
		_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&mapped[0])), uintptr(length), uintptr(unsafe.Pointer(&pages[0])))
		told = unix.Munmap(mapped) == nil && errno == 0
	})
	return !told || !slices.ContainsFunc(pages, func(state byte) bool { return state&1 == 0 })
}

// Prefetch implements File.
func (f *osFile) Prefetch(off, n int64) { f.advise(off, n, unix.FADV_WILLNEED) }

// Evict implements File.
func (f *osFile) Evict(off, n int64) { f.advise(off, n, unix.FADV_DONTNEED) }

// advise ignores errors, because advice changes only the speed.
func (f *osFile) advise(off, n int64, advice int) {
	if n > 0 { // 0 would mean the rest of the file
		_ = f.conn.Control(func(fd uintptr) { _ = unix.Fadvise(int(fd), off, n, advice) })
	}
}
