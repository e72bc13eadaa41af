package replication

import (
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

func TestCreate_syncCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfstest.NewFaulty(vfstest.NewMem())
		f := newFixture(t, disk, "/data")
		f.must(f.node.Remove(f.context(), streamUnderTest))
		wantSyncs := func(name string, want int, step func()) {
			syncs := disk.Add(vfstest.Rule{Ops: vfstest.OpSync | vfstest.OpSyncDir})
			defer disk.Lift(syncs)
			step()
			synctest.Wait()
			if got := disk.Hits(syncs); got != want {
				t.Errorf("%s: %d syncs, want %d", name, got, want)
			}
		}
		wantSyncs("MANIFEST, its name, the folder's name and the journal", 4, func() {
			var err error
			f.replica, err = f.node.Open(f.stream, true)
			f.must(err)
		})
		wantSyncs("the first fence", 0, func() { f.fence(1) })
		wantSyncs("the segment's name, the barrier and the durable mark", 3, func() { f.lead(1) })
		wantSyncs("the second fence", 1, func() { f.fence(2) })
	})
}

// The first fence syncs nothing, so its promise must be durable once the replica runs (A2).
func TestCreate_firstPromiseIsDurable(t *testing.T) {
	for name, failFirst := range map[string]bool{"healthy disk": false, "after a failed sync": true} {
		t.Run(name, func(t *testing.T) {
			mem := vfstest.NewMem()
			disk := vfstest.NewFaulty(mem)
			f := newFixture(t, disk, "/data")
			f.must(f.node.Remove(f.context(), streamUnderTest))
			if failFirst {
				failure := disk.Add(vfstest.Rule{
					Ops: vfstest.OpSync, Path: "JOURNAL*",
					Fault: vfstest.Fault{Err: syscall.EIO, Sync: vfstest.BytesLostAtCrash},
				})
				if _, err := f.node.Open(f.stream, true); err == nil {
					t.Fatal("the replica runs although the journal's sync failed")
				}
				disk.Lift(failure)
			}
			f.must(f.store.Find(f.stream.Name, streamUnderTest))
			_, err := f.node.Open(f.stream, !f.store.Has(streamUnderTest))
			f.must(err)
			f.fence(1)

			after := f.on(mem.Crash(vfstest.Policy{Writes: vfstest.KeepNone, Names: vfstest.KeepNone}, vfstest.Seeded(1)))
			if got := after.replica.ElectionState().Promise; got != 1 {
				t.Errorf("the promise after a power loss is %d, want 1", got)
			}
		})
	}
}
