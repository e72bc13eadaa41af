package wal

import "github.com/millrace/millrace/segstore/vfs"

// Linux caches a large write as one large page, and a later write to a part of it dirties all of it. After the zeros of
// a growing file, or the large batches of the file's last use, a lone record would so dirty 256 KiB or more. But large
// batches are cheaper in large pages. So the log keeps its pages small only while its batches are.

const (
	// smallBatchBytes is the size up to which a batch is small, and lightBatches is how many of those in a row are a light load.
	smallBatchBytes = 4 * vfs.PageBytes
	lightBatches    = 16
	// largePageBytes is the most that Linux caches as one page. It evicts only whole ones.
	largePageBytes = 2 << 20
)

// pageSizer follows the batches of an appender. Log.mu guards it. The zero value assumes a light load.
type pageSizer struct {
	heavyFor int   // the small batches that must come before the load is light again
	smallTo  int64 // up to this position, the last batch's file has no large pages ahead
}

// growthBytes returns the size of the writes by which a file grows.
func (p *pageSizer) growthBytes(step int64) int64 {
	if p.heavyFor > 0 {
		return step
	}
	return min(step, vfs.PageBytes)
}

// wrote notes a batch. It returns the range after it that should leave the page cache, which is usually empty.
func (p *pageSizer) wrote(b *batch) (from, bytes int64) {
	end := b.at + int64(len(b.bytes))
	p.heavyFor = max(p.heavyFor-1, 0)
	if len(b.bytes) > smallBatchBytes {
		p.heavyFor = lightBatches
	}
	if p.heavyFor > 0 || b.at == fileHeadLength {
		p.smallTo = 0
	}
	if p.heavyFor > 0 || end < p.smallTo {
		return 0, 0
	}
	from = end + vfs.PageBytes - end%vfs.PageBytes
	p.smallTo = from + largePageBytes
	return from, 2 * largePageBytes // so it covers each large page that begins below smallTo
}
