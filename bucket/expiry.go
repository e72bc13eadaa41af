package bucket

import (
	"cmp"
	"context"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/bucket/history"
	"github.com/millrace/millrace/bucket/saving"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

const (
	// roundTime is the timeout for one round's searches in the bucket, and again for its metadata
	// command. The next round does what is left.
	roundTime = 10 * time.Second
	// roundStreamsMax bounds the streams that one metadata command changes.
	roundStreamsMax = 1000
)

// expirer applies retention and trims to the messages that only the bucket holds, for the streams that
// this node leads. It raises Stored.First, the stream's first offset in the catalog, up to the local log's
// start, and package saving raises it from there. A stream whose oldest part stays causes no request.
type expirer struct {
	parts  *admin.Parts
	past   *history.Service
	saving *saving.Service

	streams map[chunk.Incarnation]*expiry
}

// expiry is what the expirer remembers of a stream that has retention limits, and messages that
// only the bucket holds.
type expiry struct {
	retryAt time.Time // zero unless the last attempt has failed
	// void is an operator's trim that must be ignored, because its offsets have since been reused for younger
	// messages.
	void retention.Trim
}

// expiryStep is a step that raises Stored.First, with the retention limits that caused it.
type expiryStep struct {
	step    catalog.StoreStep
	replica *replication.Replica
	policy  *retention.Policy
}

func (e *expirer) run(ctx context.Context) {
	for tick := time.Tick(min(e.parts.Config.Bucket.Interval/4, time.Second)); ; {
		select {
		case <-tick:
			e.propose(ctx, e.survey(ctx))
		case <-ctx.Done():
			return
		}
	}
}

func (e *expirer) survey(ctx context.Context) (raises []expiryStep) {
	view := e.parts.Cluster.View()
	if view.Bucket() == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, roundTime)
	defer cancel()
	before := e.streams
	e.streams = map[chunk.Incarnation]*expiry{}
	for s := range view.Streams() {
		if !s.Saved() || s.Leader.Node != e.parts.Cluster.Node() {
			continue
		}
		replica, runs := e.parts.Replicas.Running.Replica(s.Incarnation)
		if !runs || replica.ElectionState().Leads != s.Epoch {
			continue
		}
		r := expiryStep{step: catalog.StoreStep{Stream: s.Incarnation, Epoch: s.Epoch, Generation: s.Stored.Generation}, replica: replica}
		past := replica.Past()
		logFirst := replica.LogFirst()
		older := history.Empty(s, view.Bucket()) && logFirst > s.Stored.First
		if past == nil && !older {
			continue
		}
		state := cmp.Or(before[s.Incarnation], new(expiry))
		e.streams[s.Incarnation] = state
		if time.Now().Before(state.retryAt) || ctx.Err() != nil || len(raises) == roundStreamsMax {
			continue
		}
		var err error
		if older { // its readers wait for this step, so it must not wait for the budget of uploads
			r.step, err = e.saving.StartOf(ctx, s, logFirst)
		} else {
			r.policy = &past.Policy
			r.step.First, r.step.Dropped, err = e.expire(ctx, s, replica, past, state)
		}
		if ctx.Err() == nil {
			e.note(s, state, err)
		}
		if r.step.First > s.Stored.First || r.step.Halt != "" && err == nil {
			raises = append(raises, r)
		}
	}
	return raises
}

// note logs the first of a stream's failures in a row, and pauses the stream.
func (e *expirer) note(s *catalog.Stream, state *expiry, err error) {
	if err == nil {
		state.retryAt = time.Time{}
		return
	}
	if state.retryAt.IsZero() {
		e.parts.Log.Warn("a stream's start can't move until the bucket answers", "stream", s.Name, "vhost", s.VHost, "error", err)
	}
	state.retryAt = time.Now().Add(min(e.parts.Config.Bucket.Interval, roundTime))
}

// expire returns where a stream should begin, and the running totals of bytes and messages there.
func (e *expirer) expire(ctx context.Context, s *catalog.Stream, replica *replication.Replica, past *retention.Past, state *expiry) (chunk.Offset, catalog.Totals, error) {
	if past.First.Offset != s.Stored.First {
		return 0, catalog.Totals{}, nil
	}
	first, _, err := past.Expiry(replica.Search(ctx))
	if trim := past.Policy.Trim; trim.Before > first.Offset && trim.Before <= past.Last.Offset && trim != state.void {
		at := past.Last
		err = nil
		if trim.Before < at.Offset || at.Time > trim.Newest {
			at, err = e.past.Of(s.Incarnation, 0).MarkAt(ctx, trim.Before)
		}
		switch {
		case err != nil:
		case at.Offset == trim.Before && at.Time <= trim.Newest:
			first = at
		default:
			state.void = trim
			e.parts.Log.Warn("a trim is ignored, because other messages have its offsets by now", "stream", s.Name, "vhost", s.VHost, "before", trim.Before)
		}
	}
	if first.Offset < past.Last.Offset {
		return first.Offset, catalog.Totals{Bytes: first.Bytes, Messages: first.Messages}, err
	}
	totals, ok := replicaLog{replica}.totalsAt(&s.Stored, first.Offset)
	if !ok {
		return 0, totals, err // the log's start has moved
	}
	return first.Offset, totals, err
}

// propose leaves out the streams whose limits have changed during the searches.
func (e *expirer) propose(ctx context.Context, raises []expiryStep) {
	var command catalog.StoreStreams
	for _, r := range raises {
		if now := r.replica.Past(); r.policy == nil || now != nil && now.Policy.SameLimits(r.policy) {
			command.Streams = append(command.Streams, r.step)
		}
	}
	if len(command.Streams) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, roundTime)
	defer cancel()
	_, _ = e.parts.Cluster.Propose(ctx, &command) // the next round repeats it
}
