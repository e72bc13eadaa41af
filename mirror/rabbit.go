package mirror

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"slices"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/osiris"
)

const (
	// A worker compares with RabbitMQ's end every compareEvery, and more often while it is behind.
	compareEvery       = 10 * time.Second
	compareBehindEvery = 2 * time.Second
	// writeBehindEvery replaces writeEvery while the worker is behind, because copying pauses for a write.
	writeBehindEvery = 2 * time.Second
	// peekChunks bounds the chunks that one look at the source's end receives.
	peekChunks = 16
	// silentMax is how long a subscription may send nothing although the source has more. A slow link does not
	// trip it, because the worker then waits in a comparison, whose answers queue behind the subscription's chunks.
	silentMax = 30 * time.Second
	// A worker submits a batch once it has batchBytesTarget bytes, so that decoding, appending and
	// syncing overlap.
	batchBytesTarget = 1 << 20
)

// fromRabbit follows a RabbitMQ stream with a subscription to all its chunks.
type fromRabbit struct {
	*worker
	tail *tail
	conn *client.Conn

	fold    osiris.Fold
	started bool         // fold has had a chunk
	readTo  chunk.Offset // where a subscription continues
	heardAt time.Time
	// stored collects the source's offsets until they may be written.
	stored map[string]replication.TrackingChange
	// goals are the oldest and the newest observed end of the source that the mirror has not reached.
	goals []sourceEnd
	// compared tells whether the connection has had a comparison, and doubted whether the last one may
	// have asked a replica in place of the leader.
	compared, doubted bool
}

// sourceEnd is the end that the source had at a time.
type sourceEnd struct {
	end   chunk.Offset
	at    time.Time
	doubt error // set if the end may come from a lagging replica instead of the leader
}

// errReconnect ends a subscription for the sake of a better connection.
var errReconnect = errors.New("another connection is needed")

func (f *fromRabbit) follow(ctx context.Context) error {
	// The position is where reading had come when the stored offsets were last written. After a crash
	// it may lag behind the messages.
	f.readTo = min(f.tail.position, f.tail.anchor())
	f.stored = map[string]replication.TrackingChange{}
	for {
		if err := f.followOnce(ctx); !errors.Is(err, errReconnect) {
			return err
		}
	}
}

// followOnce copies messages over one connection. If that connection breaks before the stream has made any progress,
// this stream may be the cause. It then gets a connection of its own until it has caught up, so that it can't
// interrupt other streams.
func (f *fromRabbit) followOnce(ctx context.Context) (err error) {
	pool := f.source.rabbit
	began := time.Now()
	if f.conn, err = pool.leaderIn(ctx, f.stream.Name, f.lane); err != nil {
		return err
	}
	defer pool.release(f.conn)
	f.compared = false
	err = f.subscribeOn(ctx)
	if errors.Is(err, errReconnect) || f.conn.Err() == nil {
		return err
	}
	err = explainClose(f.conn, f.lane, err)
	if p := f.seen(); latest(p.caughtUpAt, p.movedAt).Before(began) {
		f.lane = alone
	}
	return err
}

// subscribeOn subscribes again whenever the node has held too many chunks.
func (f *fromRabbit) subscribeOn(ctx context.Context) error {
	due := time.NewTimer(0)
	defer due.Stop()
	for {
		if err := f.receive(ctx, due); !errors.Is(err, errOverflow) {
			return err
		}
		if !wait.Sleep(ctx, rand.N(retryMin)) {
			return ctx.Err()
		}
	}
}

// receive copies what one subscription brings, and compares when that is due.
func (f *fromRabbit) receive(ctx context.Context, due *time.Timer) error {
	s, err := f.source.rabbit.subscribe(ctx, f.conn, f.stream.Name, f.readTo)
	if err != nil {
		return err
	}
	defer s.close(ctx, f.conn)
	f.heardAt = time.Now()
	for {
		compares := true
		hurried := false
		select {
		case <-s.arrived:
			compares = false
		case <-f.tail.committing.lastDone():
			compares = false
		case <-due.C:
		case <-f.hurry:
			hurried = true
		case <-ctx.Done():
			return ctx.Err()
		}
		if compares {
			if err := f.compare(ctx, hurried); err != nil {
				return err
			}
			due.Reset(compareBehindEvery)
		}
		if err := f.drain(ctx, s); err != nil {
			return err
		}
		switch {
		case len(f.goals) > 0 && time.Since(f.heardAt) > silentMax:
			return sourceFailed(fmt.Errorf("it has sent nothing from offset %d on for %v", f.readTo, silentMax))
		case f.lane == alone && f.compared && len(f.goals) == 0 && f.seen().failure == nil:
			f.lane = copying
			return errReconnect
		case compares && len(f.goals) == 0:
			due.Reset(compareEvery - rand.N(compareEvery/4))
		}
	}
}

