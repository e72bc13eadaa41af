package broker_test

import (
	"testing"
	"time"

	"github.com/millrace/millrace/replication"
)

func (m *mesh) setReadiness(to replication.Readiness, nodes ...string) {
	for _, node := range nodes {
		r := m.replica(node)
		r.mu.Lock()
		r.readiness = to
		r.mu.Unlock()
	}
}

// A new consumer reads a stale replica only if no other answers, and then the most advanced one (C8). n2 has missed
// the last messages, and n1 leads.
func TestRelay_avoidsStaleReplicas(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name, at    string
		stale, dead []string
		source      string
		messages    int
	}{
		{"the local one", "n2", []string{"n2"}, nil, "n3", 20},
		{"both followers", "n2", []string{"n2", "n3"}, nil, "n1", 20},
		{"both, from afar", "n4", []string{"n2", "n3"}, nil, "n1", 20},
		{"during an election", "n2", []string{"n2", "n3"}, []string{"n1"}, "n3", 20},
		{"during an election, from afar", "n4", []string{"n2", "n3"}, []string{"n1"}, "n3", 20},
		{"during an election, at the best one", "n3", []string{"n2", "n3"}, []string{"n1"}, "n3", 20},
		{"the only one left", "n2", []string{"n2"}, []string{"n1", "n3"}, "n2", 10},
		{"the only one left, from afar", "n4", []string{"n2"}, []string{"n1", "n3"}, "n2", 10},
	} {
		t.Run(row.name, func(t *testing.T) {
			inMesh(t, nil, func(t *testing.T, m *mesh) {
				m.append(10, 8)
				m.append(10, 8, "n2")
				m.setReadiness(replication.Stale, row.stale...)
				m.cut(row.at, row.dead...)
				c := m.nodes[row.at].consume()
				c.wantUpTo(row.messages)
				m.nodes[row.at].wantSource(row.source)
			})
		})
	}
}

// An election moves no consumer, but a refill does, until it is over.
func TestRelay_leavesAnIncompleteReplica(t *testing.T) {
	t.Parallel()
	for _, at := range []string{"n2", "n4"} {
		t.Run(at, func(t *testing.T) {
			inMesh(t, nil, func(t *testing.T, m *mesh) {
				m.append(10, 8)
				c := m.nodes[at].consume()
				for _, step := range []struct {
					readiness replication.Readiness
					sources   []string
				}{{replication.Stale, []string{"n2"}}, {replication.Incomplete, []string{"n1", "n3"}}, {replication.Ready, []string{"n2"}}} {
					c.wantAll()
					m.setReadiness(step.readiness, "n2")
					time.Sleep(7 * time.Second)
					m.append(2, 8)
					m.nodes[at].wantSource(step.sources...)
				}
				c.wantAll()
			})
		})
	}
}
