package client

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/millrace/millrace/client/position"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/wire"
)

// This file accounts for the offsets that a reader does not get. The broker's filter may have skipped them,
// retention may have deleted them, or they may be an offset gap. Only the stream's statistics tell.

// offsetRange excludes its end.
type offsetRange struct{ from, to uint64 }

// jumps finds offsets that are missing between deliveries.
type jumps struct {
	mu     sync.Mutex // guards what follows
	next   uint64
	known  bool        // false until the start or a delivery has set next
	widest offsetRange // since the last take
}

// expect sets where the next delivery should begin.
func (j *jumps) expect(start wire.OffsetSpec) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.next = start.Offset
	j.known = start.Type == wire.OffsetAt
}

func (j *jumps) observe(d *Delivery) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if base := uint64(d.Header.BaseOffset); j.known && base > j.next && base-j.next > j.widest.to-j.widest.from {
		j.widest = offsetRange{from: j.next, to: base}
	}
	j.next = max(j.next, uint64(d.Header.Next()))
	j.known = true
}

func (j *jumps) take() offsetRange {
	j.mu.Lock()
	defer j.mu.Unlock()
	widest := j.widest
	j.widest = offsetRange{}
	return widest
}

// watchUndelivered runs beside the handler until ctx ends.
func (r *reader) watchUndelivered(ctx context.Context) {
	for wait.Sleep(ctx, stallCheckEvery) {
		r.explainJump(ctx)
		if r.options.filters() {
			r.enqueueSkipped(ctx)
		}
	}
}

// explainJumpTimeout bounds how long a question that only serves the log can delay the end of Consume.
const explainJumpTimeout = 2 * time.Second

// explainJump logs missing offsets if they have expired.
func (r *reader) explainJump(ctx context.Context) {
	if missing := r.jumps.take(); missing.to > 0 {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), explainJumpTimeout)
		defer cancel()
		if conn := r.consumer.Conn(); conn != nil {
			r.logExpired(ctx, conn, missing)
		}
	}
}

// expectStart logs the messages that have expired before an activation, and prepares for its first delivery.
func (r *reader) expectStart(ctx context.Context, conn *Conn, start wire.OffsetSpec) {
	if start.Type == wire.OffsetAt {
		start.Offset = r.logExpired(ctx, conn, offsetRange{from: start.Offset, to: math.MaxUint64})
	}
	r.jumps.expect(start)
}

// logExpired logs the part of a range that the stream has deleted, and returns where the rest begins.
func (r *reader) logExpired(ctx context.Context, conn *Conn, unread offsetRange) (rest uint64) {
	kept, err := conn.bounds(ctx, r.stream)
	rest = min(kept.from, unread.to)
	if err != nil || rest <= unread.from {
		return unread.from
	}
	r.client.options.Log.Warn("messages were deleted before the consumer read them", "stream", r.stream, "consumer", r.name,
		"first_offset", unread.from, "last_offset", rest-1)
	return rest
}

// enqueueSkipped asks how far the broker's filter has read. The answer joins the queue behind the chunks below it.
func (r *reader) enqueueSkipped(ctx context.Context) {
	last := r.lastQueued.Load()
	if last == nil || r.isVoid(*last) {
		return
	}
	conn := last.via.conn
	stats, err := conn.Stats(ctx, r.stream)
	if err != nil || conn.Err() != nil { // a lost connection may have dropped deliveries
		return
	}
	skipped := *last
	skipped.skippedTo = position.ReadTo(stats)
	if len(r.worker.queue) == 0 { // so these take at most one place in the queue
		select {
		case r.worker.queue <- skipped:
		default:
		}
	}
}

// skip stores the offset past skipped messages. All chunks before c must be handled.
func (r *reader) skip(ctx context.Context, c received) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if ctx.Err() == nil && !r.isVoid(c) { // otherwise a batch may have been dropped
		r.position.Skipped(c.skippedTo)
		r.store()
	}
}
