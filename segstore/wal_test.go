package segstore

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/offline"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/segstore/wal"
)

const firstSharedFile = "data/journal/WAL.0"

// sharedFixture is a new stream with six messages that only the shared log has made durable.
func sharedFixture(t *testing.T) *fixture {
	f := unsyncedFixture(t)
	f.syncEach(3)
	return f
}

// unsyncedFixture is a stream that the shared log has created. Its barrier is not synced.
func unsyncedFixture(t *testing.T) *fixture {
	f := &fixture{t: t, fs: vfstest.NewMem(), dir: "data", epoch: 1, now: testTime, wrote: map[chunk.Offset][]byte{}}
	f.openSmall(f.fs, vfs.NewInlineSyncer())
	f.must(f.store.Journal().Raise(journal.Format3))
	f.must(f.store.Create(testName, testIncarnation))
	f.openLog()
	f.barrier()
	return f
}

// openSmall opens the store with a shared log for about 30 chunks.
func (f *fixture) openSmall(disk vfs.FS, syncer *vfs.Syncer) {
	f.t.Helper()
	var err error
	f.store, err = NewStore(Options{FS: disk, Dir: f.dir, Syncer: syncer, SharedLogBytes: 16 << 10})
	f.must(err)
}

// syncEach appends chunks of two messages, and syncs each.
func (f *fixture) syncEach(chunks int) {
	f.t.Helper()
	for range chunks {
		f.publish(1, 100)
		f.must(f.log.syncNow())
	}
}

// losePower leaves the disk as a power loss does, and opens nothing.
func (f *fixture) losePower() { f.fs = f.mem().Crash(vfstest.Policy{}, vfstest.Seeded(1)) }

// lose durably removes a file.
func (f *fixture) lose(file string) error {
	return errors.Join(f.fs.Remove(file), f.fs.SyncDir(path.Dir(file)))
}

// reopenOn restarts the store on a disk that can fail.
func (f *fixture) reopenOn(syncer *vfs.Syncer) *vfstest.Faulty {
	f.must(f.store.Close())
	disk := vfstest.NewFaulty(f.fs)
	f.openSmall(disk, syncer)
	f.openLog()
	return disk
}

func (f *fixture) wantAfterPowerLoss(next chunk.Offset) {
	f.t.Helper()
	f.powerOff()
	if f.store.SharedLogLost() != nil || f.found.NonVoting != journal.Voting || len(f.found.Damage) > 0 {
		f.t.Fatalf("a power loss is called damage: %v, %+v", f.store.SharedLogLost(), f.found)
	}
	f.log.SetCommit(f.log.Tail().LSN)
	f.wantAll(0, next)
}

func countSyncs(mem *vfstest.Mem) *atomic.Int64 {
	var syncs atomic.Int64
	mem.Observe(func(op vfstest.Op, _ string) {
		if op&(vfstest.OpSync|vfstest.OpSyncDir) != 0 {
			syncs.Add(1)
		}
	})
	return &syncs
}

func firstBarrier(inc chunk.Incarnation) *Chunk {
	c := NewChunk(0)
	c.Head, c.Header = chunk.BuildControl(chunk.Delta, &chunk.Meta{
		Incarnation: inc, Flags: chunk.FlagEpochStart | chunk.FlagSegmentStart | chunk.FlagUnitStart, LSN: 1, Epoch: 1,
	}, c.Head)
	return c
}

