package admin

import (
	"context"
	"fmt"
	"math"
	"sort"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

const trimPlanPath = "/peer/trim-plan"

type trimPlanRequest struct {
	Stream chunk.Incarnation `json:"stream"`
	Before chunk.Offset      `json:"before"`
}

// trimPlanRoute is for peers only. It chooses units as a trim does, but leaves it to the caller to record them.
func trimPlanRoute(local *LocalReplicas) Route {
	return NewRoute("POST", trimPlanPath, Administrator, withBody(func(r *Request, q trimPlanRequest) (any, error) {
		replica, ok := local.Running.Replica(q.Stream)
		if !ok {
			return nil, ErrNotLed
		}
		stats := replica.Stats()
		if stats.Role != replication.RoleLeading || q.Before > stats.Next {
			return nil, ErrNotLed
		}
		return UnitsBefore(r.Context(), replica, q.Before)
	}))
}

// UnitsBefore returns the trim of all whole units before a committed offset. It is zero if there are none.
func UnitsBefore(ctx context.Context, replica *replication.Replica, before chunk.Offset) (catalog.Trim, error) {
	mark := retention.Mark{Offset: before, Time: math.MaxInt64}
	report, err := await(ctx, func(done func(*replication.RetentionReport, error)) {
		replica.Retention(replication.RetentionQuery{TrimAt: &mark}, done)
	})
	if err != nil {
		return catalog.Trim{}, err
	}
	trim, _ := retention.TrimUnits(report.Units, mark.Offset, mark.Time)
	return catalog.Trim(trim), nil
}

// StartBefore returns the start that deletes a replica's messages from first up to a committed offset. It is zero if there
// are none.
func StartBefore(ctx context.Context, replica *replication.Replica, first, before chunk.Offset) (catalog.Trim, error) {
	if replica.Count(first, before) == 0 {
		return catalog.Trim{}, nil
	}
	// The start needs the time of the last message that goes. An offset gap may lie between that and before.
	fromLast := sort.Search(int(before-first), func(n int) bool { return replica.Count(before-1-chunk.Offset(n), before) > 0 })
	newest, err := replica.ExactTimestampAt(ctx, before-1-chunk.Offset(fromLast))
	if err != nil {
		return catalog.Trim{}, fmt.Errorf("%w: read the time of the last message that goes: %w", replication.ErrUnavailable, err)
	}
	return catalog.Trim{Before: before, Newest: newest}, nil
}

// PlanTrim asks a stream's leader for the trim of all whole units before a committed offset. It is zero if there are none.
func (p *Peers) PlanTrim(ctx context.Context, stream *catalog.Stream, before chunk.Offset) (catalog.Trim, error) {
	leader := string(stream.Leader.Node)
	if !stream.Led() {
		return catalog.Trim{}, fmt.Errorf("%w: %q", ErrNotLed, stream.Name)
	}
	if err := p.checkUp(leader); err != nil {
		return catalog.Trim{}, err
	}
	return Post[catalog.Trim](ctx, p, leader, trimPlanPath, "", trimPlanRequest{Stream: stream.Incarnation, Before: before})
}
