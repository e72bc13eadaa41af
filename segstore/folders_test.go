package segstore

import (
	"sync"
	"testing"

	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// crashesDuring returns the states that a power loss at any step of change can leave, up to limit for a step and a policy.
func crashesDuring(mem *vfstest.Mem, change func(), limit int, policies ...vfstest.Policy) []*vfstest.Mem {
	var mu sync.Mutex // the store's own goroutines write too
	var states []*vfstest.Mem
	crash := func(vfstest.Op, string) {
		mu.Lock()
		defer mu.Unlock()
		for _, policy := range policies {
			states = append(states, mem.Crashes(policy, limit)...)
		}
	}
	mem.Observe(crash)
	change()
	mem.Observe(nil)
	crash(0, "")
	mu.Lock()
	defer mu.Unlock()
	return states
}

// afterEachCrash runs change, and opens the states that a power loss at any step can leave.
func (f *fixture) afterEachCrash(change func() error, check func(*fixture)) {
	mem := f.fs.(*vfstest.Mem)
	policy := vfstest.Policy{Writes: vfstest.KeepAny, Names: vfstest.KeepAny, Tears: vfstest.TearAny, Grown: true}
	states := crashesDuring(mem, func() { f.must(change()) }, 200, policy)
	f.t.Logf("%d crash states", len(states))
	for _, state := range states {
		store, err := NewStore(Options{FS: state, Dir: f.dir})
		f.must(err)
		after := *f
		after.fs = state
		after.store = store
		check(&after)
		f.must(store.Close())
	}
}

// closedFixture has a closed log, and a check that the log is complete and its promise stands.
func closedFixture(t *testing.T) (f *fixture, intact func(*fixture)) {
	f = memFixture(t)
	f.publish(5, 100)
	f.sync()
	f.must(awaited(func(done func(error)) { f.store.Journal().Promise(testIncarnation, 7, done) }))
	next := f.log.Next()
	f.must(f.log.Close())
	return f, func(after *fixture) {
		if state, _ := after.store.Journal().State(testIncarnation); state.Promise != 7 {
			t.Fatalf("the journal has %+v", state)
		}
		after.openLog()
		after.wantAll(0, next)
	}
}

// A replica without files must never pass for one that was not created yet.
func TestDiscard_keepsTheJournalEntry(t *testing.T) {
	f, intact := closedFixture(t)
	f.afterEachCrash(func() error { return f.store.Discard(testIncarnation) }, func(after *fixture) {
		if after.store.Has(testIncarnation) {
			intact(after)
		} else if _, remembered := after.store.Journal().State(testIncarnation); !remembered {
			t.Fatal("the replica is forgotten")
		}
	})
	f.must(f.store.Remove(testIncarnation))
	if _, remembered := f.store.Journal().State(testIncarnation); remembered {
		t.Error("Remove has left the journal entry")
	}
}

func TestRename_survivesCrashes(t *testing.T) {
	f, intact := closedFixture(t)
	f.afterEachCrash(func() error { return f.store.Rename("other", testIncarnation) }, intact)
	intact(f)
	if f.store.Misnamed("other", testIncarnation) {
		t.Error("the folder has its old name")
	}
}
