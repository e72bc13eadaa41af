package vfs

import (
	"errors"
	"os"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Cached implements File. A read with RWF_NOWAIT alone would not do, because it starts the read that an
// Appender must avoid.
func (f *osFile) Cached(off, n int64) bool {
	cached := true
	_ = f.conn.Control(func(fd uintptr) { // a closed file tells nothing
		cached = countedAsCached(fd, off, n) || mappedAsCached(fd, off, n)
	})
	return cached
}

// pageCount returns the number of pages that n bytes at off touch.
func pageCount(off, n int64) int64 {
	page := int64(os.Getpagesize())
	return (off%page + n + page - 1) / page
}

// countedAsCached is the cheap check of the page cache. A result of false proves nothing: kernels before
// 6.5 and some sandboxes lack cachestat, and it may not see through an overlay file system. cachestat
// also counts the pages that the disk is still reading, so the last byte is tried where the file system
// allows that.
func countedAsCached(fd uintptr, off, n int64) bool {
	var counts unix.Cachestat_t
	err := unix.Cachestat(uint(fd), &unix.CachestatRange{Off: uint64(off), Len: uint64(n)}, &counts, 0)
	if err != nil || int64(counts.Cache) != pageCount(off, n) {
		return false
	}
	var last [1]byte
	_, err = unix.Preadv2(int(fd), [][]byte{last[:]}, off+n-1, unix.RWF_NOWAIT)
	return !errors.Is(err, unix.EAGAIN)
}

// mappedAsCached never touches the mapped bytes, so a read error can't become a signal. It returns true
// if the system does not tell.
func mappedAsCached(fd uintptr, off, n int64) bool {
	before := off % int64(os.Getpagesize())
	mapped, err := unix.Mmap(int(fd), off-before, int(before+n), unix.PROT_NONE, unix.MAP_SHARED)
	if err != nil {
		return true
	}
	pages := make([]byte, pageCount(off, n))
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&mapped[0])), uintptr(len(mapped)), uintptr(unsafe.Pointer(&pages[0])))
	if unix.Munmap(mapped) != nil || errno != 0 {
		return true
	}
	return !slices.ContainsFunc(pages, func(state byte) bool { return state&1 == 0 })
}

// Prefetch implements File.
func (f *osFile) Prefetch(off, n int64) { f.advise(off, n, unix.FADV_WILLNEED) }

// Evict implements File.
func (f *osFile) Evict(off, n int64) { f.advise(off, n, unix.FADV_DONTNEED) }

// StartWrite implements File. It must not use the flags that wait, because those consume a write error.
func (f *osFile) StartWrite(off, n int64) {
	_ = f.conn.Control(func(fd uintptr) { _ = unix.SyncFileRange(int(fd), off, n, unix.SYNC_FILE_RANGE_WRITE) })
}

// advise ignores errors, because advice changes only the speed.
func (f *osFile) advise(off, n int64, advice int) {
	if n > 0 { // 0 would mean the rest of the file
		_ = f.conn.Control(func(fd uintptr) { _ = unix.Fadvise(int(fd), off, n, advice) })
	}
}
