package segstore

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
)

// segment is one file of chunks as readers see it. Sealing does not replace the value.
type segment struct {
	folder *folder
	name   manifest.Name
	base   chunk.Offset
	// end is the position after the last chunk; it grows while the segment is
	// active. synced ≤ end is what is known durable.
	end, synced atomic.Int64
	// summary is nil while the segment is active.
	summary atomic.Pointer[manifest.Summary]
	// sparse is the index in memory. Only the active segment has one.
	sparse atomic.Pointer[segfile.Sparse]
	// gone: the log does not hold this file any more; readers look for the next.
	gone atomic.Bool
	// pins counts the uses of the open file.
	pins atomic.Int32
	// damage is set for a sealed segment that can't be read as a whole.
	damage atomic.Pointer[DamageError]
	// found is the first damage in a segment whose other chunks stay readable. Readers set
	// it, and so does a scrub of the unsealed segment.
	found atomic.Pointer[DamageError]
	// dropped counts what compaction has taken from the segment, and from those
	// that were merged into it, since the log was opened.
	dropped atomic.Int64
	// indexBytes is the size of a sealed segment's index file or noIndex, 0 until
	// it is asked for.
	indexBytes atomic.Int64
	checked    checkedSet
	times      timeIndex

	// Only the goroutine that appends uses these.
	written  checkedRun
	appender vfs.Appender
}

func newSealedSegment(f *folder, sum *manifest.Summary) *segment {
	s := &segment{folder: f, name: sum.Name(), base: sum.BaseOffset}
	s.end.Store(sum.Size)
	s.synced.Store(sum.Size)
	s.summary.Store(sum)
	return s
}

// retire sends readers elsewhere, and closes the file after its last use.
func (s *segment) retire() {
	s.gone.Store(true)
	s.folder.handles.drop(s)
}

func (s *segment) path() string { return s.folder.file(segfile.SegmentFile(s.name)) }

func (s *segment) indexPath() string { return s.folder.file(segfile.IndexFile(s.name)) }

// mayHold reports whether a chunk fits this segment's range. It detects swapped files.
func (s *segment) mayHold(h *chunk.Header) bool {
	sum := s.summary.Load()
	return h.LSN >= s.name.FirstLSN && h.Start() >= s.base && (sum == nil || h.LSN <= sum.LastLSN && h.Next() <= sum.NextOffset)
}

// knownDamage returns the damage that is known of a segment, nil if none is.
func (s *segment) knownDamage() *DamageError {
	if d := s.damage.Load(); d != nil {
		return d
	}
	return s.found.Load()
}

// reportDamage stores d in s.damage or s.found, unless that is set. It notifies the node once for
// each segment, but the log's replica every time. The replica may have become the leader since the
// first report, and must then learn that it can't send these chunks to its followers.
func (s *segment) reportDamage(as *atomic.Pointer[DamageError], d *DamageError) {
	first := s.knownDamage() == nil
	if as.CompareAndSwap(nil, d) && first {
		s.folder.alarm.found(d)
	}
	s.folder.alarm.notify()
}

// dirty: the file holds bytes that no sync has covered.
func (s *segment) dirty() bool { return s.summary.Load() == nil && s.end.Load() != s.synced.Load() }

const (
	// checkedBlock is the unit in which data is remembered as checked.
	checkedBlock = 1 << 20
	// A chunk counts as checked for at most three times checkedPeriod, which is two minutes:
	// one period in a checkedRun, and two in the checkedSet.
	checkedPeriod = 40 * time.Second
)

// checkedSet has a bit for each block of a file. The bit is set if this process has recently
// written or verified all chunks that begin in the block.
//
// Such chunks are usually still in the page cache, so verifying them would say nothing about
// the disk. The bits must expire, because a consumer can't report a wrong CRC. It would get
// the same damaged chunk at every attempt until the scrub arrives.
type checkedSet struct {
	mu          sync.Mutex // guards the fields below
	since       time.Time  // the start of the current period
	bits, older []uint64   // added in the current period, and in the previous one
}

func (c *checkedSet) has(position int64) bool {
	b := position / checkedBlock
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expire()
	in := func(bits []uint64) bool { return int(b/64) < len(bits) && bits[b/64]&(1<<(b%64)) != 0 }
	return in(c.bits) || in(c.older)
}

// add records that every chunk beginning in [from, to) is checked. Only whole blocks count.
func (c *checkedSet) add(from, to int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expire()
	for b := (from + checkedBlock - 1) / checkedBlock; (b+1)*checkedBlock <= to; b++ {
		for int(b/64) >= len(c.bits) {
			c.bits = append(c.bits, 0)
		}
		c.bits[b/64] |= 1 << (b % 64)
	}
}

// expire forgets the blocks that were added before the previous period. mu is held.
func (c *checkedSet) expire() {
	switch age := time.Since(c.since); {
	case age >= 2*checkedPeriod:
		c.bits = nil
		c.older = nil
		c.since = time.Now()
	case age >= checkedPeriod:
		c.older = c.bits
		c.bits = nil
		c.since = c.since.Add(checkedPeriod)
	}
}

// checkedRun follows consecutive chunks that were written or verified, until they complete a
// block. The zero value starts to count at the next block.
type checkedRun struct {
	from  int64
	since time.Time
}

func checkedRunFrom(position int64) checkedRun { return checkedRun{position, time.Now()} }

// extend adds the chunk in [at, end) to the run, and the blocks that it completes to the set.
func (r *checkedRun) extend(set *checkedSet, at, end int64) {
	block := end - end%checkedBlock
	if block <= at {
		return
	}
	if time.Since(r.since) < checkedPeriod {
		set.add(r.from, block)
	}
	*r = checkedRunFrom(block)
}

// noIndex is the size of an index file that is not there.
const noIndex = -1

// indexSize returns the bytes that the segment's index takes, in memory while
// the segment is active and in its file then.
func (s *segment) indexSize() int64 {
	if x := s.sparse.Load(); x != nil {
		return x.FileSize()
	}
	n := s.indexBytes.Load()
	if n == 0 {
		n = noIndex // it is a cache, and may be missing
		if info, err := s.folder.fs.Stat(s.indexPath()); err == nil {
			n = info.Size
		}
		s.indexBytes.Store(n)
	}
	return max(n, 0)
}
