package retention

import (
	"sort"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
)

// Backlog measures a consumer's unread messages against the limit on size, in user bytes.
type Backlog struct {
	// Bytes assumes messages of equal size within the first segment or part.
	Bytes uint64
	// Headroom is how much the stream can grow before it loses the first unread message. That is less than
	// the limit minus Bytes, because the message goes together with the older ones of its unit or part.
	Headroom uint64
}

// Location describes a chunk that only the bucket has.
type Location struct {
	From, Until chunk.Offset
	Time        chunk.Timestamp
	// PartStart and PartEnd enclose its part. Only their offsets and bytes are set.
	PartStart, PartEnd Mark
}

// Sizes is a stream as its limit on size sees it.
type Sizes struct {
	BytesMax, UnitBytes uint64
	Segments            []manifest.Summary
	Gaps                chunk.Holes
	// Past is nil if the stream begins with its log. Otherwise Locate finds a message there, or an earlier one.
	Past   *Past
	Locate func(chunk.Offset) (Location, bool)
}

// Backlog measures the messages from an offset on. It returns false if their size is unknown.
func (s *Sizes) Backlog(from chunk.Offset) (_ Backlog, ok bool) {
	if p := s.Past; p != nil && from < p.Last.Offset {
		at, ok := s.Locate(from)
		held := excess(p.EndBytes, max(at.PartStart.Bytes, p.First.Bytes))
		unread := s.share(from, at.PartStart, at.PartEnd) + excess(p.EndBytes, at.PartEnd.Bytes)
		return Backlog{Bytes: min(unread, held), Headroom: excess(s.BytesMax, held)}, ok
	}
	at := sort.Search(len(s.Segments), func(i int) bool { return s.Segments[i].NextOffset > from })
	if at == len(s.Segments) {
		return Backlog{}, false
	}
	own := &s.Segments[at]
	limit := max(s.BytesMax, s.UnitBytes) // the newest unit stays until it is full
	var later uint64
	for i := at + 1; i < len(s.Segments); i++ {
		later += uint64(s.Segments[i].UserBytes)
		if s.Segments[i].UnitStart {
			limit = s.BytesMax
		}
	}
	held := later + uint64(own.UserBytes)
	for i := at; i > 0 && !s.Segments[i].UnitStart; i-- {
		held += uint64(s.Segments[i-1].UserBytes)
	}
	unread := s.share(from, Mark{Offset: own.BaseOffset}, Mark{Offset: own.NextOffset, Bytes: uint64(own.UserBytes)})
	return Backlog{Bytes: unread + later, Headroom: excess(limit, held)}, true
}

// share estimates how many of the bytes between two marks lie at or after an offset.
func (s *Sizes) share(from chunk.Offset, start, end Mark) uint64 {
	messages := func(from chunk.Offset) float64 {
		return float64(excess(uint64(end.Offset), uint64(from)) - s.Gaps.Between(from, end.Offset))
	}
	return uint64(float64(excess(end.Bytes, start.Bytes)) * messages(max(from, start.Offset)) / max(messages(start.Offset), 1))
}

// excess returns a − b, or 0 if that is negative.
func excess(a, b uint64) uint64 { return a - min(a, b) }