func TestSharedLog_oneSyncForAllStreams(t *testing.T) {
	const streams = 200
	mem, syncer := vfstest.NewMem(), vfs.NewInlineSyncer()
	store, err := NewStore(Options{FS: mem, Dir: "data", Syncer: syncer})
	must(t, err)
	must(t, store.Journal().Raise(journal.Format3))
	syncs := countSyncs(mem)
	var logs []*Log
	for inc := chunk.Incarnation(1); inc <= streams; inc++ {
		must(t, store.CreateWithPromise(fmt.Sprint(inc), inc, 1))
		l, _, err := store.Open(inc, Config{})
		must(t, err)
		logs = append(logs, l)
	}
	if n := syncs.Swap(0); n != streams {
		t.Errorf("%d creates took %d syncs, want one each", streams, n)
	}
	syncer.Defer(func(func()) {})
	durable := 0
	for _, l := range logs {
		must(t, l.Append(firstBarrier(l.Incarnation())))
		l.Sync(func(tail chunk.Tail, err error) { must(t, err); durable += int(tail.LSN) })
	}
	if durable > 0 {
		t.Fatalf("%d chunks were durable before a sync", durable)
	}
	syncer.Resume()
	if n := syncs.Load(); n != 1 || durable != streams {
		t.Errorf("%d syncs made %d chunks durable, want 1 and %d", n, durable, streams)
	}
	store, err = NewStore(Options{FS: mem.Crash(vfstest.Policy{}, vfstest.Seeded(1)), Dir: "data"})
	must(t, err)
	for _, was := range logs {
		l, _, err := store.Open(was.Incarnation(), Config{})
		must(t, err)
		if state, _ := store.Journal().State(l.Incarnation()); l.Tail().LSN != 1 || state.Promise != 1 {
			t.Fatalf("after a power loss, stream %s ends at %s and has promised %d", l.Incarnation(), l.Tail(), state.Promise)
		}
	}
	must(t, store.Close())
}

func TestSharedLog_takesNothingBeforeTheRaise(t *testing.T) {
	f := memFixture(t)
	f.syncEach(3)
	if exists, _ := vfs.Exists(f.fs, firstSharedFile); exists || f.store.Stats().Shared.Records > 0 {
		t.Errorf("a directory of format 1 has a shared log: %+v", f.store.Stats().Shared)
	}
}

func TestSharedLog_largeWritesPassIt(t *testing.T) {
	f := sharedFixture(t)
	before := f.store.Stats().Shared.Records
	f.publish(1, wal.DataBytesMax/2)
	f.must(f.log.syncNow())
	if got := f.store.Stats().Shared.Records; got != before {
		t.Errorf("the shared log took %d records of a large write", got-before)
	}
	f.wantAfterPowerLoss(8)
}

func TestSharedLog_isEmptyAfterAStop(t *testing.T) {
	f := sharedFixture(t)
	f.must(f.store.Close())
	f.losePower()
	if missing, err := offline.Unreplayed(f.fs, f.dir); err != nil || len(missing) > 0 {
		t.Fatalf("a stop has left %v in the shared log: %v", missing, err)
	}
	f.must(f.mem().Edit(firstSharedFile, func(b []byte) []byte { return b[:16] }))
	f.wantAfterPowerLoss(6)
}

func TestSharedLog_offlineToolsSeeWhatAStartRestores(t *testing.T) {
	f := sharedFixture(t)
	if missing, err := offline.Unreplayed(f.fs, f.dir); err != nil || len(missing) > 0 {
		t.Fatalf("the files of a killed node lack %v: %v", missing, err)
	}
	f.losePower()
	missing, err := offline.Unreplayed(f.fs, f.dir)
	if want := f.log.progress.summary.Size; err != nil || len(missing) != 1 || missing[testIncarnation] != want {
		t.Fatalf("after a power loss the files lack %v, want %d bytes: %v", missing, want, err)
	}
}

func TestSharedLog_fullLogFallsBack(t *testing.T) {
	f := sharedFixture(t)
	f.syncEach(60)
	if s := f.store.Stats().Shared; s.Refusals == 0 || s.Bytes > 17<<10 {
		t.Fatalf("without a checkpoint the log must fill up and refuse: %+v", s)
	}
	f.wantAfterPowerLoss(126)
}

