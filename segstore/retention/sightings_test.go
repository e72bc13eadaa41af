package retention

import (
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
)

// A stream that is written without end, all with one timestamp far ahead: each
// chunk is too old at its time, or an eighth later.
func TestSightings(t *testing.T) {
	const age = hour
	var s Sightings
	for monotonic := int64(0); monotonic < day; monotonic += minute {
		last := chunk.LSN(monotonic/minute + 1) // a chunk a minute
		s.See(monotonic, last, age)
		older := int64(s.Older(monotonic, age))
		due := max(monotonic/minute-age/minute, 0)
		if older > due || older < due-age/minute/sightingsEach-1 {
			t.Fatalf("after %s chunks up to %d are older than an hour, want %d", span(monotonic), older, due)
		}
		if len(s.list) > sightingsEach+2 {
			t.Fatalf("%d sightings are kept", len(s.list))
		}
	}
}

// What was seen long ago goes whatever its timestamp says, and nothing above it.
func TestRetain_agedWhateverTheTimestamp(t *testing.T) {
	unit := func(first, last chunk.LSN) manifest.Summary {
		s := manifest.Summary{UnitStart: true, FirstLSN: first, LastLSN: last, UserChunks: 1, UserBytes: 100, LastTimestamp: noon + 30*day}
		s.Snapshot.Last.LSN = first
		return s
	}
	in := RetainInput{
		Segments: []manifest.Summary{unit(1, 10), unit(11, 20), unit(21, 30)},
		Policy:   Policy{AgeMax: hour}, Now: noon, Commit: 30, Durable: 30,
	}
	for aged, want := range map[chunk.LSN]int{0: 0, 9: 0, 10: 1, 19: 1, 20: 2} {
		in.Policy.Aged = aged
		if n := Retain(&in); n != want {
			t.Errorf("seen up to %d: %d segments go, want %d", aged, n, want)
		}
	}
}
