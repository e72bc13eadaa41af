package route

import (
	"time"

	"github.com/millrace/millrace/segstore/chunk"
)

// This file keeps several reads of one replay in flight, so that a round trip moves more than one block.
//
// Only an answer tells where the next block begins. So a pipelined read names no offset, but the read
// that it continues, and the source answers them in turn with one Reader. The block of such a read is
// unplaced: it joins the ConsumerLog's list when its predecessor has arrived. Any failure drops the rest of
// the pipeline, and ordinary reads take over.

// pipelining is a block's part in a pipeline.
type pipelining struct {
	id        uint64 // names the read at the source; 0 outside a pipeline
	after     uint64 // the predecessor's id while the block is unplaced, or 0
	successor *block
	early     func() // handles an answer that has overtaken the predecessor's
}

// pipelineDepth returns how many blocks of a size may be read ahead beyond blocksAhead.
func (r *ConsumerLog) pipelineDepth(bytes int) int {
	u := r.all.upstreams[r.Source()]
	if u == nil {
		return 0
	}
	return u.window.extra / bytes
}

// pipeline lets later reads continue a block that has not been asked for yet.
func (b *block) pipeline() {
	b.consumerLog.all.readIDs++
	b.id = b.consumerLog.all.readIDs
}

// extend reports whether a block that has not arrived has a successor, and queues one if it can.
func (b *block) extend() bool {
	r := b.consumerLog
	if b.successor == nil && b.id != 0 && b.node == r.Source() && r.all.memory.hasSpare() {
		b.successor = &block{consumerLog: r, bytes: b.bytes, node: b.node, pipelining: pipelining{after: b.id}}
		b.successor.pipeline()
		b.successor.enqueue()
	}
	return b.successor != nil
}

// placeSuccessor gives the successor of an arrived block its offset, or drops it if nobody needs it.
func (b *block) placeSuccessor() {
	r := b.consumerLog
	successor := b.successor
	if successor == nil {
		return
	}
	if _, end := r.Committed(); b.next >= end || r.blocks.find(b.next) != nil {
		b.endPipeline()
		return
	}
	b.successor = nil
	successor.from = b.next
	successor.after = 0
	r.blocks.insert(successor)
	successor.takeEarlyAnswer()
}

// endPipeline drops the unplaced blocks after b.
func (b *block) endPipeline() {
	successor := b.successor
	b.successor = nil
	b.id = 0
	if successor != nil {
		successor.state = dropped
		successor.endPipeline()
		successor.takeEarlyAnswer()
	}
}

func (b *block) takeEarlyAnswer() {
	if early := b.early; early != nil {
		b.early = nil
		early()
	}
}

// readWindow sizes the reads in flight to one node by their latency, like TCP Vegas. It grows while a read
// takes less than two round trips. So it delays a confirm on the same connection by about one round trip,
// and stays closed if the link or the disk is the limit.
type readWindow struct {
	extra     int           // bytes beyond askedBytesMax
	roundTrip time.Duration // the lowest recent latency
	measured  time.Time
}

const (
	// The window takes at most 1/windowPart of the ConsumerLogs' memory.
	windowPart = 8
	// windowBytesMax stays far below the link's limits for requests and queued answers.
	windowBytesMax = 32 << 20
	// roundTripMin is the round trip from which pipelining pays.
	roundTripMin = time.Millisecond
	// roundTripAgeMax is when a read that had the connection to itself may raise the round trip.
	roundTripAgeMax = time.Second
)

// observe takes a successful read.
func (w *readWindow) observe(f *fetch, now time.Time, memory int64) {
	latency := now.Sub(f.began)
	outdated := f.behind == 0 && now.Sub(w.measured) >= roundTripAgeMax
	if outdated || latency <= w.roundTrip {
		w.roundTrip = latency
		w.measured = now
	}
	if w.roundTrip >= roundTripMin && latency < 2*w.roundTrip {
		// A window that is hardly used proves nothing, so it ends at what this rate moves in two round trips.
		proven := int64(f.behind+f.got) * int64(2*w.roundTrip) / int64(latency)
		w.extra = max(w.extra, int(min(int64(w.extra+f.got), proven, memory/windowPart, windowBytesMax)))
	} else {
		w.extra = max(w.extra-f.got/2, 0)
	}
}

// readEnd tells the source's next read of a pipeline where to begin. It is closed without a value if
// the read has brought no chunks.
type readEnd chan chunk.Offset

// readEndsMax bounds the ends that a watch keeps, because nothing continues a pipeline's last read.
const readEndsMax = 256

// chain registers a read's end, and returns that of its predecessor, or nil. The subscriber may be nil.
func (sub *subscriber) chain(q *readRequest, own readEnd) (predecessor readEnd) {
	if sub == nil {
		return nil
	}
	sub.mu.Lock()
	defer sub.mu.Unlock()
	w := sub.watches[q.stream]
	if w == nil {
		return nil
	}
	predecessor = w.ends[q.after]
	delete(w.ends, q.after)
	if w.ends == nil || len(w.ends) >= readEndsMax {
		w.ends = map[uint64]readEnd{}
	}
	w.ends[q.id] = own
	return predecessor
}

func (e readEnd) await() (next chunk.Offset, ok bool) {
	if e != nil {
		next, ok = <-e
	}
	return next, ok
}