// drain writes the queued chunks, and notes the goals that are reached.
func (f *fromRabbit) drain(ctx context.Context, s *subscription) error {
	chunks, done, ended := s.take()
	defer done()
	for _, c := range chunks {
		if f.tail.batchBytes >= batchBytesTarget {
			if err := f.submit(ctx, f.tail); err != nil {
				return err
			}
		}
		if err := f.add(ctx, c); err != nil {
			return err
		}
	}
	var met sourceEnd
	for ; len(f.goals) > 0 && f.reached(f.goals[0].end); f.goals = f.goals[1:] {
		if f.goals[0].at.After(met.at) {
			met = f.goals[0]
		}
	}
	caughtUp := f.readTo >= max(f.tail.position, f.tail.next)
	lastChance := ended != nil && caughtUp
	arrived := len(chunks) > 0
	urgent := !met.at.IsZero() || lastChance
	if err := f.store(ctx, arrived, urgent); err != nil {
		return err
	}
	if !met.at.IsZero() {
		f.markCaughtUpWith(met.at, met.doubt)
	}
	if arrived {
		f.heardAt = time.Now()
	}
	if ended != nil && !errors.Is(ended, errOverflow) {
		return sourceFailed(ended)
	}
	return ended
}

// store submits new messages. It writes the offsets and the position once the messages pause, and
// from time to time.
func (f *fromRabbit) store(ctx context.Context, arrived, urgent bool) error {
	t := f.tail
	fresh := len(t.batch.Chunks) > 0
	quiet := !fresh && len(t.committing) == 0
	rereading := f.readTo < t.position
	switch {
	case urgent:
	case fresh && !f.writeDue():
		return f.submit(ctx, t)
	case quiet && !arrived:
		return nil
	case quiet && rereading:
		return nil // the offsets before the position would only set newer ones back
	}
	if err := f.write(ctx, t, f.stored, f.fold.Position()); err != nil {
		return err
	}
	clear(f.stored)
	t.position = f.fold.Position()
	return nil
}

func (f *fromRabbit) writeDue() bool {
	if len(f.goals) > 0 {
		return time.Since(f.tail.writtenAt) >= writeBehindEvery
	}
	return f.tail.writeDue()
}

func (f *fromRabbit) reached(end chunk.Offset) bool { return end == 0 || f.started && f.readTo >= end }

// add passes one chunk to the tail, which checks that it continues the mirror.
func (f *fromRabbit) add(ctx context.Context, c receivedChunk) error {
	t := f.tail
	if !f.started {
		if err := t.begins(c.BaseOffset); err != nil {
			return err
		}
	}
	f.fold.Timestamp = 0 // the tail raises timestamps, after it has compared them
	step, err := f.fold.Add(c.Chunk)
	if err != nil {
		return sourceFailed(err)
	}
	f.started = true
	f.readTo = c.Next()
	for i, part := range step.Parts {
		next := c.staged[i]
		next.Content = part
		if i == len(step.Parts)-1 {
			next.Sequences = updatesOf(step.Sequences)
		}
		if err := t.add(next); err != nil {
			return err
		}
	}
	if c.Type != chunk.User {
		if err := f.addTracking(ctx, c.BaseOffset, step.Sequences); err != nil {
			return err
		}
	}
	complete := c.Type == chunk.Snapshot && c.BaseOffset >= t.position
	if complete {
		clear(f.stored)
	}
	for _, o := range step.Offsets {
		f.stored[o.Reference] = replication.TrackingChange{Reference: o.Reference, Offset: chunk.Offset(o.Value)}
	}
	if complete { // RabbitMQ forgets the offsets that point before its first message
		f.copied.forgetOthers(f.stored)
	}
	return nil
}

// addTracking writes the publishers' sequences from a tracking snapshot of RabbitMQ, unless the
// mirror has later messages.
func (f *fromRabbit) addTracking(ctx context.Context, offset chunk.Offset, sequences []osiris.Item) error {
	t := f.tail
	outdated := offset < t.next && t.hadMessages()
	if err := t.skips(offset); err != nil || len(sequences) == 0 || outdated {
		return err
	}
	t.batch.Sequences = updatesOf(sequences)
	return f.write(ctx, t, nil, 0)
}

func updatesOf(items []osiris.Item) (list []tracking.SequenceUpdate) {
	for _, item := range items {
		list = append(list, tracking.SequenceUpdate{Ref: item.Reference, Sequence: item.Value})
	}
	return list
}

