package whole

import (
	"maps"
	"sync"

	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
)

// events counts what has happened in a run, so that a long run can tell what it has never tested.
type events struct {
	mu     sync.Mutex // guards counts
	counts map[string]int
}

func (e *events) add(event string, count int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.counts == nil {
		e.counts = map[string]int{}
	}
	e.counts[event] += count
}

func (e *events) all() map[string]int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return maps.Clone(e.counts)
}

// replicaCounter names one counter of a replica. It begins anew with each process.
type replicaCounter struct {
	process *process
	stream  chunk.Incarnation
	event   string
}

// countStorage adds what the running replicas have done since the last call. Each replica compacts by itself.
// It also checks how they have stored Kafka's records.
func (w *world) countStorage() {
	for _, m := range w.where(func(m *machine) bool { return m.node() != nil }) {
		parts := m.node().AdminParts()
		for stream := range parts.Cluster.View().Streams() {
			if replica, runs := parts.Replicas.Running.Replica(stream.Incarnation); runs {
				w.scanForms(m, stream, replica)
				for event, count := range storageEvents(replica.Stats()) {
					counter := replicaCounter{process: m.process, stream: stream.Incarnation, event: event}
					w.events.add(event, max(int(count)-w.counted[counter], 0))
					w.counted[counter] = int(count)
				}
			}
		}
	}
}

func storageEvents(s replication.Stats) map[string]uint64 {
	return map[string]uint64{
		"stores": s.Stores, "rolls": s.Rolls, "compactions": s.Log.Compaction.Drops + s.Log.Compaction.Merges,
		"deletions by retention": s.Retained, "dropped duplicates": s.Duplicate,
	}
}