func TestSharedLog_checkpointsKeepFreeSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := sharedFixture(t)
		f.reopenOn(nil)
		ctx, stop := context.WithCancel(t.Context())
		go f.store.RunCheckpoints(ctx, func(err error) { t.Error(err) })
		for range 200 {
			f.syncEach(1)
			time.Sleep(checkpointPause)
		}
		stop()
		time.Sleep(time.Second)
		if s := f.store.Stats().Shared; s.Refusals > 0 || s.Checkpoints < 8 || s.Records != 200 {
			t.Errorf("want 200 records, at least 8 checkpoints and no refusal: %+v", s)
		}
		f.wantAfterPowerLoss(406)
	})
}

// A failed write-back may drop a chunk that is in no record yet. A later sync must not cover it.
func TestSharedLog_failedCheckpointStopsTheLog(t *testing.T) {
	f := sharedFixture(t)
	disk := f.reopenOn(vfs.NewInlineSyncer())
	f.syncEach(25)
	f.publish(1, 100)
	disk.Add(vfstest.Rule{Ops: vfstest.OpSync, Path: "*.seg", Times: 1, Fault: vfstest.Fault{Err: syscall.EIO, Sync: vfstest.BytesDropped}})
	var err error
	for more := true; more; {
		more, err = f.store.CheckpointStep()
	}
	if synced := f.log.syncNow(); !errors.Is(err, syscall.EIO) || !errors.Is(synced, ErrPoisoned) {
		t.Fatalf("the checkpoint ends with %v, and the next sync with %v", err, synced)
	}
	f.must(f.log.Close())
	f.openLog()
	f.uncached()
	f.wantAll(0, 56)
}

// The kernel takes pages for clean after a failed sync, so the next sync proves nothing by itself.
func TestSharedLog_failedCheckpointWritesAgain(t *testing.T) {
	for _, fate := range []vfstest.SyncFailure{vfstest.BytesLostAtCrash, vfstest.BytesDropped} {
		synctest.Test(t, func(t *testing.T) {
			f := sharedFixture(t)
			disk := f.reopenOn(nil)
			disk.Add(vfstest.Rule{Ops: vfstest.OpSync, Path: "*.seg", Times: 2, Fault: vfstest.Fault{Err: syscall.EIO, Sync: fate}})
			f.syncEach(25)
			ctx, stop := context.WithCancel(t.Context())
			var failures atomic.Int64
			go f.store.RunCheckpoints(ctx, func(error) { failures.Add(1) })
			for range 3 {
				time.Sleep(time.Second)
				f.must(f.store.Look(false))
			}
			time.Sleep(time.Second)
			stop()
			if s := f.store.Stats().Shared; s.Checkpoints != 1 || failures.Load() != 1 {
				t.Errorf("want one report and then one checkpoint: %d reports, %+v", failures.Load(), s)
			}
			f.wantAfterPowerLoss(56)
		})
	}
}

// A busy stream is written back before any file of the log is full.
func TestSharedLog_failedEarlyWriteBackLosesNothing(t *testing.T) {
	for name, rule := range map[string]vfstest.Rule{
		"torn write":    {Ops: vfstest.OpWrite, Fault: vfstest.Fault{Short: 700}},
		"bytes lost":    {Ops: vfstest.OpSync, Fault: vfstest.Fault{Sync: vfstest.BytesLostAtCrash}},
		"bytes dropped": {Ops: vfstest.OpSync, Fault: vfstest.Fault{Sync: vfstest.BytesDropped}},
	} {
		for _, emptiesLog := range []bool{false, true} {
			t.Run(fmt.Sprint(name, emptiesLog), func(t *testing.T) {
				f := sharedFixture(t)
				disk := f.reopenOn(vfs.NewInlineSyncer())
				f.syncEach(8)
				rule.Path = "*.seg"
				rule.Times = 1
				rule.Err = syscall.EIO
				disk.Add(rule)
				if _, err := f.store.CheckpointStep(); !errors.Is(err, syscall.EIO) {
					t.Fatalf("the step ends with %v", err)
				}
				f.must(f.store.shared.BeginErase())
				for more := emptiesLog; more; {
					var err error
					more, err = f.store.CheckpointStep()
					f.must(err)
				}
				if held := f.store.Stats().Shared.Bytes; emptiesLog != (held == 0) {
					t.Fatalf("the log holds %d bytes", held)
				}
				f.wantAfterPowerLoss(22)
			})
		}
	}
}

