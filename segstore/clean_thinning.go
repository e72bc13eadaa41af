package segstore

import (
	"errors"
	"math"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/plan"
)

// thinning is the job that rewrites some of a round's segments as one. It is a Compaction that also thins the user chunks.
type thinning struct {
	Compaction
	cleaner *Cleaner
	round   *round
	// bytesMax is the space that the disk had for the new file. skips is set once that is too little.
	bytesMax int64
	skips    bool

	// These describe the end of the new file, and purge the chunks that have vanished behind it.
	end       chunk.Offset
	endDigest chunk.Digest
	purge     chunk.Offset
}

// planThinning returns the round's next thinning, or nil at its end or if it has dropped the round.
// waits means that another job has one of the segments.
func (c *Cleaner) planThinning(r *round) (_ job, waits bool) {
	list := c.planner.segments
	lay := list.layout.Load()
	for r.swept < len(r.segments) {
		from, err := r.locate(lay, r.swept)
		if err != nil {
			c.drop()
			return nil, false
		}
		if from < 0 {
			r.swept++
			continue
		}
		old := list.state.Segments[from:]
		space := c.space()
		n := plan.SegmentsToThin(&plan.ThinningInput{
			Segments: r.segments[r.swept:], Kept: func(i int) int64 { return r.keptBytes(r.swept + i) },
			SegmentBytes: c.planner.config.SegmentBytes, FreeBytes: space, MaxAge: c.planner.config.MaxAge.Milliseconds(),
		})
		if n == 0 {
			r.skip(old[:1])
			continue
		}
		if n = min(n, len(old)); list.isRewriting(old[0].FirstLSN, old[n-1].LastLSN) {
			return nil, true
		}
		for i := range n {
			if at, err := r.locate(lay, r.swept+i); err != nil || at != from+i {
				c.drop()
				return nil, false
			}
		}
		w := c.newThinning(r, lay.segments[from:from+n], slices.Clone(old[:n]))
		w.bytesMax = space
		return w, false
	}
	return nil, false
}

// space returns how large a new file may become. It may use the disk's reserve, because the old files go afterwards.
func (c *Cleaner) space() int64 {
	const spareBytes = 1 << 20 // for the records that end the job
	free, err := c.planner.freeSpace()
	if err != nil {
		return 0
	}
	return int64(min(free, math.MaxInt64)) - spareBytes
}

// skip passes segments that the disk has no space for. Their values stay, so the Sieve keeps the tombstones of those.
func (r *round) skip(old []manifest.Summary) {
	r.sieve.Before.Merge(manifest.Cleaned(old))
	r.swept += len(old)
	r.skipped = true
}

// keptBytes estimates how much of the round's segment i stays. Any chunk with a survivor keeps its head.
func (r *round) keptBytes(i int) int64 {
	const headBytes = 150
	s := &r.segments[i]
	left := s.Records - r.sieve.Marks.Replaced(r.first[i], r.first[i+1])
	return int64(float64(s.UserBytes+s.FilterBytes)*float64(left)/float64(s.Records+1)) + headBytes*int64(min(left, s.UserChunks))
}

func (c *Cleaner) newThinning(r *round, sources []*segment, old []manifest.Summary) *thinning {
	config := c.config()
	in := c.input(&config)
	r.sieve.Now = in.Now
	r.sieve.ExpiredUpTo = in.ExpiredUpTo
	r.sieve.KeepFrom = in.KeepFrom
	r.sieve.Number = r.first[r.swept]
	w := &thinning{cleaner: c, round: r, end: old[0].BaseOffset, endDigest: old[0].DigestBefore}
	w.thins = true
	w.prepare(c.planner.segments, sources, old, w.thin)
	return w
}

// thin writes what is left of a user chunk. One that has lost everything becomes the hole of the next. But the file's last
// one stays even if it is empty, because a segment can't end in a hole.
func (w *thinning) thin(h *chunk.Header, head, data []byte) error {
	if w.round.dropped.Load() {
		return ErrStale
	}
	left, err := w.round.sieve.Thin(new(chunk.ContentOf(h, head, data)))
	if err != nil {
		return w.diagnose(w.walk.Position-int64(h.Length()), err)
	}
	w.purge = max(w.purge, left.Thin.Purge)
	if left.Entries == 0 {
		if h.Next() != w.out.NextOffset {
			w.out.Drop(h)
			return nil
		}
		left.Filter = nil
	}
	if w.out.Size+int64(len(left.Data)) > w.bytesMax {
		return errNoSpaceToClean
	}
	left.Hole = h.BaseOffset - w.end
	left.Thin.Purge = w.purge
	var kept chunk.Header
	w.buffer, kept = chunk.AppendThinned(w.folder.inc, w.buffer, h, &left, w.endDigest)
	w.end = kept.Next()
	w.endDigest = kept.DigestAfter()
	w.purge = 0
	return w.kept(&kept, left.Data)
}

// Step is Compaction.Step. The estimate of the new file's size may be too low, so it gives that up before the disk is full.
func (w *thinning) Step(bytes int64) (read int64, done bool, err error) {
	read, done, err = w.Compaction.Step(bytes)
	if w.skips = errors.Is(err, errNoSpaceToClean); w.skips {
		w.Abandon()
		return read, true, nil
	}
	return read, done, err
}

// Install is Compaction.Install. If retention has deleted a source meanwhile, the round starts over.
func (w *thinning) Install() error {
	if !w.cleaner.isCurrent(w.round) {
		w.Abandon()
		return ErrStale
	}
	if w.skips {
		w.round.skip(w.old)
		return nil
	}
	if err := w.install(); err != nil {
		return err
	}
	w.round.swept += len(w.sources)
	w.cleaner.planner.replan.now() // stored offsets take a larger share of the log now
	return nil
}

func (w *thinning) failed(err error) { w.cleaner.failRound(w.round, err) }
