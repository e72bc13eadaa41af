package replication

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

func unindexedStores() *stores { return &stores{index: func(string) {}} }

func TestStores_wakeIterationsNoOftenerThanNeeded(t *testing.T) {
	s := unindexedStores()
	now := time.Unix(1000, 0)
	put := func(reference string, offset uint64) string {
		t.Helper()
		due, ask, err := s.put(Forwarder{}, reference, chunkOffset(offset), 0)
		switch {
		case err != nil:
			t.Fatal(err)
		case !ask:
			return "no"
		case due.After(now):
			return "later"
		}
		return "now"
	}
	if _, _, err := s.put(Forwarder{}, "a", 1, 0); !errors.Is(err, ErrNotLeader) {
		t.Fatalf("on a follower: %v", err)
	}
	s.lead(1, predecessors{})
	steps := []struct {
		reference string
		offset    uint64
		after     time.Duration
		take      bool // an iteration comes before the store
		want      string
	}{
		{"a", 5, 0, false, "now"}, // unknown: it may go back
		{"a", 6, 0, false, "no"},  // an iteration comes anyway
		{"a", 7, 0, true, "later"},
		{"a", 8, time.Millisecond, false, "no"},
		{"a", 3, 0, false, "now"}, // back
		{"a", 9, storesEvery + 1, true, "now"},
		{"b", 1, 0, true, "now"},
	}
	for i, c := range steps {
		if c.take {
			s.take(nil, now, 100, nil)
		}
		now = now.Add(c.after)
		if c.take && c.after > 0 {
			// the iteration was before the pause
			s.taken = now.Add(-c.after)
		}
		if got := put(c.reference, c.offset); got != c.want {
			t.Fatalf("step %d: iteration %s, want %s", i, got, c.want)
		}
	}
	if offset, ok := s.lookup("a"); !ok || offset != 9 {
		t.Fatalf("a is %d, %v", offset, ok)
	}
}

func TestStores_collapseToTheLastValue(t *testing.T) {
	s := unindexedStores()
	s.lead(1, predecessors{})
	now := time.Unix(1000, 0)
	for i := range 100 {
		if _, _, err := s.put(Forwarder{}, []string{"a", "b"}[i%2], chunkOffset(uint64(i)), 0); err != nil {
			t.Fatal(err)
		}
	}
	got := s.take(nil, now, 100, nil)
	if len(got) != 2 || string(got[0].consumerName) != "a" || got[0].offset != 98 ||
		string(got[1].consumerName) != "b" || got[1].offset != 99 {
		t.Fatalf("took %+v", got)
	}
	if got := s.take(nil, now, 100, nil); len(got) != 0 {
		t.Fatalf("took %v again", got)
	}
	if _, _, err := s.put(Forwarder{}, "b", 100, 0); err != nil {
		t.Fatal(err)
	}
	s.forget()
	if _, ok := s.lookup("a"); ok {
		t.Fatal("a value that was taken over is kept")
	}
	if _, ok := s.lookup("b"); !ok {
		t.Fatal("a value that was not taken over is lost")
	}
}

func TestStores_keepNoStringOfTheCaller(t *testing.T) {
	s := unindexedStores()
	s.lead(1, predecessors{})
	frame := []byte("abc")
	if _, _, err := s.put(Forwarder{}, unsafeString(frame), 1, 0); err != nil {
		t.Fatal(err)
	}
	frame[0] = 'x'
	if _, ok := s.lookup("abc"); !ok {
		t.Fatal("the reference changed with the caller's buffer")
	}
}

func TestStores_allocateNothingForKnownReferences(t *testing.T) {
	s := unindexedStores()
	s.lead(1, predecessors{})
	offset := uint64(0)
	if allocs := testing.AllocsPerRun(1000, func() {
		offset++
		_, _, _ = s.put(Forwarder{}, "a", chunkOffset(offset), 0)
	}); allocs != 0 {
		t.Fatalf("%v allocations a store", allocs)
	}
}

// TestStores_clockSetBack: a store waits no longer for that than the window.
func TestStores_clockSetBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := newJumpingClock()
		f := newFixture(t, vfstest.NewMem(), "/data", func(f *fixture) { f.config.Clock = clock })
		defer f.stop()
		f.lead(1)
		f.publish(f.declare(""), numbered(1, 10, 100)...)
		clock.set(-3 * time.Hour)
		if err := f.replica.StoreOffset("reader", 7); err != nil {
			t.Fatal(err)
		}
		time.Sleep(50 * time.Millisecond) // until an iteration has taken it over
		window := f.replica.Stats().WindowMilliseconds
		time.Sleep(time.Duration(window) * time.Millisecond)
		synctest.Wait()
		if n := f.replica.Stats().PendingOffsets; n != 0 {
			t.Errorf("after a window of %d ms it is not written", window)
		}
	})
}

// TestStores_countAtOnce: a stored offset counts as pending from the store on,
// not only once an iteration has taken it over.
func TestStores_countAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, vfstest.NewMem(), "/data")
		defer f.stop()
		f.lead(1)
		f.must(f.replica.StoreOffset("reader", 1))
		time.Sleep(time.Minute)
		synctest.Wait()
		if n := f.replica.Stats().PendingOffsets; n != 0 {
			t.Fatalf("%d wait after a minute", n)
		}
		for i := range chunkOffset(5) {
			f.must(f.replica.StoreOffset("reader", 2+i))
			if n := f.replica.Stats().PendingOffsets; n == 0 && i > 0 { // the first may be written already
				t.Errorf("offset %d was stored and waits, none is counted", 2+i)
			}
			time.Sleep(2 * storesEvery) // an iteration takes it over
			synctest.Wait()
			if n := f.replica.Stats().PendingOffsets; n != min(int(i), 1) { // the first is written at once
				t.Errorf("%d are counted behind the iteration, after %d", n, 2+i)
			}
		}
	})
}

// A store that was sent to one epoch's leader is refused in later epochs, even by the same
// replica. Its client may have stored a newer value since.
func TestStores_ofAnotherEpoch(t *testing.T) {
	s := unindexedStores()
	s.lead(5, predecessors{})
	if _, _, err := s.put(Forwarder{Epoch: 5}, "r", 50, 0); err != nil {
		t.Fatal(err)
	}
	for _, epoch := range []chunk.Epoch{3, 6} {
		if _, _, err := s.put(Forwarder{Epoch: epoch}, "r", 500, 0); !errors.Is(err, ErrNotLeader) {
			t.Errorf("meant for epoch %d, in epoch 5: %v", epoch, err)
		}
	}
	if offset, _ := s.lookup("r"); offset != 50 {
		t.Errorf("the offset is %d", offset)
	}
	s.stepDown()
	if _, _, err := s.put(Forwarder{}, "r", 500, 0); !errors.Is(err, ErrNotLeader) {
		t.Errorf("before it leads: %v", err)
	}
}
