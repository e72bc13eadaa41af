package admin

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"os"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/usertext"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

// TrimRequest asks to delete the messages before an offset or a time, or all.
type TrimRequest struct {
	BeforeOffset      *uint64 `json:"before_offset,omitempty"`
	BeforeTimestampMS *int64  `json:"before_timestamp_ms,omitempty"`
	All               bool    `json:"all,omitempty"`
	DryRun            bool    `json:"dry_run,omitempty"`
}

// Trimmed tells what a trim deletes. Its messages are exact, and its bytes are those of the whole units that it frees.
type Trimmed struct {
	DryRun      bool           `json:"dry_run"`
	FirstOffset uint64         `json:"first_offset"` // after the trim
	Deletes     DeletionTotals `json:"goes"`
	// Pending means that the trim is recorded, but the leader has not freed the units yet.
	Pending bool `json:"pending"`
}

// trimTimeout is how long the answer to a recorded trim waits for the deletion.
const trimTimeout = 3 * time.Second

// trimAtLeader runs the guard on the node that the user asks, and the trim on the leader.
func (a retentionAPI) trimAtLeader(r *Request, stream *catalog.Stream) (any, error) {
	leader, err := a.peers.responsible(atLeader, r)
	if err != nil {
		return nil, err
	}
	if err := r.guardCompact(stream, "a trim"); err != nil {
		return nil, err
	}
	if leader != a.peers.self {
		return a.peers.forward(r, leader, r.RequestURI, changeTimeout)
	}
	return unlessRestoring(withStreamAndBody(a.trim))(r)
}

// trim records the stream's new start in the catalog, with the committed units below it, which retention then
// frees. So the trim outlives this leader, and never reaches a message that comes later.
func (a retentionAPI) trim(r *Request, stream *catalog.Stream, body TrimRequest) (any, error) {
	replica, err := a.local.find(stream.Incarnation)
	if err != nil {
		return nil, err
	}
	stats := replica.Stats()
	if stats.Role != replication.RoleLeading {
		return nil, fmt.Errorf("%w: %q", ErrNotLed, stream.Name)
	}
	offset, timestamp, err := body.bounds(stats.Next)
	if err != nil {
		return nil, err
	}
	if body.All && stream.Mirrored() {
		return nil, fmt.Errorf("%w: %q is a mirror or demoted, and needs its last messages to find its place in the source", catalog.ErrUnsafe, stream.Name)
	}
	report, err := await(r.Context(), func(done func(*replication.RetentionReport, error)) {
		replica.Retention(replication.RetentionQuery{EndUnit: body.All && !body.DryRun, TrimAt: &retention.Mark{Offset: offset, Time: timestamp}}, done)
	})
	if err != nil {
		return nil, err
	}
	if body.All && body.DryRun {
		report.Units = append(report.Units, retention.Unit{}) // the one that the trim would begin
	}
	if body.BeforeTimestampMS != nil {
		if err := usertext.CheckPast(*body.BeforeTimestampMS, report.Now); err != nil {
			return nil, fmt.Errorf("%w: %w", catalog.ErrBadArgument, err)
		}
	}
	trim, units := retention.TrimUnits(report.Units, offset, timestamp)
	ctx, cancel := context.WithTimeout(r.Context(), trackingTimeout)
	defer cancel()
	first := max(report.First, replica.FirstKept(ctx, retention.Trim(stream.Start())))
	start := catalog.Trim(trim)
	var command catalog.Body = &catalog.TrimStream{Stream: stream.Incarnation, Trim: start}
	if r.View.Agreed() >= catalog.Release011 { // earlier releases know only whole units
		if !body.All && offset != trim.Before { // the units tell the time of their end even if they are corrupt
			if start, err = exactStart(ctx, replica, first, offset, timestamp); err != nil {
				return nil, err
			}
		}
		if start.Before < trim.Before { // the units' messages were deleted earlier
			start = catalog.Trim(trim)
		}
		command = &catalog.RaiseStarts{Stream: stream.Incarnation, Starts: catalog.Starts{Trim: start}, Units: catalog.Trim(trim)}
	}
	out := Trimmed{DryRun: body.DryRun, FirstOffset: uint64(max(first, start.Before))}
	for i := range units {
		out.Deletes.add(&report.Units[i])
	}
	out.Deletes.Messages = replica.Count(first, start.Before)
	if body.All && !body.DryRun {
		if err := awaitAll(r.Context(), replica, report, trim); err != nil {
			return nil, err
		}
	}
	if body.DryRun || start.Before == 0 {
		return out, nil
	}
	result, err := a.cluster.Propose(r.Context(), command)
	if err := cmp.Or(err, result.Err()); err != nil {
		return nil, err
	}
	for end := time.Now().Add(trimTimeout); !out.Pending && replica.Stats().First < trim.Before; {
		time.Sleep(pollPause)
		out.Pending = time.Now().After(end) || r.Context().Err() != nil
	}
	return out, nil
}

// exactStart returns the start that deletes the messages from first on that lie before an offset and a time. It is zero if
// there are none.
func exactStart(ctx context.Context, replica *replication.Replica, first, offset chunk.Offset, at chunk.Timestamp) (catalog.Trim, error) {
	if at != math.MaxInt64 && first < offset {
		since, err := findCommitted(ctx, replica, segstore.Spec{Kind: segstore.AtTimestamp, Timestamp: at})
		if err != nil {
			return catalog.Trim{}, err
		}
		offset = min(offset, since)
	}
	return StartBefore(ctx, replica, first, offset)
}

// awaitAll checks that a trim covers every message of a report, and waits until those are committed.
func awaitAll(ctx context.Context, replica *replication.Replica, report *replication.RetentionReport, trim retention.Trim) error {
	if n := len(report.Units); !report.Leads || n > 0 && report.Units[n-1].Records > 0 {
		return ErrNotLed // the replica has not rolled over to a new unit
	}
	ctx, cancel := context.WithTimeoutCause(ctx, trimTimeout, os.ErrDeadlineExceeded)
	defer cancel()
	for {
		switch stats := replica.Stats(); {
		case stats.Role != replication.RoleLeading:
			return ErrNotLed
		case stats.Next >= trim.Before:
			return nil
		case ctx.Err() != nil:
			return context.Cause(ctx)
		}
		time.Sleep(pollPause)
	}
}

// bounds returns the offset and the time from which messages stay. next follows the last
// committed message.
func (q TrimRequest) bounds(next chunk.Offset) (chunk.Offset, chunk.Timestamp, error) {
	switch {
	case q.All && q.BeforeOffset == nil && q.BeforeTimestampMS == nil:
		return math.MaxUint64, math.MaxInt64, nil
	case q.All, (q.BeforeOffset == nil) == (q.BeforeTimestampMS == nil):
		return 0, 0, fmt.Errorf("%w: give one of before_offset, before_timestamp_ms and all", catalog.ErrBadArgument)
	case q.BeforeOffset == nil:
		return next, chunk.Timestamp(*q.BeforeTimestampMS), nil
	case *q.BeforeOffset > uint64(next): // probably a typing error or a timestamp
		return 0, 0, fmt.Errorf("%w: offset %d is beyond the end of the stream, whose next offset is %d", catalog.ErrBadArgument, *q.BeforeOffset, next)
	}
	return chunk.Offset(*q.BeforeOffset), math.MaxInt64, nil
}
