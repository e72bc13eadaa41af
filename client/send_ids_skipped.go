package client

import "sort"

// skippedIDs remembers the publishing ids that an outbox has jumped over. A broker knows only the last id, so it
// would confirm them as duplicates although it has never stored them.
type skippedIDs struct {
	last uint64  // sent by the present publisher, or reported to it
	gaps []idGap // ascending
}

// idGap is the ids between two that were sent.
type idGap struct{ after, before uint64 }

// idGapsMax bounds a stream's gaps to 1 MiB. A late id is much closer than that to the one that has overtaken it.
const idGapsMax = 1 << 16

func (s *skippedIDs) sent(id uint64) {
	if id > s.last && id-s.last > 1 {
		s.gaps = append(s.gaps, idGap{after: s.last, before: id})
		s.gaps = s.gaps[max(0, len(s.gaps)-idGapsMax):]
	}
	s.last = max(s.last, id)
}

// resumeAfter forgets the jumps to ids above last.
func (s *skippedIDs) resumeAfter(last uint64) {
	s.gaps = s.gaps[:s.search(last)]
	s.last = last
}

func (s *skippedIDs) contains(id uint64) bool {
	i := s.search(id)
	return i < len(s.gaps) && s.gaps[i].after < id
}

// search returns the index of the first jump to a higher id.
func (s *skippedIDs) search(id uint64) int {
	return sort.Search(len(s.gaps), func(i int) bool { return s.gaps[i].before > id })
}
