package bucket

import (
	"context"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/node/bucket/history"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

const (
	// roundTime bounds the searches of one round, and then its command. The next round goes on.
	roundTime = 10 * time.Second
	// roundStreamsMax streams change in one command.
	roundStreamsMax = 1000
)

// expirer raises Stored.First up to the log's start, as the limits and trims of the streams that this node
// leads ask for it. Package saving raises it within the log. A stream whose oldest part stays causes no request.
type expirer struct {
	parts *admin.Parts
	past  *history.Service

	streams map[chunk.Incarnation]*expiry
}

// expiry is what the expirer remembers of a stream with a history and limits.
type expiry struct {
	retryAt time.Time
	// void is a trim that names younger messages than it was made for; see retention.Trim.
	void retention.Trim
}

// raise is a step, with the limits from which it follows.
type raise struct {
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

func (e *expirer) survey(ctx context.Context) (raises []raise) {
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
		r := raise{step: catalog.StoreStep{Stream: s.Incarnation, Epoch: s.Epoch}, replica: replica}
		if history.Empty(s, view.Bucket()) {
			r.step.First = replica.LogFirst() // it may be older than its saving, and its readers wait for this step
		} else if past := replica.Past(); past != nil {
			state := before[s.Incarnation]
			if state == nil {
				state = new(expiry)
			}
			e.streams[s.Incarnation] = state
			r.policy = &past.Policy
			r.step.First, r.step.Dropped = e.expire(ctx, s, replica, past, state)
		}
		if r.step.First > s.Stored.First && len(raises) < roundStreamsMax {
			raises = append(raises, r)
		}
	}
	return raises
}

// expire returns where a stream should begin, and the running totals there.
func (e *expirer) expire(ctx context.Context, s *catalog.Stream, replica *replication.Replica, past *retention.Past, state *expiry) (chunk.Offset, catalog.Totals) {
	if past.First.Offset != s.Stored.First || time.Now().Before(state.retryAt) || ctx.Err() != nil {
		return 0, catalog.Totals{}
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
		}
	}
	if err != nil {
		state.retryAt = time.Now().Add(e.parts.Config.Bucket.Interval)
	}
	if first.Offset < past.Last.Offset {
		return first.Offset, catalog.Totals{Bytes: first.Bytes, Messages: first.Messages}
	}
	totals, ok := replicaLog{replica}.totalsAt(&s.Stored, first.Offset)
	if !ok {
		return 0, totals // the log's start has moved
	}
	return first.Offset, totals
}

// propose leaves out the streams whose limits have changed during the searches.
func (e *expirer) propose(ctx context.Context, raises []raise) {
	var command catalog.StoreStreams
	for _, r := range raises {
		if now := r.replica.Past(); r.policy == nil || now != nil && now.Policy.BytesMax == r.policy.BytesMax && now.Policy.AgeMax == r.policy.AgeMax {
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
