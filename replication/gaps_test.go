package replication

import (
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// Wherever the power fails, the next leader leaves the gap exactly once, and keeps the publisher's sequence.
func TestHoles_surviveCrashes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex // guards crashes and random
		var crashes []*vfstest.Mem
		m, random := vfstest.NewMem(), rand.New(rand.NewPCG(1, 0))
		f := newMirror(t, m)
		f.must(f.mirror(copied(1)))
		f.stream.Settings.Mirror = false
		f.stream.Settings.Gaps = chunk.Holes{{From: 2, To: 1e12}}
		m.Observe(func(vfstest.Op, string) {
			mu.Lock()
			defer mu.Unlock()
			for _, loss := range losses {
				crashes = append(crashes, m.Crash(loss.policy, vfstest.Seeded(random.Uint64())))
			}
		})
		f.replica.SetSettings(f.stream.Settings)
		f.mirrorEnd()
		f.publish(f.declare("p"), message{id: 2, body: "a"})
		f.stop()
		for i, fs := range crashes {
			g := f.on(fs)
			g.lead(2)
			g.publish(g.declare("p"), message{id: 1, body: "m"}, message{id: 2, body: "a"}, message{id: 3, body: "b"})
			if s := g.replica.Stats(); s.Next != 1e12+2 || s.Messages != 3 || g.replica.Count(500, s.Next) != 2 {
				t.Errorf("crash %d leaves %d messages up to offset %d", i, s.Messages, s.Next)
			}
			g.stop()
		}
		if len(crashes) < 10 {
			t.Errorf("only %d crash states were checked", len(crashes))
		}
	})
}

// A mirror's stored offsets may arrive before the metadata brings its offset gaps.
func TestHoles_learnedLateAreNotExpired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, vfstest.NewMem(), "/data", func(f *fixture) {
			f.stream.Settings.Mirror = true
			f.stream.Settings.Log.FirstOffset = 1003
		})
		f.lead(1)
		f.must(f.mirror(MirrorBatch{Epoch: 1, Next: 1003, Offsets: []TrackingChange{{Reference: "c", Offset: 4}}}))
		f.tracked()
		f.stream.Settings.Gaps = chunk.Holes{{From: 10, To: 1000}}
		f.replica.SetSettings(f.stream.Settings)
		if got := f.tracked().Progress["c"].Expired; got != 8 {
			t.Errorf("%d messages count as expired, want 8", got)
		}
	})
}
