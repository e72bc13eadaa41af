package node

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// This file gives unused memory back to the system.
//
// A load fills the buffer pools. Only garbage collections empty them, and a quiet node
// allocates too little to cause any. So an idleWatch forces collections once the load has ended.
// It never does so under load, when the buffers are needed. A trickle of messages is no load.
//
// It does not limit memory. The memory alarm in memory.go does that.

// idleInterval is the time between two samples.
const idleInterval = 5 * time.Second

const (
	// loadBytesMin is the traffic in one idleInterval that counts as load: about 3 MB a second.
	loadBytesMin = 16 << 20
	// quietSamples must pass after a load or a release, so that short pauses cost nothing.
	quietSamples = 3
	// heldBytesMin is the memory below which a release is not worth its collections.
	heldBytesMin = 24 << 20
)

// idleSample describes a node at the end of an idleInterval.
type idleSample struct {
	ClientBytes   uint64 // sent and received since the start
	AppendedBytes uint64 // in this idleInterval; a follower has load without any client
	HeldBytes     uint64

	Connections, Streams int
}

// idleWatch decides when to release memory. Its zero value is ready.
type idleWatch struct {
	last      idleSample
	keptBytes uint64 // after the last release; 0 if there was load since
	quiet     int    // samples since the last load or release

	connectionsMax, streamsMax int // since the last release
}

// Due takes the next sample, and reports whether to call Release now.
func (w *idleWatch) Due(s idleSample) bool {
	traffic := s.ClientBytes - w.last.ClientBytes + s.AppendedBytes
	w.connectionsMax = max(w.connectionsMax, w.last.Connections)
	w.streamsMax = max(w.streamsMax, w.last.Streams)
	w.last = s
	if traffic >= loadBytesMin {
		w.quiet = 0
		w.keptBytes = 0
		return false
	}
	w.quiet++
	if w.quiet < quietSamples || s.HeldBytes < heldBytesMin {
		return false
	}
	// Go lets the heap double between its own collections, so less growth is normal.
	return s.HeldBytes > 2*w.keptBytes || mostLeft(w.connectionsMax, s.Connections) || mostLeft(w.streamsMax, s.Streams)
}

// mostLeft reports whether enough connections or streams are gone to free some megabytes.
func mostLeft(before, now int) bool { return before > 2*now+100 }

// Release empties the pools and returns the free memory to the system.
func (w *idleWatch) Release() {
	runtime.GC() // a sync.Pool keeps its items through one collection
	debug.FreeOSMemory()
	w.released(heldBytes())
}

func (w *idleWatch) released(keptBytes uint64) {
	*w = idleWatch{last: w.last, keptBytes: keptBytes}
}

// heldBytes returns the memory that the Go runtime has taken from the system and not returned.
func heldBytes() uint64 {
	samples := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64() - samples[1].Value.Uint64()
}
