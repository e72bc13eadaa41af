package election

import (
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/planner"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// move times a planned change of a stream's leader for the log. Publishers wait through all of
// its stages.
type move struct {
	from  protocol.NodeID
	epoch chunk.Epoch // of the new leader
	times []time.Time // the start, then the end of each finished stage
}

// The stages of a move, each with the condition that ends it.
const (
	stageHandover = iota // the old leader has stopped, and its successor holds all chunks (D4)
	stageGrant           // the next epoch is in the catalog
	stageReports         // the voters have accepted it and reported their logs
	stageAssign          // the new leader is in the catalog, where clients find it
	stageInstall         // the new leader confirms that it leads
)

var stageNames = [...]string{"handover", "grant", "reports", "assign", "install"}

// finish ends a stage if it is the current one, and tells whether it was.
func (m *move) finish(stage int) bool {
	current := len(m.times) == stage+1
	if current {
		m.times = append(m.times, time.Now())
	}
	return current
}

// timeMove records the progress of a stream's move, if it has one, and logs a complete move.
func (t *term) timeMove(view *catalog.State, i chunk.Incarnation, steps *planner.Steps) {
	m := t.moves[i]
	if m == nil {
		return
	}
	s, ok := view.Incarnation(i)
	if !ok || s.Epoch > m.epoch { // a deletion or another election came between
		delete(t.moves, i)
		return
	}
	if s.Epoch < m.epoch {
		return
	}
	m.finish(stageGrant)
	if slices.ContainsFunc(steps.Elected, func(e catalog.Assign) bool { return e.Stream == i }) {
		m.finish(stageReports)
	}
	if s.Led() {
		m.finish(stageAssign)
	}
	if !t.plan.Leads(s) {
		return
	}
	delete(t.moves, i)
	if m.finish(stageInstall) {
		pairs := []any{"stream", s.Name, "vhost", s.VHost, "from", m.from, "to", s.Leader.Node, "epoch", s.Epoch}
		for n, name := range stageNames {
			pairs = append(pairs, name, m.times[n+1].Sub(m.times[n]).Round(100*time.Microsecond))
		}
		t.c.log.Info("a stream's leader has moved", pairs...)
	}
}
