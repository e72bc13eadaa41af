package stream

import (
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// This file decides how many stored chunks leave in one Deliver frame.
//
// A credit buys one frame, and a message that arrived alone is a chunk. So ten credits would replay ten
// messages for each round trip. But frames can't simply be as large as possible: credits are the client's
// only backpressure, and its library queues all that it gets. So frames grow with the rate at which
// the client returns credit, as in TCP's slow start.

const (
	// coalesceAfter is how many credits a subscription must return before any chunks are merged.
	coalesceAfter = 100
	// inFlightTime is how long the client should need for the messages in flight.
	inFlightTime = 100 * time.Millisecond
	// coalescedChunkBytesMax is the size of the largest chunk that is merged. Larger ones leave without a copy.
	coalescedChunkBytesMax = 8 << 10
	// propertyChunkSelector comes from programs that copy a stream chunk by chunk.
	propertyChunkSelector = "chunk_selector"
)

// coalesces reports whether a subscription may get several chunks in one frame. By default it must ask,
// as Millrace's own client does, because several of RabbitMQ's clients drop the rest of a frame after an exception or
// at a rebalance.
func coalesces(setting string, view *catalog.State, properties wire.Properties) bool {
	wanted, _ := properties.Get(wire.PropertyCoalesce)
	if _, copies := properties.Get(propertyChunkSelector); copies || wanted == "false" {
		return false
	}
	if setting == "auto" {
		return wanted == "true" && view.Founded() >= catalog.Release05
	}
	return setting == "on"
}

// mergeable reports whether a chunk may share a frame. A sub-batch may not, because the JavaScript client would
// crash. Nor may a corrupt chunk, because the frame's new checksum would hide that from the client.
func mergeable(view *segstore.View) bool {
	h := &view.Header
	if h.DataLength > coalescedChunkBytesMax || h.Has(chunk.FlagShared) {
		return false
	}
	first, _ := chunk.ParseEntry(view.Data)
	return !first.SubBatch && h.VerifyData(view.Data) == nil
}

// creditRate measures how fast a client returns credit for its messages. Only the writer uses it.
type creditRate struct {
	returned int       // credits, up to coalesceAfter
	credit   int       // that was left after the last turn
	at       time.Time // of the last turn
	frames   int       // in flight: sent, and not credited yet
	messages float64   // in those frames
	recent   float64   // a moving average of the messages that are credited in inFlightTime
}

// frameMessages begins a turn, and returns how many messages a frame of several chunks may have.
func (r *creditRate) frameMessages(credit int, now time.Time) int {
	if returned := min(credit-r.credit, r.frames); returned > 0 {
		credited := r.messages * float64(returned) / float64(r.frames)
		r.returned = min(r.returned+returned, coalesceAfter)
		r.frames -= returned
		r.messages -= credited
		r.recent += credited
	}
	r.recent /= 1 + float64(now.Sub(r.at))/float64(inFlightTime)
	r.at = now
	r.credit = credit
	if r.returned < coalesceAfter {
		return 0
	}
	return int(r.recent/float64(max(credit+r.frames, 1)) + 0.5)
}

// sent counts a frame.
func (r *creditRate) sent(messages uint32) {
	r.credit--
	r.frames++
	r.messages += float64(messages)
}
