package election

import (
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/planner"
	"github.com/millrace/millrace/replication/protocol"
)

// reconcile gives streams the replicas that they should have, and rebalances the nodes. The next call
// repeats what fails.
func (t *term) reconcile() {
	view := t.c.raft.View()
	t.reconciler.SeeDisks(t.c.Disks())
	t.reconciler.SeeSizes(t.c.Sizes())
	steps := t.reconciler.Next(view, t.c.presence.Up, t.now())
	for _, command := range planner.Commands(&steps) {
		result, err := t.c.raft.Propose(t.ctx, command.Body)
		if err != nil {
			return
		}
		for i, stream := range command.Streams {
			if s, ok := view.Incarnation(stream); ok && result.Outcomes[i].Refusal == nil {
				t.logChange(s, command.Body, i)
			}
		}
	}
	if steps.Balanced != 0 {
		t.c.log.Info("the replicas are balanced")
	}
}

// logChange logs one part of a reconciler's command.
func (t *term) logChange(s *catalog.Stream, body catalog.Body, part int) {
	log := t.c.log.With("stream", s.Name, "vhost", s.VHost, "wanted", s.WantedCopies())
	var from protocol.NodeID
	switch c := body.(type) {
	case *catalog.RetireReplicas:
		from = c.Replicas[part].Node
		log.Info("removing a replica", "node", from)
	case *catalog.AddReplicas:
		a := c.Replicas[part]
		from = a.Instead
		if from == "" {
			log.Info("adding a missing replica", "node", a.Node)
		} else {
			log.Info("replacing a replica", "from", from, "to", a.Node)
		}
	}
	if x, ok := s.Replica(from); ok && !x.Voter {
		if rest := time.Duration(t.reconciler.Rest(from, t.now())) * time.Millisecond; rest > 0 {
			log.Warn("a new replica does not fit on its node, so the node gets no other one for a while; free disk space, and millrace replica add starts one at once", "node", from, "pause", rest.Round(time.Second))
		}
	}
}
