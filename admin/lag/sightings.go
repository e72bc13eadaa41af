package lag

import (
	"math"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
)

// Sightings record when a Meter first saw a stream's messages, oldest first. Nobody changes them in place.
//
// Timestamps in a log never decrease. So after a clock was a day ahead, all messages of the next day are stamped
// in the future, and would have no age. A message is at least as old as its first sighting.
type Sightings []sighting

type sighting struct {
	next chunk.Offset // the stream's end
	at   chunk.Timestamp
}

// sightingsMax bounds a stream's sightings. Old ones are thinned out, which makes an age too low.
const sightingsMax = 32

// with adds the stream's present end.
func (list Sightings) with(next chunk.Offset, now chunk.Timestamp) Sightings {
	if len(list) > 0 && next <= list[len(list)-1].next {
		return list
	}
	list = slices.Concat(list, Sightings{{next, now}})
	if len(list) <= sightingsMax {
		return list
	}
	drop := 1 // the one that leaves the shortest interval for its age
	least := math.Inf(1)
	for i := 1; i < len(list)-1; i++ {
		if share := float64(list[i+1].at-list[i-1].at) / float64(max(now-list[i+1].at, 1)); share < least {
			drop = i
			least = share
		}
	}
	return slices.Delete(list, drop, drop+1)
}

// correct returns a message's timestamp, or the time of its first sighting if that is earlier.
func (list Sightings) correct(o chunk.Offset, stamped chunk.Timestamp) chunk.Timestamp {
	for _, s := range list {
		if o < s.next {
			return min(stamped, s.at)
		}
	}
	return stamped
}
