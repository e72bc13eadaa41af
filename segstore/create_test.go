package segstore

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/vfs"
)

// Each delay gives another order of the steps that a create overlaps.
func TestCreate_powerLossAtEveryStep(t *testing.T) {
	for name, delays := range map[string]struct{ manifest, others time.Duration }{
		"MANIFEST first": {0, 5}, "journal first": {50, 5}, "interleaved": {3, 7},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem, disk, store := storeOnFaultyDisk(t)
				const ops = vfs.OpOpen | vfs.OpWrite | vfs.OpSync | vfs.OpSyncDir | vfs.OpRename
				disk.Add(vfs.Rule{Ops: ops, Path: "MANIFEST*", Fault: vfs.Fault{Delay: delays.manifest}})
				disk.Add(vfs.Rule{Ops: ops, Path: "data/streams/*", Fault: vfs.Fault{Delay: delays.manifest}})
				disk.Add(vfs.Rule{Ops: ops, Fault: vfs.Fault{Delay: delays.others}})
				states := make(chan *vfs.Mem, 10_000)
				mem.Observe(func(vfs.Op, string) {
					for _, policy := range crashPolicies {
						vfs.Enumerate(64, func(choose vfs.Choose) { states <- mem.Crash(policy, choose) })
					}
				})
				must(t, store.CreateWithPromise(testName, testIncarnation, 1))
				for len(states) > 0 {
					wantNewLog(t, <-states, false)
				}
				wantNewLog(t, mem.Crash(vfs.Policy{}, vfs.Seeded(1)), true)
			})
		})
	}
}

func TestCreate_failedSync(t *testing.T) {
	for _, file := range []string{"MANIFEST*", "data/streams/*", "streams", "JOURNAL*"} {
		t.Run(file, func(t *testing.T) {
			mem, disk, store := storeOnFaultyDisk(t)
			defer disk.Lift(disk.Add(vfs.Rule{Ops: vfs.OpSync | vfs.OpSyncDir, Path: file, Fault: vfs.Fault{Err: syscall.EIO}}))
			if err := store.Create(testName, testIncarnation); !errors.Is(err, syscall.EIO) {
				t.Fatalf("Create returned %v, want EIO", err)
			}
			for _, policy := range crashPolicies {
				wantNewLog(t, mem.Crash(policy, vfs.Seeded(1)), false)
			}
		})
	}
}

func TestCreate_waitsForTwoSyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, disk, store := storeOnFaultyDisk(t)
		disk.Add(vfs.Rule{Ops: vfs.OpSync | vfs.OpSyncDir, Fault: vfs.Fault{Delay: time.Second}})
		begin := time.Now()
		must(t, store.Create(testName, testIncarnation))
		if took := time.Since(begin); took != 2*time.Second {
			t.Errorf("a create took %s with syncs of 1s, want 2s", took)
		}
	})
}

func storeOnFaultyDisk(t *testing.T) (*vfs.Mem, *vfs.Faulty, *Store) {
	mem := vfs.NewMem()
	disk := vfs.NewFaulty(mem)
	store, err := NewStore(Options{FS: disk, Dir: "data"})
	must(t, err)
	t.Cleanup(func() { must(t, store.Close()) })
	return mem, disk, store
}

// wantNewLog checks that a create has left nothing or a sound log. A finished one must be complete.
func wantNewLog(t *testing.T, mem *vfs.Mem, finished bool) {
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
	if len(found.Damage)+len(found.Quarantined) > 0 || found.Aside != journal.NotAside {
		t.Fatalf("the new log is not sound: %+v", found)
	}
	if finished && (found.ManifestRebuilt || state.Promise != 1) {
		t.Fatalf("the create was not durable: promise %d, %+v", state.Promise, found)
	}
}
