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
}

// CachedFor is how long a page counts as cached after it was written or seen there. The kernel
// evicts the oldest pages first, and no disk fills a node's memory in this time. A wrong guess
// costs one wait for the disk.
const CachedFor = 250 * time.Millisecond

// Await waits until the page at a position is cached. It ignores errors, which the next read meets again.
func Await(f File, at int64) {
	_, _ = f.ReadAt(make([]byte, 1), at)
}
