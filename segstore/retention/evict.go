package retention

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
)

// endedBytesMin is the least size of a unit that is ended early for an eviction. That costs a segment and an upload.
const endedBytesMin = 1 << 20

// Cached is a local log whose messages below Saved are also in the bucket.
type Cached struct {
	Segments []manifest.Summary
	Saved    chunk.Offset
}

// PlanEviction chooses the units that free so many bytes of a disk: always the oldest one of the largest log.
// For each log it returns the offset below which units should go, or 0.
//
// A unit that is still open, or not wholly saved, frees nothing yet. It is chosen all the same, so that its leader
// ends and uploads it, but saved units of smaller logs don't wait for that.
func PlanEviction(logs []Cached, bytes int64) []chunk.Offset {
	type candidate struct {
		log       int
		next      chunk.Offset
		own, rest int64 // the unit's bytes, and those of the log from it on
		ready     bool
	}
	var candidates []candidate
	for i, log := range logs {
		units := sumUp(&RetainInput{Segments: log.Segments})
		rest := int64(0)
		for k := range units {
			rest += units[k].DiskBytes
		}
		for k, ready := 0, true; ready && k < len(units); k++ {
			u := &units[k]
			ended := k < len(units)-1
			ready = ended && u.NextOffset <= log.Saved
			if ended || u.UserBytes >= endedBytesMin {
				candidates = append(candidates, candidate{log: i, next: u.NextOffset, own: u.DiskBytes, rest: rest, ready: ready})
			}
			rest -= u.DiskBytes
		}
	}
	slices.SortStableFunc(candidates, func(a, b candidate) int { return cmp.Compare(b.rest, a.rest) })
	below := make([]chunk.Offset, len(logs))
	var freed, pending int64
	for _, c := range candidates {
		switch {
		case c.ready && freed < bytes:
			freed += c.own
		case !c.ready && freed+pending < bytes:
			pending += c.own
		default:
			continue
		}
		below[c.log] = c.next
	}
	return below
}
