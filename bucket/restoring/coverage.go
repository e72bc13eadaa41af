package restoring

import (
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/segstore/chunk"
)

// Coverage says for which times a bucket has the true state of what a restore has selected. Its numbers are indexes of plans.
type Coverage struct {
	// Inexact are the streams whose state at Bounds.Until the bucket no longer has. ExactFrom is the earliest time for
	// which it has all of them and the definitions, or 0 if nothing is inexact.
	Inexact   []int
	ExactFrom chunk.Timestamp
	// Complete is the time up to which the bucket is known to lack nothing. Limiting is the stream that sets it, or -1 for
	// the definitions. Streams with a Doubt don't count, and neither do the Deleted, which have stopped changing.
	Complete chunk.Timestamp
	Limiting int
	Deleted  []int
}

// CoverageOf takes the plans of the selected streams. It reads nothing from the bucket.
func CoverageOf(state *State, plans []*Plan) Coverage {
	c := Coverage{Complete: state.Complete, Limiting: -1}
	if state.Inexact {
		c.ExactFrom = chunk.Timestamp(state.Time.UnixMilli())
	}
	for i, p := range plans {
		if p.Inexact {
			c.Inexact = append(c.Inexact, i)
			c.ExactFrom = max(c.ExactFrom, p.Saved)
		}
		switch {
		case p.Doubt() != "":
		case p.Deleted:
			c.Deleted = append(c.Deleted, i)
		case p.Complete < c.Complete:
			c.Complete = p.Complete
			c.Limiting = i
		}
	}
	return c
}

// MayLack reports whether the bucket may lack changes before until. A restore without a time takes whatever there is.
func (c Coverage) MayLack(until chunk.Timestamp) bool {
	return until != archive.Forever && until > c.Complete
}
