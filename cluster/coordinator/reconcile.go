package coordinator

import (
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/planner"
)

// reconcile gives streams the replicas that they should have. The next call repeats what fails.
func (t *term) reconcile() {
	view := t.c.raft.View()
	t.reconciler.SeeDisks(t.c.Disks())
	steps := t.reconciler.Next(view, t.c.presence.Up, t.now())
	for _, command := range planner.Commands(&steps) {
		result, err := t.c.raft.Propose(t.ctx, command.Body)
		if err != nil {
			return
		}
		for i, o := range result.Outcomes {
			if s, ok := view.Incarnation(command.Streams[i]); ok && o.Refusal == nil {
				t.logChange(s, command.Body, i)
			}
		}
	}
}

// logChange logs one part of a reconciler's command.
func (t *term) logChange(s *catalog.Stream, body catalog.Body, part int) {
	log := t.c.log.With("stream", s.Name, "vhost", s.VHost, "wanted", s.WantedCopies())
	switch c := body.(type) {
	case *catalog.RetireReplicas:
		log.Info("removing a replica", "node", c.Replicas[part].Node)
	case *catalog.AddReplicas:
		if a := c.Replicas[part]; a.Instead == "" {
			log.Info("adding a missing replica", "node", a.Node)
		} else {
			log.Info("replacing a replica", "from", a.Instead, "to", a.Node)
		}
	}
}
