package segstore

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

func startOn(disk vfs.FS) (*Store, error) {
	return NewStore(Options{FS: disk, Dir: "data", Syncer: vfs.NewInlineSyncer()})
}

func afterPowerLoss(disk *vfstest.Mem) *vfstest.Mem {
	return disk.Crash(vfstest.Policy{}, vfstest.Seeded(1))
}

// manyToReplay returns a disk on which only the shared log has the first chunks of many streams.
func manyToReplay(t *testing.T) *vfstest.Mem {
	disk := vfstest.NewMem()
	store, err := startOn(disk)
	must(t, err)
	must(t, store.Journal().Raise(journal.Format3))
	for inc := chunk.Incarnation(1); inc <= syncTreeStreamsMin; inc++ {
		must(t, store.CreateWithPromise(fmt.Sprint(inc), inc, 1))
		l, _, err := store.Open(inc, Config{})
		must(t, err)
		must(t, l.Append(firstBarrier(inc)))
		must(t, l.syncNow())
	}
	return afterPowerLoss(disk)
}

func wantManyReplayed(t *testing.T, disk vfs.FS) {
	t.Helper()
	store, err := startOn(disk)
	must(t, err)
	for inc := chunk.Incarnation(1); inc <= syncTreeStreamsMin; inc++ {
		_, found, err := store.Open(inc, Config{})
		if err != nil || found.Tail.LSN != 1 || found.NonVoting != journal.Voting || found.ManifestRebuilt {
			t.Fatalf("stream %s is not whole: %+v, %v", inc, found, err)
		}
	}
}

func TestReplay_syncsManyStreamsTogether(t *testing.T) {
	disk := manyToReplay(t)
	syncs := countSyncs(disk)
	_, err := startOn(disk)
	must(t, err)
	if n := syncs.Load(); n > 20 {
		t.Errorf("the start took %d syncs for %d streams", n, syncTreeStreamsMin)
	}
	wantManyReplayed(t, afterPowerLoss(disk))
}

type withoutSyncTree struct{ vfs.FS }

func (withoutSyncTree) SyncTree(_ string, write func(bool) error) error { return write(false) }

func TestReplay_syncsEachFileOnOtherSystems(t *testing.T) {
	disk := manyToReplay(t)
	_, err := startOn(withoutSyncTree{disk})
	must(t, err)
	wantManyReplayed(t, afterPowerLoss(disk))
}

func TestReplay_failedSyncKeepsTheRecords(t *testing.T) {
	disk := manyToReplay(t)
	failing := vfstest.NewFaulty(disk)
	failing.Add(vfstest.Rule{Ops: vfstest.OpSync, Path: "streams", Fault: vfstest.Fault{Err: syscall.EIO}})
	if _, err := startOn(failing); !errors.Is(err, syscall.EIO) {
		t.Fatalf("the start returned %v, want EIO", err)
	}
	wantManyReplayed(t, afterPowerLoss(disk))
}

func TestReplay_survivesAnotherPowerLoss(t *testing.T) {
	disk, choose := manyToReplay(t), vfstest.Seeded(1)
	anything := vfstest.Policy{Writes: vfstest.KeepAny, Names: vfstest.KeepAny, Tears: vfstest.TearAny, Grown: true}
	var states []*vfstest.Mem
	disk.Observe(func(op vfstest.Op, name string) {
		// The streams are alike, so a sample of their changes is enough.
		if op&vfstest.OpChange != 0 && (!strings.Contains(name, "streams/") || choose(25) == 0) {
			states = append(states, disk.Crash(anything, choose))
		}
	})
	_, err := startOn(disk)
	must(t, err)
	if len(states) < 20 {
		t.Fatalf("only %d states", len(states))
	}
	for i := 0; i < len(states); i += stride() {
		if !testing.Short() && !Sampled(i) {
			continue
		}
		wantManyReplayed(t, states[i])
	}
}