func TestSharedLog_reportsFailingWriteBacksOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := sharedFixture(t)
		disk := f.reopenOn(nil)
		var reports atomic.Int64
		go f.store.RunCheckpoints(t.Context(), func(error) { reports.Add(1) })
		f.syncEach(1)
		for _, err := range []error{syscall.EACCES, nil, syscall.EACCES} {
			rule := disk.Add(vfstest.Rule{Ops: vfstest.OpOpen, Path: "*.seg", Times: 1, Fault: vfstest.Fault{Err: err}})
			for i := 0; i < 10 && disk.Hits(rule) == 0; i++ {
				f.syncEach(1)
				time.Sleep(time.Second)
			}
		}
		if n := reports.Load(); n != 1 {
			t.Errorf("%d reports", n)
		}
	})
}

func TestSharedLog_streamsGoOnWhenItFails(t *testing.T) {
	for name, harm := range map[string]func(f *fixture, disk *vfstest.Faulty){
		"failed sync": func(_ *fixture, disk *vfstest.Faulty) {
			disk.Add(vfstest.Rule{Ops: vfstest.OpSync, Path: "WAL.*", Times: 1, Fault: vfstest.Fault{Err: syscall.EIO, Sync: vfstest.BytesLostAtCrash}})
		},
		"removed file":   func(f *fixture, _ *vfstest.Faulty) { f.must(f.fs.Remove(firstSharedFile)) },
		"removed folder": func(f *fixture, _ *vfstest.Faulty) { f.must(vfs.RemoveAll(f.fs, "data/journal")) },
	} {
		t.Run(name, func(t *testing.T) {
			f := sharedFixture(t)
			disk := f.reopenOn(vfs.NewInlineSyncer())
			f.syncEach(2)
			harm(f, disk)
			f.syncEach(2)
			f.must(f.store.Look(false))
			_, err := f.store.CheckpointStep()
			f.must(err)
			before := f.store.Stats().Shared.Records
			f.syncEach(2)
			if got := f.store.Stats().Shared.Records - before; got != 2 {
				t.Errorf("the log took %d of 2 records after its restart", got)
			}
			f.wantAfterPowerLoss(18)
		})
	}
}

func TestSharedLog_rotWhileRunningIsNotWrittenBack(t *testing.T) {
	f := sharedFixture(t)
	f.flip(firstSharedFile, 600)
	f.must(f.store.shared.Release(testIncarnation))
	f.must(f.store.Close())
	f.wantAfterPowerLoss(6)
}

func TestSharedLog_lossSetsAllReplicasNonVoting(t *testing.T) {
	flip := func(at int) func(*fixture) error {
		return func(f *fixture) error { f.flip(firstSharedFile, at); return nil }
	}
	for name, c := range map[string]struct {
		harm        func(*fixture) error
		want        error
		quarantined int
	}{
		"missing file":   {func(f *fixture) error { return f.lose(firstSharedFile) }, wal.ErrMissing, 0},
		"damaged head":   {flip(5), wal.ErrDamaged, 2},
		"damaged record": {flip(100), wal.ErrDamaged, 2},
	} {
		t.Run(name, func(t *testing.T) {
			f := sharedFixture(t)
			f.reopenOn(vfs.NewInlineSyncer())
			f.syncEach(3)
			f.losePower()
			f.must(c.harm(f))
			walkCrashes(f.mem(), func() { f.openSmall(f.fs, vfs.NewInlineSyncer()) }, func(after *vfstest.Mem) {
				if state, _ := storeOn(t, after).Journal().State(testIncarnation); state.NonVoting == journal.Voting {
					t.Fatal("a second power loss has made the replica count again")
				}
			})
			if err := f.store.SharedLogLost(); !errors.Is(err, c.want) || len(f.quarantined()) != c.quarantined {
				t.Errorf("got %v and %v in quarantine, want %v and %d files", err, f.quarantined(), c.want, c.quarantined)
			}
		})
	}
}

