package segstore

import (
	"errors"
	"path"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/offline"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// otherStream shares the log with the stream that waits.
const otherStream chunk.Incarnation = 7

// lostPower returns a disk on which only the shared log has the stream's last chunks, and the
// barrier of another stream. dir is the stream's folder.
func lostPower(t *testing.T, chunks int) (f *fixture, dir string) {
	f = sharedFixture(t)
	f.reopenOn(vfs.NewInlineSyncer())
	f.must(f.store.Create("other", otherStream))
	other, _, err := f.store.Open(otherStream, Config{})
	f.must(err)
	f.must(errors.Join(other.Append(firstBarrier(otherStream)), other.syncNow()))
	f.syncEach(chunks)
	dir = f.streamDir()
	f.losePower()
	return f, dir
}

func moveDurably(t *testing.T, disk vfs.FS, from, to string) {
	t.Helper()
	must(t, errors.Join(disk.Rename(from, to), disk.SyncDir(path.Dir(to)), disk.SyncDir(path.Dir(from))))
}

// wantWhole checks that both streams open with all their chunks, and that nothing waits any more.
func wantWhole(t *testing.T, store *Store, next chunk.Offset) {
	t.Helper()
	for inc, name := range map[chunk.Incarnation]string{testIncarnation: testName, otherStream: "other"} {
		must(t, store.Find(name, inc))
		l, found, err := store.Open(inc, Config{})
		if err != nil || found.NonVoting != journal.Voting || found.Tail.LSN == 0 || inc == testIncarnation && l.Next() != next {
			t.Fatalf("stream %s is not whole: %+v, %v", name, found, err)
		}
	}
	wantNoRetainedDir(t, store)
}

func wantNoRetainedDir(t *testing.T, store *Store) {
	t.Helper()
	if files, err := store.fs.List("data/journal"); err != nil || len(files) != 3 || len(store.Waiting()) > 0 {
		t.Fatalf("%v wait, and the journal's folder has %v: %v", store.Waiting(), files, err)
	}
}

func TestWaiting_folderThatReturns(t *testing.T) {
	for name, chunks := range map[string]int{"one file": 3, "both files": 30} {
		t.Run(name, func(t *testing.T) {
			f, dir := lostPower(t, chunks)
			moveDurably(t, f.fs, dir, "away")
			for range 2 {
				f.openSmall(f.fs, vfs.NewInlineSyncer())
				f.must(f.store.Find(testName, testIncarnation))
				if _, _, err := f.store.Open(testIncarnation, Config{}); !errors.Is(err, ErrMissing) {
					t.Fatalf("Open returned %v, want ErrMissing", err)
				}
				f.must(f.store.Close())
			}
			moveDurably(t, f.fs, "away", dir)
			if missing, err := offline.Unreplayed(f.fs, f.dir); err != nil || missing[testIncarnation] == 0 {
				t.Errorf("the offline tools see no waiting records: %v", err)
			}
			f.openSmall(f.fs, vfs.NewInlineSyncer())
			wantWhole(t, f.store, chunk.Offset(6+2*chunks))
			f.wantAfterPowerLoss(chunk.Offset(6 + 2*chunks))
		})
	}
}

// Further power losses lose nothing while the shared log's records are retained and written back.
func TestWaiting_atEveryStep(t *testing.T) {
	f, dir := lostPower(t, 3)
	moveDurably(t, f.fs, dir, "away")
	walkCrashes(f.mem(), func() {
		f.openSmall(f.fs, vfs.NewInlineSyncer())
		f.must(f.store.Close())
	}, func(after *vfstest.Mem) {
		store := storeOn(t, after)
		moveDurably(t, after, "away", dir)
		wantWhole(t, store, 12)
	})
	moveDurably(t, f.fs, "away", dir)
	walkCrashes(f.mem(), func() { wantWhole(t, storeOn(t, f.fs), 12) }, func(after *vfstest.Mem) { wantWhole(t, storeOn(t, after), 12) })
}

// A start that fails at any step leaves all records to the next one.
func TestWaiting_everyFault(t *testing.T) {
	f, dir := lostPower(t, 3)
	moveDurably(t, f.fs, dir, "away")
	for after, hits := 0, 1; hits > 0; after++ {
		mem := afterPowerLoss(f.mem())
		disk := vfstest.NewFaulty(mem)
		rule := disk.Add(vfstest.Rule{Ops: vfstest.OpChange, After: after, Fault: vfstest.Fault{Err: syscall.ENOSPC}})
		_, _ = startOn(disk)
		hits = disk.Hits(rule)
		mem = afterPowerLoss(mem)
		store := storeOn(t, mem)
		moveDurably(t, mem, "away", dir)
		wantWhole(t, store, 12)
	}
}

func TestWaiting_fullDisk(t *testing.T) {
	for name, away := range map[string]bool{"the folder stays": false, "the folder is moved": true} {
		t.Run(name, func(t *testing.T) {
			f, dir := lostPower(t, 25)
			if away {
				moveDurably(t, f.fs, dir, "away")
			}
			var used int64
			f.mem().Walk(func(_ string, content []byte) { used += int64(len(content)) })
			f.mem().Limit(used + 300) // the other stream fits, but no copy of the records
			f.openSmall(f.fs, vfs.NewInlineSyncer())
			if away {
				moveDurably(t, f.fs, "away", dir)
			}
			f.must(f.store.Find(testName, testIncarnation))
			if _, _, err := f.store.Open(testIncarnation, Config{}); !vfs.Full(err) {
				t.Fatalf("Open returned %v, want a full disk", err)
			}
			f.mem().Limit(0)
			wantWhole(t, f.store, 56)
		})
	}
}

// The shared log holds all of a new stream, so the stream needs no person.
func TestWaiting_newStreamGetsItsFolder(t *testing.T) {
	for name, harm := range map[string]func(*fixture, *vfstest.Faulty){
		"no space for it": func(_ *fixture, disk *vfstest.Faulty) {
			disk.Add(vfstest.Rule{Ops: vfstest.OpMkdir, Path: "data/streams/*", Times: 1, Fault: vfstest.Fault{Err: syscall.ENOSPC}})
		},
		"its first record is damaged": func(f *fixture, _ *vfstest.Faulty) { f.flip(firstSharedFile, 100) },
	} {
		t.Run(name, func(t *testing.T) {
			f := sharedFixture(t)
			f.losePower()
			disk := vfstest.NewFaulty(f.fs)
			harm(f, disk)
			f.openSmall(disk, vfs.NewInlineSyncer())
			f.losePower()
			f.openSmall(f.fs, vfs.NewInlineSyncer())
			if !f.store.Waits(testIncarnation) {
				t.Fatal("the stream does not wait")
			}
			f.must(f.store.Find(testName, testIncarnation))
			f.openLog()
			f.log.SetCommit(f.log.Tail().LSN)
			f.wantAll(0, 6)
		})
	}
}

// A replica that is filled again has the same names of files, so it must get no old record.
func TestWaiting_recordsGoWithTheReplica(t *testing.T) {
	for name, end := range map[string]func(*Store) error{
		"remove":     func(s *Store) error { return s.Remove(testIncarnation) },
		"quarantine": func(s *Store) error { return s.Quarantine(testIncarnation) },
		"create":     func(s *Store) error { return s.Create(testName, testIncarnation) },
	} {
		t.Run(name, func(t *testing.T) {
			f, dir := lostPower(t, 3)
			moveDurably(t, f.fs, dir, "away")
			f.openSmall(f.fs, vfs.NewInlineSyncer())
			walkCrashes(f.mem(), func() { f.must(end(f.store)) }, func(after *vfstest.Mem) {
				if store := storeOn(t, after); store.Has(testIncarnation) && store.Waits(testIncarnation) {
					t.Fatal("a new folder has old records")
				}
			})
			wantNoRetainedDir(t, storeOn(t, afterPowerLoss(f.mem())))
		})
	}
}

// Chunks that were truncated lie in the older file, and their voids in the newer one.
func TestWaiting_bringsNoTruncatedChunkBack(t *testing.T) {
	for name, laps := range map[string]int{"WAL.0 is older": 0, "WAL.1 is older": 1} {
		t.Run(name, func(t *testing.T) {
			f := sharedFixture(t)
			f.reopenOn(vfs.NewInlineSyncer())
			for range laps {
				f.syncEach(24)
				for more := true; more; {
					more, _ = f.store.CheckpointStep()
				}
			}
			f.syncEach(28)
			_, err := f.log.Truncate(4)
			f.must(err)
			f.syncEach(1) // has the length of a truncated chunk, so that the next truncated one would follow it
			want, size, dir := f.log.Digest(), f.log.progress.summary.Size, f.streamDir()
			f.losePower()
			moveDurably(t, f.fs, dir, "away")
			f.must(storeOn(t, f.fs).Close())
			moveDurably(t, f.fs, "away", dir)
			f.powerOff()
			if f.log.Digest() != want || f.log.progress.summary.Size != size || f.found.TornBytes > 0 {
				t.Errorf("digest %s, want %s: %+v", f.log.Digest(), want, f.found)
			}
		})
	}
}

func TestFind_waitsForACopyInProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, dir := lostPower(t, 3)
		moveDurably(t, f.fs, dir, "away")
		store, err := NewStore(Options{FS: f.fs, Dir: f.dir, Syncer: vfs.NewInlineSyncer(), ReturnAfter: 3 * time.Second})
		f.must(errors.Join(err, f.fs.MkdirAll(dir, 0o700)))
		files, err := f.fs.List("away")
		f.must(err)
		for _, file := range files {
			moveDurably(t, f.fs, path.Join("away", file.Name), path.Join(dir, file.Name))
			if err := store.Find(testName, testIncarnation); !errors.Is(err, ErrReturning) {
				t.Fatalf("Find returned %v, want ErrReturning", err)
			}
			time.Sleep(2 * time.Second)
		}
		time.Sleep(time.Second)
		wantWhole(t, store, 12)
	})
}

// The replica's promises are unknown, although it has no folder to show that it was here.
func TestWaiting_lossSetsItNonVoting(t *testing.T) {
	for name, harm := range map[string]func(*fixture){
		"the journal":            func(f *fixture) { f.must(f.lose("data/journal/JOURNAL")) },
		"its record of creation": func(f *fixture) { f.flip(firstSharedFile, 100) },
	} {
		f := sharedFixture(t)
		f.losePower()
		harm(f)
		disk := vfstest.NewFaulty(f.fs)
		disk.Add(vfstest.Rule{Ops: vfstest.OpMkdir, Path: "data/streams/*", Fault: vfstest.Fault{Err: syscall.ENOSPC}})
		if state, _ := storeOn(t, disk).Journal().State(testIncarnation); state.NonVoting != journal.NonVotingJournalLost {
			t.Errorf("after the loss of %s, the replica is %s", name, state.NonVoting)
		}
	}
}
