package vfs

import "time"

// Paged is a file's part of the page cache. No method waits for the file's bytes, and none changes
// what a read returns. Where the system does not tell, all bytes count as cached.
type Paged interface {
	// Cached reports whether n bytes at off can be read without the disk.
	Cached(off, n int64) bool
	// Prefetch starts to read n bytes at off, and no others.
	Prefetch(off, n int64)
	// Evict drops the clean pages of n bytes at off.
	Evict(off, n int64)
	// StartWrite starts to write the dirty pages of n bytes at off, so that a later sync has less to do.
	// It makes nothing durable, and leaves a write error for that sync to report.
	StartWrite(off, n int64)
}

// Cached takes up to 8 µs, so a page counts as cached for a while. The kernel evicts the oldest pages
// first, and a wrong guess costs one wait for the disk.
const (
	// SeenFor applies after a page was seen in the cache.
	SeenFor = 250 * time.Millisecond
	// WrittenFor applies after a write. The page must reach the disk before it can be evicted.
	WrittenFor = 2 * time.Second
)

// Await waits until the page at a position is cached. It ignores errors, which the next read meets again.
func Await(f File, at int64) {
	_, _ = f.ReadAt(make([]byte, 1), at)
}
