package segstore

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// Each delay gives another order of the steps that a create overlaps.
func TestCreate_powerLossAtEveryStep(t *testing.T) {
	for name, delays := range map[string]struct{ manifest, others time.Duration }{
		"MANIFEST first": {0, 5}, "journal first": {50, 5}, "interleaved": {3, 7},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem, disk, store := storeOnFaultyDisk(t)
				const ops = vfstest.OpOpen | vfstest.OpWrite | vfstest.OpSync | vfstest.OpSyncDir | vfstest.OpRename
				disk.Add(vfstest.Rule{Ops: ops, Path: "MANIFEST*", Fault: vfstest.Fault{Delay: delays.manifest}})
				disk.Add(vfstest.Rule{Ops: ops, Path: "data/streams/*", Fault: vfstest.Fault{Delay: delays.manifest}})
				disk.Add(vfstest.Rule{Ops: ops, Fault: vfstest.Fault{Delay: delays.others}})
				create := func() { must(t, store.CreateWithPromise(testName, testIncarnation, 1)) }
				for _, state := range crashesDuring(mem, create, 64, crashPolicies...) {
					wantNewLog(t, state, false)
				}
				wantNewLog(t, mem.Crash(vfstest.Policy{}, vfstest.Seeded(1)), true)
			})
		})
	}
}

func TestCreate_failedSync(t *testing.T) {
	for _, file := range []string{"MANIFEST*", "data/streams/*", "streams", "JOURNAL*"} {
		t.Run(file, func(t *testing.T) {
			mem, disk, store := storeOnFaultyDisk(t)
			defer disk.Lift(disk.Add(vfstest.Rule{Ops: vfstest.OpSync | vfstest.OpSyncDir, Path: file, Fault: vfstest.Fault{Err: syscall.EIO}}))
			if err := store.Create(testName, testIncarnation); !errors.Is(err, syscall.EIO) {
				t.Fatalf("Create returned %v, want EIO", err)
			}
			for _, policy := range crashPolicies {
				wantNewLog(t, mem.Crash(policy, vfstest.Seeded(1)), false)
			}
		})
	}
}

func TestCreate_waitsForTwoSyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, disk, store := storeOnFaultyDisk(t)
		disk.Add(vfstest.Rule{Ops: vfstest.OpSync | vfstest.OpSyncDir, Fault: vfstest.Fault{Delay: time.Second}})
		begin := time.Now()
		must(t, store.Create(testName, testIncarnation))
		if took := time.Since(begin); took != 2*time.Second {
			t.Errorf("a create took %s with syncs of 1s, want 2s", took)
		}
	})
}

func storeOnFaultyDisk(t *testing.T) (*vfstest.Mem, *vfstest.Faulty, *Store) {
	mem := vfstest.NewMem()
	disk := vfstest.NewFaulty(mem)
	store, err := NewStore(Options{FS: disk, Dir: "data"})
	must(t, err)
	t.Cleanup(func() { must(t, store.Close()) })
	return mem, disk, store
}

// wantNewLog checks that a create has left nothing or a sound log. A finished one must be complete.
func wantNewLog(t *testing.T, mem *vfstest.Mem, finished bool) {
	t.Helper()
	store, err := NewStore(Options{FS: mem, Dir: "data", Syncer: vfs.NewInlineSyncer()})
	must(t, err)
	state, remembered := store.Journal().State(testIncarnation)
	if !store.Has(testIncarnation) {
		if remembered || finished {
			t.Fatal("the stream's folder is lost")
		}
		return
	}
	l, found, err := store.Open(testIncarnation, Config{})
	must(t, err)
	must(t, l.Err())
	if len(found.Damage)+len(found.Quarantined) > 0 || found.NonVoting != journal.Voting {
		t.Fatalf("the new log is not sound: %+v", found)
	}
	if finished && (found.ManifestRebuilt || state.Promise != 1) {
		t.Fatalf("the create was not durable: promise %d, %+v", state.Promise, found)
	}
}
