package whole

import (
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/node"
)

// This file says what each of the operator's steps may cost the application. In a calm cluster, no stored
// offset is lost, and no message comes twice unless its consumer was killed.

const (
	// lostWithOneNode and lostWithAll are V13's limits on the age of lost stores, plus the network's delay.
	lostWithOneNode = 100 * time.Millisecond
	lostWithAll     = storeWindow + 500*time.Millisecond
)

// calm is the time from a settle to the next step that disturbs the cluster.
type calm struct {
	began atomic.Pointer[time.Time]    // nil once it has ended
	nodes atomic.Pointer[[]*node.Node] // that serve the application meanwhile
	ended time.Time                    // only for the operator's goroutine
}

// beginCalm says that the cluster is healthy.
func (w *world) beginCalm() {
	var nodes []*node.Node
	for _, m := range w.where(w.serves) {
		nodes = append(nodes, m.node())
	}
	c := &w.workload.calm
	c.nodes.Store(&nodes)
	c.began.CompareAndSwap(nil, new(time.Now()))
	w.parkOffset()
}

// since tells whether it has been calm all the time from t on.
func (c *calm) since(t time.Time) bool {
	began := c.began.Load()
	return began != nil && began.Before(t)
}

// disturb ends the calm. The brokers may lose the offsets that were stored so long before its end.
func (l *workload) disturb(lost time.Duration) {
	if l.calm.began.Swap(nil) != nil {
		l.calm.ended = time.Now()
	}
	for _, b := range l.bookmarks {
		b.mayFallBackTo(l.calm.ended.Add(-lost))
	}
	if l.relay != nil {
		l.relay.rewound = true
	}
}

// announce tells the application's checks of the next step in a cluster.
func (w *world) announce(s step) {
	l := w.workload
	if l == nil {
		return
	}
	hitsOne := len(s.nodes) == 1 && w.settled >= 3
	switch s.verb {
	case "set", "wait", "await", "copy", "quorum", "settle", "expect", "define", "leader", "grow", "bind", "prefix", "rewind", "check", "pause", "revoke", "grant":
	case "kafka", "pack", "produce", "burst", "visit", "groups", "deploy", "rebalance", "trials", "calls", "lengthen", "salvage":
	case "roll":
		if len(s.words) == 0 { // a slow one announces each stop
			l.disturb(lostWithAll)
		}
	case "start", "heal", "drain", "undrain", "remove":
		l.disturb(0)
	case "stop", "kill":
		switch {
		case !hitsOne:
			l.disturb(lostWithAll)
		case s.verb == "kill":
			l.disturb(lostWithOneNode)
		default:
			l.disturb(0)
		}
	default:
		l.disturb(lostWithAll)
	}
}

// hitLeader kills, stops or drains the leader of the first stream, while it has stored offsets that are not in its log.
func (w *world) hitLeader(verb string) {
	const look = 20 * time.Millisecond
	var leader *machine
	for end, pendingFor := time.Now().Add(awaitTimeout), time.Duration(0); pendingFor <= lostWithOneNode+look && time.Now().Before(end); {
		time.Sleep(look)
		var pending bool
		if leader, pending = w.streamLeader(w.workload.flows[0].name); pending {
			pendingFor += look
		} else {
			pendingFor = 0
		}
	}
	if leader != nil {
		w.perform(parseStep(verb + " " + leader.name()))
	}
}

func (w *world) streamLeader(stream string) (leader *machine, hasPendingOffsets bool) {
	for _, m := range w.where(func(m *machine) bool { return m.node() != nil }) {
		parts := m.node().AdminParts()
		if s, exists := parts.Cluster.View().Stream(w.workload.vhost, stream); exists {
			if stats, err := parts.Replicas.Stats(s.Incarnation); err == nil && stats.Leads {
				return m, stats.StoredOffsetsPending > 0
			}
		}
	}
	return nil, false
}
