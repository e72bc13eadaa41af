package retention

import (
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
)

// Sightings bound the age of messages whose timestamps are in the future. A node with a wrong
// clock has written them, and by their timestamps they would stay until then. But a message
// that was in the log an hour ago is at least an hour old.
//
// The zero value has seen nothing.
type Sightings struct {
	list []sighting // the oldest first
}

// sighting records that the chunk last was committed at a moment of the monotonic clock.
type sighting struct {
	monotonic int64
	last      chunk.LSN
}

// sightingsEach is the number of sightings within the age limit. So a message stays at most
// an eighth too long.
const sightingsEach = 8

// See records the last committed chunk of a stream with the given age limit.
func (s *Sightings) See(monotonic int64, last chunk.LSN, ageMax int64) {
	if n := len(s.list); n > 0 && monotonic-s.list[n-1].monotonic < ageMax/sightingsEach {
		return
	}
	// The newest sighting that is old enough makes all older ones redundant.
	for len(s.list) > 1 && monotonic-s.list[1].monotonic > ageMax {
		s.list = slices.Delete(s.list, 0, 1)
	}
	s.list = append(s.list, sighting{monotonic, last})
}

// Older returns the last chunk that is known to be older than age; 0: none is.
func (s *Sightings) Older(monotonic, age int64) (last chunk.LSN) {
	for _, x := range s.list {
		if monotonic-x.monotonic > age {
			last = x.last
		}
	}
	return last
}