// truncateAndGrow truncates chunks that the shared log holds, and writes over their place with a chunk
// that passes that log. It returns where the truncation's first void record lies.
func (f *fixture) truncateAndGrow() (voidAt int) {
	f.t.Helper()
	voidAt = int(f.store.Stats().Shared.Bytes) + 50
	_, err := f.log.Truncate(4)
	f.must(err)
	f.elect()
	f.publish(1, wal.DataBytesMax)
	f.must(f.log.syncNow())
	return voidAt
}

func (f *fixture) flip(file string, at ...int) {
	f.t.Helper()
	f.must(f.mem().Edit(file, func(b []byte) []byte {
		for _, i := range at {
			b[i] ^= 1
		}
		return b
	}))
}

// Damage may hide the records that cancel the chunks which a truncation has removed.
func TestSharedLog_damageBringsNoTruncatedChunkBack(t *testing.T) {
	const voidLength = 65
	for name, c := range map[string]struct {
		flipped []int
		goesOn  bool
	}{
		"both voids":     {[]int{0, voidLength}, true},
		"the last batch": {nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			f := sharedFixture(t)
			f.reopenOn(vfs.NewInlineSyncer())
			f.syncEach(2)
			voidAt := f.truncateAndGrow()
			if c.goesOn {
				f.syncEach(1)
			}
			want, last := f.log.Digest(), int(f.store.Stats().Shared.Bytes)
			f.losePower()
			for _, at := range c.flipped {
				f.flip(firstSharedFile, voidAt+at)
			}
			if !c.goesOn {
				f.flip(firstSharedFile, last)
			}
			f.powerOff()
			if lost := f.store.SharedLogLost(); (lost != nil) != c.goesOn || f.log.Err() != nil || f.log.Digest() != want {
				t.Errorf("lost %v, log %v, digest %s, want %s", lost, f.log.Err(), f.log.Digest(), want)
			}
		})
	}
}

// The missing file held the void records. So the other one must not pass for a whole log.
func TestSharedLog_secondCrashKeepsTheDoubt(t *testing.T) {
	f := sharedFixture(t)
	f.reopenOn(vfs.NewInlineSyncer())
	f.syncEach(28)
	f.truncateAndGrow()
	want := f.log.Digest()
	f.losePower()
	f.must(f.lose("data/journal/WAL.1"))
	walkCrashes(f.mem(), func() { f.openSmall(f.fs, vfs.NewInlineSyncer()) }, func(after *vfstest.Mem) {
		l, _, err := storeOn(t, after).Open(testIncarnation, Config{})
		if err != nil || l.Digest() != want {
			t.Fatalf("truncated chunks have overwritten newer ones: %v", err)
		}
	})
}

// The shared log gives up the records of a folder that is away.
func TestSharedLog_folderThatComesBackIsSynced(t *testing.T) {
	f := sharedFixture(t)
	f.reopenOn(vfs.NewInlineSyncer())
	f.syncEach(2)
	dir := f.streamDir()
	f.must(f.log.Close())
	f.must(f.fs.Rename(dir, "data/away"))
	if _, _, err := f.store.Open(testIncarnation, Config{}); !errors.Is(err, ErrMissing) {
		t.Fatalf("Open returned %v, want ErrMissing", err)
	}
	f.must(f.store.shared.Release(testIncarnation))
	f.must(f.fs.Rename("data/away", dir))
	f.must(f.store.Find(testName, testIncarnation))
	f.openLog()
	f.wantAfterPowerLoss(10)
}

