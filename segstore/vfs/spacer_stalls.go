package vfs

import "time"

const (
	// stallTimeMin is the shortest sync that counts as a stall.
	stallTimeMin = 20 * time.Millisecond
	// A series of seriesLengthMin stalls, each within stallGapMax of the one before, shows that the disk has a limit.
	seriesLengthMin = 3
	stallGapMax     = 4 * time.Second
	// stallSpacingMax is the longest spacing at which a stall counts. A disk that is busy for a moment delays
	// several syncs in a row. The first two raise the spacing beyond this, so the rest make no series.
	stallSpacingMax = 1300 * time.Microsecond
	// holdTime is how long the spacing stays slow. While the limit lasts, each hold ends with a stall,
	// which must take well below 1 % of this.
	holdTime = time.Minute
	// releaseTime is the last part of a hold, in which the spacing shrinks. After a jump to spacingFast, the
	// syncs would use up a slice's writes early, and stall for most of it.
	releaseTime = 5 * time.Second
)

// stallSeries recognises a disk that limits its writes per time slice.
//
// Such a disk gives no warning. It answers at once until the slice's writes are used up, and then stalls until the
// next slice. A spacing that shrinks whenever syncs are prompt hits that limit about once a second, so the p99 of
// confirms is a stall. Therefore a series of stalls holds the spacing at spacingSlow:
//
//	spacingSlow   |\  |\  |---- holdTime ----\ |---- holdTime ----\
//	spacingFast __| \_| \_|                   \|                   \______
//	stalls        1   2   3                    4                    the limit is gone
//
// Only faster syncs can show whether the limit is still there, so each hold ends. The series goes on across a hold,
// and one more stall begins the next.
type stallSeries struct {
	length  int
	expires time.Duration // a stall that begins later begins a new series
	holdEnd time.Duration
}

// add records a stall.
func (s *stallSeries) add(began, ended time.Duration) {
	if began > s.expires {
		s.length = 0
	}
	s.length++
	if s.length >= seriesLengthMin {
		s.holdEnd = ended + holdTime
	}
	s.expires = max(ended, s.holdEnd) + stallGapMax
}

// spacingMin returns the shortest spacing that the hold allows.
func (s *stallSeries) spacingMin(now time.Duration) time.Duration {
	return shrunkSpacing(s.holdEnd-now, releaseTime)
}
