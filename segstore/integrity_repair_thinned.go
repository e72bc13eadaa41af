package segstore

import (
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
)

// Each replica of a compact topic cleans by itself, so a source's version of a segment may not fit between this log's
// neighbours. A Repair then takes sound segments from the source too, because the source's own log is valid:
//
//	the source has                                  the Repair
//	merged the segment's end into a later hole      fetches the next segment too, into the same file
//	purged a tombstone whose value is still here    first replaces the segments before it, oldest first
//	kept a value whose tombstone is purged here     first replaces the segments after it, newest first
//
// In that order the log passes chunk.Cleaned.Admits after each step, so a crash or a failure between them does no harm.
// Emptying the log and copying it anew would be simpler, but this replica may have the only good copy of other segments.

// ErrFetchAgain means that a Repair has more to fetch before it can replace the damaged segment.
var ErrFetchAgain = errors.New("segstore: the repair needs other segments from its source")

// stepsPerSegment bounds the fetches of a Repair. It needs at most three for each segment, unless its source cleans meanwhile.
const stepsPerSegment = 4

// fetchedRun describes a source's version of consecutive segments.
type fetchedRun struct {
	first, last chunk.LSN
	cleaned     chunk.Cleaned
}

// conflict returns the first LSN of the segment that must be replaced before the run.
func (f *fetchedRun) conflict(segments []manifest.Summary) (_ chunk.LSN, found bool) {
	for i := range segments {
		if s := &segments[i]; s.LastLSN < f.first && !s.Cleaned().Admits(0, f.cleaned.Purge) {
			return s.FirstLSN, true
		}
	}
	for i := range slices.Backward(segments) {
		if s := &segments[i]; s.FirstLSN > f.last && !f.cleaned.Admits(0, s.Thinned.Purge) {
			return s.FirstLSN, true
		}
	}
	return 0, false
}

// fit prepares a thinned chunk for the new file, and returns its head.
func (r *Repair) fit(h *chunk.Header, head []byte) ([]byte, error) {
	if h.Overlaps(r.next) {
		head = h.Fit(r.folder.inc, head, r.next, r.digest)
	}
	switch {
	case h.Thin.Horizon > r.horizonMax:
		return nil, fmt.Errorf("%w: %w", ErrNotYet, chunk.ErrInconsistent)
	case !r.out.Cleaned().Admits(r.next, h.Thin.Purge):
		return nil, fmt.Errorf("the source has cleaned the segment between two reads: %w", chunk.ErrTombstonePurged)
	}
	return head, nil
}

// committedOffset returns an offset below which all messages are committed, if the chunks up to an LSN are.
func (g *Integrity) committedOffset(commit chunk.LSN) chunk.Offset {
	if tail, next := g.progress.end(); commit >= tail.LSN {
		return next
	}
	lay := g.segments.layout.Load()
	return lay.segments[max(lay.holding(commit+1), 0)].base
}

// resume switches to the last run that waits, or to the segment that is in its way.
func (r *Repair) resume() error {
	run := r.waiting[len(r.waiting)-1]
	if other, found := run.conflict(r.segments.summaries()); found {
		return r.switchTo(other, other)
	}
	r.waiting = r.waiting[:len(r.waiting)-1]
	return r.switchTo(run.first, run.last)
}

// switchTo drops what is fetched, and prepares to fetch the segments that hold two LSNs and those between them.
func (r *Repair) switchTo(first, last chunk.LSN) error {
	r.abandon()
	r.stepsLeft--
	lay := r.segments.layout.Load()
	err := ErrStale
	if r.stepsLeft > 0 && first >= lay.start.LSN && r.truncations == r.segments.truncations.Load() {
		err = r.aim(lay.holding(first), lay.holding(last))
	}
	if err != nil {
		return r.folder.wrap(fmt.Sprintf("fetch chunks %d to %d for a repair", first, last), err)
	}
	return ErrFetchAgain
}
