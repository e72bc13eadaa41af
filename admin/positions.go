package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// This file finds the position of each consumer of a stream, from which the API and the metrics count.
//
//	position        first                          next
//	   ├── expired ───┼──────────── lag ────────────┤

// A position is the first offset that a consumer may still want.
type position struct {
	reference             string
	offset                chunk.Offset
	expired, expiredTotal uint64
	stored                *tracking.Reference // nil if nothing is stored
	subscribed            bool                // offset is that of its subscription
}

// positionsOf lists each consumer once. Its stored offset counts first, then its subscription. An expected
// consumer without either has the whole stream to read.
func positionsOf(tracked *replication.Tracked, subscribed Positions, expected SuperConsumers, first chunk.Offset, holes chunk.Holes) (list []position) {
	subscribed = maps.Clone(subscribed)
	for _, o := range slices.Concat(tracked.Offsets, tracked.Starts) {
		progress := tracked.Progress[o.Ref]
		at := progress.Position(o.Offset)
		list = append(list, position{reference: o.Ref, offset: at, expired: tracking.Expired(at, first, holes), expiredTotal: progress.Expired, stored: &o})
		delete(subscribed, o.Ref)
	}
	for name, at := range subscribed {
		expired := tracking.Expired(at, first, holes)
		list = append(list, position{reference: name, offset: at, expired: expired, expiredTotal: expired, subscribed: true})
	}
	if len(expected) == 0 {
		return list
	}
	var listed []string
	for _, p := range list {
		listed = append(listed, p.reference)
	}
	for name := range expected.Unstored(listed) {
		list = append(list, position{reference: name, offset: first})
	}
	return list
}

// bucketAgeTimeout bounds a request's wait for the ages of messages that only the bucket has.
const bucketAgeTimeout = 500 * time.Millisecond

// describeConsumers describes the consumers that a query selects, with their lag.
func describeConsumers(ctx context.Context, replica *replication.Replica, tracked *replication.Tracked, q referenceQuery) (list []Reference) {
	ctx, cancel := context.WithTimeout(ctx, bucketAgeTimeout)
	defer cancel()
	stats := replica.Stats()
	positions := positionsOf(tracked, q.subscribed, q.expected, stats.First, stats.Holes)
	positions = slices.DeleteFunc(positions, func(p position) bool { return q.name != "" && q.name != p.reference })
	// Walk in the order of the log, so that positions in the same chunk share one read.
	slices.SortFunc(positions, func(a, b position) int { return cmp.Compare(a.offset, b.offset) })
	var chunkAge *int64 // of the last chunk read; nil if the read failed
	var chunkEnd chunk.Offset
	for _, p := range positions {
		out := p.describe(tracked.Time, max(stats.Next, stats.Holes.End()))
		unread := min(max(p.offset, stats.First), stats.Next)
		out.Lag = new(uint64(stats.Next - unread))
		if stats.Log.Holes > 0 || len(stats.Holes) > 0 {
			*out.Lag = replica.Count(unread, stats.Next)
		}
		*out.Lag = min(*out.Lag, stats.Messages) // Count knows only the listed gaps of the bucket's parts
		out.LagMS = new(int64)
		if *out.Lag > 0 {
			if unread >= chunkEnd {
				chunkAge = nil
				at, end, ok, err := replica.AwaitTimestampAt(ctx, unread)
				if chunkEnd = unread + 1; ok && err == nil {
					chunkAge = new(max(int64(tracked.Time-at), 0))
					chunkEnd = max(chunkEnd, end)
				}
			}
			out.LagMS = chunkAge
		}
		list = append(list, out)
	}
	return list
}

// describe fills in all but the lag. end is the offset of the stream's next message.
func (p *position) describe(now chunk.Timestamp, end chunk.Offset) Reference {
	out := Reference{
		Kind: KindOffset, State: StateUnstored, Subscribed: p.subscribed, Stale: p.expired > 0, Expired: p.expired, ExpiredTotal: p.expiredTotal,
	}.Named(p.reference)
	o := p.stored
	if scanned := o != nil && p.offset > tracking.After(o.Offset); scanned || p.subscribed {
		out.Position = uint64(p.offset)
	}
	if o == nil {
		return out
	}
	out.Updated = new(timeOf(o.Updated))
	out.AgeMS = new(max(int64(now-o.Updated), 0))
	if o.Offset != tracking.AtStart {
		out.Value = uint64(o.Offset)
		out.Ahead = o.Offset >= end
		out.State = cmp.Or(when(o.Pending, "pending"), "written")
	}
	return out
}