// compare finds the source's end, and records it as a goal. It subscribes at "last", which begins with the last chunk
// of messages. That misses the end if many tracking chunks (stored offsets) follow, or if there is no chunk of
// messages. compare then subscribes again at the worker's own position.
func (f *fromRabbit) compare(ctx context.Context, hurried bool) error {
	began := time.Now()
	end, exact, shared, err := f.endFrom(ctx, wire.OffsetSpec{Type: wire.OffsetLast})
	if known := max(f.readTo, f.tail.next); err == nil && (!exact || end == 0) && end <= known {
		var further chunk.Offset
		further, exact, shared, err = f.endFrom(ctx, wire.FromOffset(uint64(max(known, 1)-1)))
		end = max(end, further)
	}
	if err != nil {
		return err
	}
	var doubt error
	if shared {
		doubt = f.source.rabbit.doubt(ctx, f.conn, f.stream.Name)
	}
	// Looking for the leader can pause the copying, so if one search has not removed the doubt, only a
	// promotion starts another.
	looks := doubt != nil && f.compared && (hurried || !f.doubted)
	f.compared = true
	f.doubted = doubt != nil
	if looks {
		return errReconnect
	}
	f.note(func(p *progress) { p.end = end })
	if end == 0 && exact {
		if exact, err = f.isEmpty(ctx); err != nil {
			return err
		}
		if !exact && f.tail.hadMessages() {
			return sourceFailed(errors.New("it sends no messages now, as while its new leader waits for the replicas"))
		}
	}
	if halt := f.tail.ends(end); halt != nil && exact {
		if doubt != nil {
			return sourceFailed(doubt)
		}
		halt.mayBeRecovering = end == 0 // the statistics of a new leader may be empty too
		return halt
	}
	if end > f.readTo && len(f.goals) == 0 {
		f.heardAt = began
	}
	if !exact {
		began = time.Time{} // reaching this goal proves nothing
	}
	f.goals = append(f.goals[:min(len(f.goals), 1)], sourceEnd{end, began, doubt})
	return f.followFirst(ctx)
}

// followFirst records the source's first offset, so that the mirror's retention may delete what the source has
// deleted. It does nothing until the source is known to continue the mirror's log, because an unrelated stream's
// start must not delete messages here.
func (f *fromRabbit) followFirst(ctx context.Context) error {
	if now, ok := f.parts.Cluster.View().Incarnation(f.stream.Incarnation); !ok || !f.continues() || !limited(now) {
		return nil
	}
	if !f.hasStats() {
		first, err := f.source.rabbit.firstOn(ctx, f.conn, f.stream.Name)
		f.sourceBegins(first)
		return err
	}
	first, err := f.firstChunk(ctx)
	f.sourceBegins(chunk.Offset(max(first, 0)))
	return err
}

// continues reports whether the source has passed the checks against the mirror's last chunk.
func (f *fromRabbit) continues() bool { return f.started && f.readTo >= f.tail.next }

func limited(s *catalog.Stream) bool {
	r := s.Retention()
	return r.MaxLengthBytes > 0 || r.MaxAge != ""
}

func (f *fromRabbit) hasStats() bool {
	return slices.ContainsFunc(f.conn.Server.Versions, func(v wire.CommandVersion) bool { return v.Key == wire.KeyStreamStats })
}

// firstChunk returns the offset of the source's first chunk, or -1.
func (f *fromRabbit) firstChunk(ctx context.Context) (int64, error) {
	stats, err := whileReceiving(ctx, f.conn, func(ctx context.Context) (map[string]int64, error) { return f.conn.Stats(ctx, f.stream.Name) })
	if err != nil {
		return -1, f.source.rabbit.failed(f.conn, err)
	}
	return stats["first_chunk_id"], nil
}

// isEmpty tells an empty stream from one whose new leader sends nothing yet.
func (f *fromRabbit) isEmpty(ctx context.Context) (bool, error) {
	if !f.hasStats() {
		var queue struct{ Messages int64 } // some seconds old
		err := f.source.getJSON(ctx, "/api/queues/"+url.PathEscape(f.source.VHost)+"/"+url.PathEscape(f.stream.Name), &queue)
		return queue.Messages == 0, err
	}
	first, err := f.firstChunk(ctx)
	return first < 0, err
}

// endFrom returns the end of the chunks from a start position on. It is exact if it includes all chunks that
// the source had before the call.
func (f *fromRabbit) endFrom(ctx context.Context, from wire.OffsetSpec) (end chunk.Offset, exact, shared bool, _ error) {
	seen, err := f.source.rabbit.peek(ctx, f.conn, client.ConsumerConfig{Stream: f.stream.Name, Offset: from, Properties: allChunks, Credit: peekChunks})
	headers := seen.headers
	if len(headers) == 0 {
		return 0, true, seen.shared, err
	}
	// Messages after the last ones were written during the call.
	newer := from.Type == wire.OffsetLast && slices.ContainsFunc(headers[1:], func(h chunk.Header) bool { return h.Type == chunk.User })
	return headers[len(headers)-1].Next(), len(headers) < peekChunks || newer, seen.shared, nil
}