func TestSharedLog_failedSyncOfNamesStopsTheLog(t *testing.T) {
	f := sharedFixture(t)
	disk := f.reopenOn(vfs.NewInlineSyncer())
	f.must(f.store.Create("/other", 7))
	l, _, err := f.store.Open(7, Config{})
	f.must(err)
	disk.Add(vfstest.Rule{Ops: vfstest.OpSyncDir, Times: 1, Fault: vfstest.Fault{Err: syscall.EIO}})
	if err := f.store.shared.Release(7); !errors.Is(err, syscall.EIO) || !errors.Is(l.Err(), ErrPoisoned) {
		t.Errorf("the write-back ends with %v, and the log has %v", err, l.Err())
	}
}

// `status` must be able to say that the disk has stalled.
func TestSharedLog_statsDoNotWaitForTheDisk(t *testing.T) {
	f := sharedFixture(t)
	f.must(f.store.Close())
	f.must(f.mem().Edit(firstSharedFile, func(b []byte) []byte { return b[:16] }))
	f.openSmall(f.fs, vfs.NewInlineSyncer())
	f.openLog()
	writes := 0
	f.mem().Observe(func(op vfstest.Op, name string) {
		if op == vfstest.OpWrite && name == firstSharedFile {
			f.store.shared.Stats() // never returns if the writer holds its lock
			writes++
		}
	})
	f.syncEach(1)
	if writes < 2 {
		t.Errorf("%d writes, want one that grows the file and one batch", writes)
	}
}

func TestSharedLog_isReplayedWithoutTheJournal(t *testing.T) {
	f := sharedFixture(t)
	f.losePower()
	f.must(f.lose("data/journal/JOURNAL"))
	f.powerOff()
	if f.log.Next() != 6 || f.found.NonVoting != journal.NonVotingJournalLost {
		t.Errorf("the log ends at offset %d and is %s, want 6 and non-voting", f.log.Next(), f.found.NonVoting)
	}
}

func TestSharedLog_revealsAFileThatWasLostWithThePower(t *testing.T) {
	f := sharedFixture(t)
	f.reopenOn(vfs.NewInlineSyncer())
	f.roll(true)
	f.syncEach(1)
	f.losePower()
	f.must(f.lose(f.log.segments.active.path()))
	f.powerOff()
	if f.found.NonVoting != journal.NonVotingDamaged {
		t.Errorf("a lost segment went unnoticed: %+v", f.found)
	}
}

// walkCrashes checks many states that a power loss during change can leave.
func walkCrashes(mem *vfstest.Mem, change func(), check func(*vfstest.Mem)) {
	for _, state := range crashesDuring(mem, change, 8, crashPolicies...) {
		check(state)
	}
}

func storeOn(t *testing.T, disk vfs.FS) *Store {
	t.Helper()
	store, err := NewStore(Options{FS: disk, Dir: "data", Syncer: vfs.NewInlineSyncer()})
	must(t, err)
	return store
}

func TestSharedLog_createAtEveryStep(t *testing.T) {
	f := &fixture{t: t, fs: vfstest.NewMem(), dir: "data"}
	f.openSmall(f.fs, vfs.NewInlineSyncer())
	f.must(f.store.Journal().Raise(journal.Format3))
	walkCrashes(f.mem(), func() {
		f.must(f.store.CreateWithPromise(testName, testIncarnation, 1))
		f.must(f.store.Look(false)) // the journal may reach the disk before the folder
	}, func(after *vfstest.Mem) { wantNewLog(t, after, false) })
	wantNewLog(t, f.mem().Crash(vfstest.Policy{}, vfstest.Seeded(1)), true)
}

