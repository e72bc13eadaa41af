package replication

import (
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// Batches share chunks and span them, and still learn their offsets. One with a duplicate learns none.
func TestPublish_tellsEachBatchItsOffset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, vfstest.NewMem(), "/data")
		f.lead(1)
		p := f.declare("p")
		sink := newCollector()
		sent := []struct {
			firstID, count uint64
			whole          bool
			base           chunk.Offset
		}{
			{firstID: 1, count: 3, whole: true, base: 0},
			{firstID: 4, count: 200, whole: true, base: 3},
			{firstID: 204, count: 1, whole: true, base: 203},
			{firstID: 204, count: 1},
			{firstID: 203, count: 4},
			{firstID: 207, count: 2, whole: true, base: 206},
		}
		var batches []*Batch
		for _, s := range sent {
			var messages []message
			for i := range s.count {
				messages = append(messages, message{id: s.firstID + i, body: "m"})
			}
			batches = append(batches, batchOf(p, sink, messages...))
		}
		for _, b := range batches {
			f.replica.Publish(b)
		}
		f.must(sink.wait(t, len(batches)))
		for i, b := range batches {
			misplaced := b.Whole && b.BaseOffset != sent[i].base
			if misplaced || b.Whole != sent[i].whole {
				t.Errorf("batch %d: whole %t at %d, want %+v", i, b.Whole, b.BaseOffset, sent[i])
			}
		}
	})
}
