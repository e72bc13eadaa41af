package check

import (
	"slices"
	"time"

	"github.com/millrace/millrace/integration/history"
)

// catalogLag is how long a node trusts its copy of the metadata without news from the leader.
const catalogLag = 500 * time.Millisecond

// streamNames is V16. Each name is a register that says whether the stream exists. Successful
// changes are strictly linearizable. A node answers lookups and refusals from its own copy of the
// metadata, so these may be as old as that copy.
func streamNames(v *resultBuilder, h *history.History) {
	all := filter(h.Ops, func(op *history.Op) bool {
		return op.Kind == history.Create || op.Kind == history.Delete || op.Kind == history.Lookup && op.Result != history.Unknown
	})
	for _, list := range groupBy(all, func(op *history.Op) string { return op.Stream }) {
		var steps []step
		for _, op := range list {
			creates := op.Kind == history.Create
			if op.Result == history.Unknown {
				// A create also deletes its stream again if that gets no leader in time.
				steps = append(steps, step{op: op, from: op.Start, to: never, sets: false, optional: true})
				if creates {
					steps = append(steps, step{op: op, from: op.Start, to: never, sets: true, optional: true})
				}
				continue
			}
			staleSince := faults(h.Faults).behindSince(op) - tolerance*catalogLag
			if pausesOf(h, op.Stream).deleted(staleSince, op.End) {
				continue // the operator has deleted it
			}
			v.Judged++
			s := step{op: op, from: op.Start, to: op.End, needs: creates != succeeded(op)}
			if succeeded(op) && op.Kind != history.Lookup {
				s.sets = creates
			} else {
				s.from = staleSince
			}
			steps = append(steps, s)
		}
		lasting := slices.ContainsFunc(h.Streams, func(s *history.Stream) bool { return s.Name == list[0].Stream })
		linearize(v, "the existence of stream "+list[0].Stream, []any{lasting}, steps)
	}
}
