package messages

import (
	"cmp"
	"context"
	"time"

	"github.com/millrace/millrace/client/position"
	"github.com/millrace/millrace/wire"
)

// This file tells why a reader gets no message. The stream may be at its end. Or the node may be
// skipping chunks for a filter, or waiting for its disk or the bucket. Only the node knows.

const (
	// silenceEvery is how long a reader must get nothing before it asks.
	silenceEvery = time.Second
	// A reader that only the node's answer can end asks sooner. Its pauses double from the first of these to the second.
	endPauseMin, endPauseMax = 2 * time.Millisecond, 64 * time.Millisecond
)

// firstPause also reports whether the reader asks sooner.
func (r *reader) firstPause() (_ time.Duration, hurries bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.sparse && r.due > 0 {
		return endPauseMin, true
	}
	return silenceEvery, false
}

func (r *reader) nextPause(last time.Duration, hurried bool) (_ time.Duration, hurries bool) {
	if !hurried || r.lacksReadTo {
		return silenceEvery, false
	}
	return min(2*last, endPauseMax), true
}

// wasSilent reports whether nothing was delivered since the last call. It waits for a delivery in
// progress, so that a slow pipe does not look like the end of the stream.
func (r *reader) wasSilent() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	arrived := r.arrived
	r.arrived = false
	return !arrived && r.from.Load().Outage() == nil
}

// hasAllDue reports whether the node has sent all messages that existed at the start. If a broker doesn't
// report its progress, a full silenceEvery counts as yes. It also notes what the filter has skipped.
func (r *reader) hasAllDue(ctx context.Context, silence time.Duration) bool {
	conn := r.from.Load().Conn()
	if conn == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, r.o.access.Timeout)
	defer cancel()
	stats, err := conn.Stats(ctx, r.name)
	if err != nil {
		return false
	}
	at, told := stats[wire.StatReadTo]
	readTo := uint64(max(at, 0))
	r.lacksReadTo = !told

	r.mu.Lock() // waits for a delivery, so that a slow pipe does not look like a slow node
	defer r.mu.Unlock()
	if r.storesSkips() && conn.Err() == nil { // a lost connection may have dropped deliveries
		r.skipTo(min(position.ReadTo(stats), cmp.Or(r.end, readTo)))
	}
	hasAll := !told || readTo >= r.due
	r.readTo.Store(max(r.readTo.Load(), readTo))
	r.behind.Store(!hasAll && !r.arrived)
	isQuiet := !r.arrived && silence >= silenceEvery
	return hasAll && (told || isQuiet)
}

// storesSkips reports whether the stored offset must pass the chunks that a filter skips. They would
// otherwise count as lag, and later as expired.
func (r *reader) storesSkips() bool { return r.o.name != "" && r.o.nodeFilters() }

// skipTo notes that all chunks below next were delivered or skipped. The caller holds mu.
func (r *reader) skipTo(next uint64) {
	select {
	case <-r.out.full: // --count has left delivered messages unprinted
	default:
		if !r.ended {
			r.storeLocked() // after a rewind, the consumer ignores an offset beyond its last delivery
			r.position.Skipped(next)
		}
	}
}
