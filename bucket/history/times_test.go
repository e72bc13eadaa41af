package history

import (
	"math"
	"testing"

	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// putKey adds a part of which only the key is real. Its chunks were stored from the time 900 to 1000.
func (w *world) putKey(first, next chunk.Offset, epoch chunk.Epoch, highest chunk.Timestamp) {
	p := layout.Part{Stream: incarnation, First: first, Next: next, Time: 1000, Epoch: epoch, Seal: layout.Seal{Size: 1}}
	if note, needed := layout.NoteFor(p, 900, highest); needed {
		w.must(w.Put(w.Context(), cluster+"/"+note.Key(), []byte{0}))
	}
	w.must(w.Put(w.Context(), keyOf(p), []byte{0}))
	w.known.Store(streamWith(0, next))
}

func (w *world) wantSpan(from, below chunk.Offset, at chunk.Timestamp, want segstore.TimeSpan) {
	w.Helper()
	got, found, err := w.history.FindTimeSpan(w.Context(), from, below, at)
	if err != nil || got != want || found != (want.Next > 0) {
		w.Errorf("from %d below %d at %d: got %+v, %v, %v; want %+v", from, below, at, got, found, err, want)
	}
}

func (w *world) wantHighest(from, below chunk.Offset, want chunk.Timestamp) {
	w.Helper()
	if got, err := w.history.HighestTime(w.Context(), from, below); err != nil || got != want {
		w.Errorf("the highest time from %d below %d is %d, %v; want %d", from, below, got, err, want)
	}
}

func TestFindTimeSpan(t *testing.T) {
	inWorld(t, 1<<20, func(w *world) {
		w.putKey(0, 10, 1, 500)
		w.putKey(10, 20, 1, 3000)
		w.putKey(20, 30, 1, 950)  // it has no note
		w.putKey(30, 40, 1, 9000) // a later leader has given these offsets to other records
		w.putKey(30, 45, 2, 700)
		w.putKey(50, 60, 2, 4000)
		w.wantSpan(0, 60, 500, segstore.TimeSpan{From: 0, Next: 10})
		w.wantSpan(0, 60, 501, segstore.TimeSpan{From: 10, Next: 20})
		w.wantSpan(15, 18, 2000, segstore.TimeSpan{From: 15, Next: 18})
		w.wantSpan(20, 60, 1000, segstore.TimeSpan{From: 20, Next: 30, Estimated: true})
		w.wantSpan(0, 45, 3001, segstore.TimeSpan{})
		w.wantSpan(0, 60, 3001, segstore.TimeSpan{From: 45, Next: 50}) // the part is missing
		w.wantSpan(50, 70, 4001, segstore.TimeSpan{From: 60, Next: 70})
		w.wantHighest(0, 10, 500)
		w.wantHighest(0, 45, 3000)
		w.wantHighest(20, 45, 1000)
		w.wantHighest(0, 60, math.MaxInt64)
	})
}

func TestFindTimeSpan_listsALongHistoryOnce(t *testing.T) {
	inWorld(t, 1<<20, func(w *world) {
		const parts, early = 3500, 1500
		for i := range chunk.Offset(parts) {
			highest := chunk.Timestamp(2000 + i)
			if i == early {
				highest = 5000
			}
			w.putKey(i, i+1, 1, highest)
		}
		last := segstore.TimeSpan{From: parts - 1, Next: parts}
		w.wantSpan(0, parts, 2000+parts-1, last)
		before := w.requests()
		w.wantSpan(7, parts, 2000+parts-1, last)
		w.wantSpan(0, parts, 4900, segstore.TimeSpan{From: early, Next: early + 1})
		if lists := w.requests() - before; lists != 4 || w.store.Requests[objects.Get].Load() > 0 {
			t.Errorf("two searches have made %d requests", lists)
		}
		w.wantSpan(early+1, parts, 4900, segstore.TimeSpan{From: 2900, Next: 2901})
		before = w.requests()
		w.wantHighest(7, parts, 2000+parts-1)
		if lists := w.requests() - before; lists != 4 {
			t.Errorf("the highest time has taken %d requests", lists)
		}
		w.wantHighest(0, 2500, 5000)
		w.wantHighest(early+1, 2500, 2000+2499)
	})
}