// A folder that goes or moves is whole or gone after a crash, and never comes back in part.
func TestSharedLog_foldersThatGo(t *testing.T) {
	for name, change := range map[string]func(*Store) error{
		"remove":     func(s *Store) error { return s.Remove(testIncarnation) },
		"discard":    func(s *Store) error { return s.Discard(testIncarnation) },
		"quarantine": func(s *Store) error { return s.Quarantine(testIncarnation) },
		"rename":     func(s *Store) error { return s.Rename("/other", testIncarnation) },
	} {
		t.Run(name, func(t *testing.T) {
			f := sharedFixture(t)
			walkCrashes(f.mem(), func() { f.must(change(f.store)) }, func(disk *vfstest.Mem) {
				after := storeOn(t, disk)
				if !after.Has(testIncarnation) && name != "rename" {
					return
				}
				l, found, err := after.Open(testIncarnation, Config{})
				if err != nil || l.Next() != 6 || len(found.Damage) > 0 {
					t.Fatalf("the folder is there in part: %v, %+v", err, found)
				}
			})
			f.losePower()
			f.openSmall(f.fs, vfs.NewInlineSyncer())
			if has := f.store.Has(testIncarnation); has != (name == "rename") || f.store.Misnamed("/other", testIncarnation) {
				t.Errorf("the change was not durable: %v", f.store.List())
			}
		})
	}
}

// A replica that comes back to a node has the same incarnation, and the same names of files.
func TestSharedLog_newFolderGetsNoOldRecords(t *testing.T) {
	for name, lose := range map[string]func(*fixture){
		"removed": func(f *fixture) { f.must(f.store.Remove(testIncarnation)) },
		"vanished": func(f *fixture) {
			f.must(vfs.RemoveAll(f.fs, f.streamDir()))
			f.log.shut()
			if _, _, err := f.store.Open(testIncarnation, Config{}); !errors.Is(err, ErrMissing) {
				f.t.Fatalf("Open returned %v, want ErrMissing", err)
			}
			f.must(f.store.Remember(testIncarnation, func(kept *journal.StreamState) { *kept = journal.StreamState{} }))
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := sharedFixture(t)
			lose(f)
			f.must(f.store.Create(testName, testIncarnation))
			f.wantAfterPowerLoss(0)
		})
	}
}

func TestSharedLog_removalWorksOnAFullDisk(t *testing.T) {
	f := sharedFixture(t)
	disk := f.reopenOn(vfs.NewInlineSyncer())
	f.syncEach(2)
	disk.Add(vfstest.Rule{Ops: vfstest.OpWrite, Path: "*.seg", Fault: vfstest.Fault{Err: syscall.ENOSPC}})
	disk.Add(vfstest.Rule{Ops: vfstest.OpWrite, Path: "WAL.*", Times: 1, Fault: vfstest.Fault{Err: syscall.ENOSPC}})
	f.must(f.store.Remove(testIncarnation))
	if _, err := f.fs.Stat(f.streamDir()); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the folder is still there: %v", err)
	}
}

// A new stream leaves the shared log when its MANIFEST changes. A record may be on its way then.
func TestSharedLog_releaseWaitsForARecordOnItsWay(t *testing.T) {
	f := unsyncedFixture(t)
	f.publish(4, 100)
	f.store.syncer.Hold()
	f.log.Sync(func(_ chunk.Tail, err error) { f.must(err) })
	f.must(f.log.Skip(CompactedRange{Last: 9, Lines: []manifest.EpochLine{{Epoch: 2, LSN: 7, Offset: 8}}}))
	f.store.syncer.Resume()
	if f.log.Durable().LSN != 5 {
		t.Fatalf("durable up to %s, want chunk 5", f.log.Durable())
	}
	f.wantAfterPowerLoss(8)
}

func TestSharedLog_failedCreateStaysAway(t *testing.T) {
	f := sharedFixture(t)
	disk := f.reopenOn(vfs.NewInlineSyncer())
	disk.Add(vfstest.Rule{Ops: vfstest.OpWrite, Path: "MANIFEST", Times: 1, Fault: vfstest.Fault{Err: syscall.ENOSPC}})
	if err := f.store.Create("/other", 7); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("Create returned %v, want ENOSPC", err)
	}
	f.powerOff()
	if f.store.Has(7) {
		t.Error("the start has made the stream that was refused")
	}
}
