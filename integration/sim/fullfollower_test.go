package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/disks"
	"github.com/millrace/millrace/replication"
)

// A follower's disk is at its floor, and its leader's log start passes its end. It must drop its log while the
// disk is still full, because nothing else would free the space.
func TestFullFollower_followsTheLogStart(t *testing.T) {
	const floor = 1 << 30
	for seed := range uint64(8) {
		w := newWorld(seed, 1)
		w.draw()
		o := &w.opts
		o.nodes = 3
		o.replicas = 3
		o.streams = 1
		o.bodyMax = 12_000
		o.resetPerMille = 0 // a new session would mend it too
		o.twicePerMille = 0
		o.settings.RetainBytes = 100_000
		o.disk = replication.DiskConfig{Rule: disks.AlarmRule{FreeMin: floor, FloorPercent: 100}, Every: 100 * time.Millisecond}
		w.build()
		w.load.startClients()
		w.run(calmMost, func() bool { return w.stats.Confirmed > 20 })

		s := w.streams[0]
		c, _ := w.raft.truth.Incarnation(s.inc)
		full := w.nodes[slices.IndexFunc(w.nodes, func(n *node) bool { return n.id != c.Leader.Node })]
		full.mem.Limit(floor)
		w.run(w.now+200*millisecond, nil)
		_, log, _ := full.replica(s)
		end := log.Next()
		w.run(w.now+20*second, func() bool { return log.First() > end })
		if log.First() <= end {
			w.violate("C4", "%s keeps messages that its leader has deleted", full.id)
		}
		full.mem.Limit(0)
		w.settle()
		if w.failure != nil {
			t.Fatalf("seed %d: %v", seed, w.failure)
		}
	}
}
