package replication

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// atTheCap returns a leader whose log has as many names as it may keep: old0 to old3.
func atTheCap(t *testing.T) polledFixture {
	f := newPolled(t, func(s *Settings) { s.Pacing = tracking.Pacing{FloorBytesPerSecond: 1, IntervalMax: 3_600_000} })
	f.storeMany("old", 4)
	f.wantNames("[old0 old1 old2 old3]")
	return f
}

// awaitStores lets an iteration take the clients' stores, in virtual time.
func awaitStores() { time.Sleep(2 * storesEvery) }

// A commit overtakes pending offsets, so the name of one of those can be the oldest.
func TestOffsetCommit_leavesTheCapItsOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := atTheCap(t)
		f.must(f.replica.StoreOffset("old0", 5))
		awaitStores()
		f.commit("old3", 7, "")
		f.storeMany("new", 1)
		awaitStores()
		f.answer(true, "old0", "old1", "old2", "new0")
		f.wantNames("[new0 old0 old1 old2]")
	})
}

func TestOffsetCommit_protectsItsNameFromAPendingOne(t *testing.T) {
	for _, offset := range []chunk.Offset{1, 2} { // the logged value, and another
		synctest.Test(t, func(t *testing.T) {
			f := atTheCap(t)
			f.storeMany("new", 1)
			awaitStores()
			f.answer(true, "new0")
			f.commit("old0", offset, "")
			f.wantNames("[new0 old0 old2 old3]")
		})
	}
}

// A poll takes seconds while a node is silent.
func TestOffsetCommit_waitsOnlyForItsOwnPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := atTheCap(t)
		f.storeMany("new", 1)
		awaitStores()
		f.commit("old3", 9, "m")
		f.wantOffsetCommit("old3", 9, "m")
		f.wantOffsetCommit("new0", 1, "")

		first := f.beginOffsetCommit("old3", 0, "") // its start is a new name
		second := f.beginOffsetCommit("old3", 10, "")
		if synctest.Wait(); len(first)+len(second) > 0 {
			t.Error("a commit has passed the poll that it needs, or an earlier commit")
		}
		f.answer(true, "old3")
		f.must(<-first)
		f.must(<-second)
		f.wantOffsetCommit("old3", 10, "")
	})
}

func TestOffsetCommit_slowsDownAtHalfOfTheDisksFloor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSmallDisk(t)
		defer d.stop()
		metadata := strings.Repeat("m", tracking.MetadataLengthMax)
		d.commit("g", 1, metadata)
		d.leave(120 << 10)
		d.wait()
		began := time.Now()
		const commits = 10
		for i := range chunk.Offset(commits) {
			d.commit("g", 2+i, metadata)
		}
		if took := time.Since(began); took < (commits-1)*time.Second || took > commits*time.Second {
			t.Errorf("%d commits took %s", commits, took)
		}
		d.leave(250 << 10) // still below the floor
		d.wait()
		began = time.Now()
		d.commit("g", 100, metadata)
		if d.commit("g", 101, metadata); time.Since(began) > 0 {
			t.Errorf("above half of the floor, commits took %s", time.Since(began))
		}
	})
}

func TestOffsetCommit_followsAStoreThatWaitsForAPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := atTheCap(t)
		first := f.beginOffsetCommit("new", 1, "")
		poll := <-f.polls
		f.must(f.replica.StoreOffset("new", 2)) // needs the next poll
		awaitStores()
		poll(Usage{Names: tracking.Uses{}, Complete: true})
		f.must(<-first)
		last := f.beginOffsetCommit("new", 3, "m")
		f.answer(true, "new")
		f.must(<-last)
		f.wantOffsetCommit("new", 3, "m")
	})
}

// While they wait for a poll, offset commits keep their order among each other and among an operator's changes.
func TestOffsetCommit_keepsItsPlaceWhileItWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := atTheCap(t)
		first := f.beginOffsetCommit("a", 1, "first")
		other := f.beginOffsetCommit("b", 2, "other")
		f.replica.BeginChangeTracking([]TrackingChange{set("a", 3), set("b", 4)}, func([]string, error) {})
		last := f.beginOffsetCommit("a", 5, "last")
		f.answer(true, "a", "b")
		f.must(errors.Join(<-first, <-other, <-last))
		f.wantOffsetCommit("a", 5, "last")
		f.wantOffsetCommit("b", 4, "")
	})
}

// An election fails the offset commits that wait for a poll, and leaves nothing that later ones would wait for.
func TestOffsetCommit_electionEndsTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := atTheCap(t)
		first := f.beginOffsetCommit("old3", 0, "") // its start is a new name
		second := f.beginOffsetCommit("old3", 10, "")
		f.lead(2)
		for _, done := range []<-chan error{first, second} {
			if err := <-done; !errors.Is(err, ErrNotLeader) {
				t.Errorf("the offset commit ends with %v", err)
			}
		}
		f.commit("old3", 11, "m")
		f.wantOffsetCommit("old3", 11, "m")
	})
}
