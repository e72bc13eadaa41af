package replication

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

func TestAssembly_chunkSizeFollowsTheLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, vfstest.NewMem(), "data")
		f.lead(1)
		p := f.declare("")
		for _, step := range []struct {
			name     string
			pause    time.Duration
			messages int
			chunks   uint64
		}{
			{"a burst on a new stream", 0, 10_000, 9},
			{"more load", 0, 10_000, 2},
			{"full load is not split", 900 * time.Millisecond, 10_000, 1},
			{"a small frame", 0, 1, 1},
			{"one small frame does not shrink chunks", 900 * time.Millisecond, 10_000, 1},
			{"a burst after a pause", time.Second, 10_000, 9},
			{"a trickle", 600 * time.Millisecond, 1, 1},
			{"a burst after a trickle", 600 * time.Millisecond, 10_000, 9},
		} {
			time.Sleep(step.pause) // on synctest's clock
			before := f.replica.Stats().Chunks
			f.publish(p, numbered(1, step.messages, 0)...)
			if got := f.replica.Stats().Chunks - before; got != step.chunks {
				t.Errorf("%s: %d chunks, want %d", step.name, got, step.chunks)
			}
		}
	})
}

// Messages that follow a sync closely share a chunk, which a timer appends when the flow ends.
func TestAssembly_spacesTheSyncsOfASteadyFlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release, faulty := make(chan struct{}), vfstest.NewFaulty(vfstest.NewMem())
		f := newFixture(t, faulty, "data")
		f.lead(1)
		p, sink, before := f.declare(""), newCollector(), f.replica.Stats().Chunks
		faulty.Add(vfstest.Rule{Ops: vfstest.OpSync, Path: "*.seg", Times: 1, Fault: vfstest.Fault{Hang: release}})
		messages := numbered(1, 100, 0)
		for i, m := range messages {
			f.replica.Publish(batchOf(p, sink, m))
			time.Sleep(49 * time.Microsecond) // on synctest's clock
			if i == 1 {
				close(release)
			}
		}
		f.must(sink.wait(t, len(messages)))
		f.wantRecords(bodies(messages)...)
		if got := f.replica.Stats().Chunks - before; got != 11 {
			t.Errorf("%d chunks in 5 ms, want 11", got)
		}
	})
}

func TestAssembly_neverDelaysAPublisherThatAwaitsEachConfirm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, vfstest.NewMem(), "data")
		f.lead(1)
		p, began := f.declare(""), time.Now()
		for _, m := range numbered(1, 100, 0) {
			f.publish(p, m)
		}
		if waited := time.Since(began); waited != 0 {
			t.Errorf("the publisher waited %v for timers", waited)
		}
	})
}

// Only the first chunk of a batch reaches the followers before the leader changes. The
// batch is not confirmed, and resending it stores each message exactly once.
func TestAssembly_leaderChangesWithinABatch(t *testing.T) {
	c := newCluster(t)
	old := c.lead(1, "n1", "n2", "n3")
	c.agree(old, "n2", "n3")
	c.mu.Lock()
	c.drops = func(m *protocol.Message) bool {
		return m.Kind == protocol.MsgChunk && m.Epoch == 1 && m.Chunk.Offset > 0
	}
	c.mu.Unlock()
	messages, sink := numbered(1, 1000, 0), newCollector()
	old.replica.Publish(batchOf(old.declare("p"), sink, messages...))
	until(t, "the first chunk is committed", func() bool { return old.replica.Stats().Next == firstChunkRecords })

	c.link("n1", false)
	next := c.lead(2, "n2", "n3")
	c.link("n1", true)
	if err := sink.wait(t, 1); !errors.Is(err, ErrNotLeader) || len(sink.ids()) > 0 {
		t.Fatalf("the old leader confirmed %d messages and answered %v", len(sink.ids()), err)
	}
	next.wantSequence("p", firstChunkRecords)
	next.publish(next.declare("p"), messages...)
	var want []string
	for _, m := range messages {
		want = append(want, m.body)
	}
	next.wantRecords(want...)
	c.agree(next, "n1", "n2", "n3")
}
