package admin

import (
	"context"
	"fmt"
	"math"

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
		mark := retention.Mark{Offset: q.Before, Time: math.MaxInt64}
		report, err := await(r.Context(), func(done func(*replication.RetentionReport, error)) {
			replica.Retention(replication.RetentionQuery{TrimAt: &mark}, done)
		})
		if err != nil {
			return nil, err
		}
		trim, _ := retention.TrimUnits(report.Units, mark.Offset, mark.Time)
		return catalog.Trim(trim), nil
	}))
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
