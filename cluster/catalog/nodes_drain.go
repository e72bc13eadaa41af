package catalog

import (
	"slices"

	"github.com/millrace/millrace/replication/protocol"
)

// DrainNodes drains members, all or none, unless that leaves no node to serve clients.
//
// The rule is here because a check before the proposal can't keep it. Example: three scripts drain n1, n2
// and n3 at once. Each sees that the other two serve, and all three checks pass. The log orders the three
// commands, so the last one sees the first two, and is refused.
type DrainNodes struct {
	IDs []protocol.NodeID `json:"ids"`
	// Leaving also begins their removal. Without it, a removal in progress continues.
	Leaving bool `json:"leaving,omitempty"`
	// Running are the members that the proposer has seen up. The catalog does not know that.
	Running []protocol.NodeID `json:"running"`
}

func (*DrainNodes) kind() string { return "nodes.drain" }

// StopsService reports whether the command drains the last running members that are not drained. It is false
// for a single member, whose operator knows that nobody takes over.
func (c *DrainNodes) StopsService(s *State) bool {
	serving := slices.DeleteFunc(slices.Clone(c.Running), func(id protocol.NodeID) bool {
		n, member := s.Node(id)
		return !member || n.Draining
	})
	oneStays := slices.ContainsFunc(serving, func(id protocol.NodeID) bool { return !slices.Contains(c.IDs, id) })
	return s.NodeCount() > 1 && len(serving) > 0 && !oneStays
}

func (c *DrainNodes) apply(e *edit) []Outcome {
	if c.StopsService(&e.State) {
		return singleResult(refuse(ErrLastServing, "all other nodes are drained or down"))
	}
	before := *e
	for _, id := range c.IDs {
		mark := &MarkNode{ID: id, Draining: true, Leaving: c.Leaving || e.Leaving(id)}
		if out := mark.apply(e); (Result{Outcomes: out}).Err() != nil {
			*e = before
			return out
		}
	}
	return singleResult(nil)
}
