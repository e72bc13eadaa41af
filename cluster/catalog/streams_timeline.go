package catalog

import (
	"fmt"
	"hash/fnv"
)

// Timeline identifies a stream's history across clusters. A position that a client holds in memory is
// valid in every stream with the same ID. A mirror shares the timeline of its source, so a planned switch
// keeps it. Whatever may lose confirmed messages, or rewind stored offsets, forks a new one.
type Timeline struct {
	ID int64 `json:"id,string"` // never 0
	// Forked means that the timeline began with a restore, a recovery or a forced promotion, and so
	// continues an earlier one. Otherwise it began with an empty stream.
	Forked bool `json:"forked,omitempty"`
}

// Timeline returns the stream's current timeline.
func (s *Stream) Timeline() Timeline {
	if s.LaterTimeline.ID != 0 {
		return s.LaterTimeline
	}
	return Timeline{ID: int64(s.Incarnation), Forked: s.Origin.ID != ""}
}

// fork begins a new timeline. The time tells two recoveries from copies of one data directory apart.
// A stream that follows a source keeps its timeline, because it copies the lost messages again.
func (e *edit) fork(s *Stream) {
	if s.isCopy() || e.Agreed() < Release05 {
		return
	}
	sum := fnv.New64a()
	fmt.Fprintf(sum, "%d %d %d %d", s.Timeline().ID, s.Incarnation, s.Epoch, e.at)
	s.LaterTimeline = Timeline{ID: int64(sum.Sum64() | 1), Forked: true}
}
