package segstore

import (
	"bytes"
	"context"
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

var secret = []byte("a message that must go")

const secretStream chunk.Incarnation = 9

// writeSecret makes another stream, whose message passes the shared log.
func (f *fixture) writeSecret() {
	f.t.Helper()
	f.must(f.store.Create("secret", secretStream))
	l, _, err := f.store.Open(secretStream, Config{})
	f.must(err)
	entry := chunk.AppendSimple(nil, secret)
	c := NewChunk(len(entry))
	var b chunk.Builder
	b.Reset(c.Head, c.Data)
	b.AppendRun(entry, 1, 1)
	c.Head, c.Data, c.Header = b.Finish(&chunk.Meta{Incarnation: secretStream, LSN: 2, Epoch: 1})
	f.must(errors.Join(l.Append(firstBarrier(secretStream)), l.Append(c), l.syncNow()))
}

// secretIn returns the files that have the secret, now or after a power loss.
func (f *fixture) secretIn() (files []string) {
	for _, disk := range []*vfstest.Mem{f.mem(), afterPowerLoss(f.mem())} {
		disk.Walk(func(name string, content []byte) {
			if bytes.Contains(content, secret) {
				files = append(files, name)
			}
		})
	}
	return files
}

// checkpointing runs checkpoints while do runs.
func (f *fixture) checkpointing(do func()) {
	ctx, stop := context.WithCancel(f.t.Context())
	go f.store.RunCheckpoints(ctx, func(error) {})
	do()
	stop()
	synctest.Wait()
}

func (f *fixture) finishCheckpoints() {
	for more := true; more; {
		var err error
		more, err = f.store.CheckpointStep()
		f.must(err)
	}
}

// No file keeps a byte of a deleted message after ten minutes, or after a stop. That includes the
// waiting records and the quarantine.
func TestErase_leavesNoByte(t *testing.T) {
	// Each place leaves the secret somewhere, and the stream under test with its next offset.
	places := map[string]func(*fixture) chunk.Offset{
		"in the current file": func(f *fixture) chunk.Offset { f.writeSecret(); return 6 },
		"in the older file":   func(f *fixture) chunk.Offset { f.writeSecret(); f.syncEach(25); return 56 },
		"in an emptied file": func(f *fixture) chunk.Offset {
			f.writeSecret()
			f.syncEach(25)
			f.finishCheckpoints()
			return 56
		},
		"from before a power loss": func(f *fixture) chunk.Offset { f.writeSecret(); f.powerOff(); return 6 },
		"beside waiting records": func(f *fixture) chunk.Offset {
			f.writeSecret()
			f.syncEach(2)
			dir := f.streamDir()
			f.losePower()
			moveDurably(f.t.(*testing.T), f.fs, dir, "away")
			f.openSmall(f.fs, vfs.NewInlineSyncer())
			moveDurably(f.t.(*testing.T), f.fs, "away", dir)
			return 10
		},
		"in quarantine": func(f *fixture) chunk.Offset {
			f.writeSecret()
			f.losePower()
			f.flip(firstSharedFile, 20)
			f.powerOff()
			f.must(f.store.quarantine.copy(f.store.Folder("secret", secretStream)+"/00000000000000000001.0.seg", false))
			f.must(f.store.Quarantine(secretStream))
			return 6
		},
	}
	ways := map[string]func(*fixture){
		"by Erase":  func(f *fixture) { f.checkpointing(func() { f.must(f.store.Erase(f.t.Context())) }) },
		"in time":   func(f *fixture) { f.checkpointing(func() { time.Sleep(2 * eraseEvery); f.must(f.store.syncNames()) }) },
		"by a stop": func(f *fixture) { f.must(errors.Join(f.store.syncNames(), f.store.Close())) },
	}
	for place, prepare := range places {
		for way, erase := range ways {
			t.Run(place+" "+way, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := sharedFixture(t)
					f.must(f.store.shared.Release(testIncarnation))
					next := prepare(f)
					f.must(f.store.Remove(secretStream))
					if len(f.secretIn()) == 0 {
						t.Fatal("nothing is left to erase")
					}
					f.must(f.store.PurgeQuarantine(secretStream))
					erase(f)
					if files := f.secretIn(); len(files) > 0 {
						t.Errorf("the message is still in %v", files)
					}
					f.powerOff()
					f.log.SetCommit(f.log.Tail().LSN)
					f.wantAll(0, next)
				})
			})
		}
	}
}

// Chunks are confirmed between all steps of an erasure, and none of them is refused or lost.
func TestErase_atEveryStep(t *testing.T) {
	f := sharedFixture(t)
	f.syncEach(22)
	f.must(f.store.shared.BeginErase())
	for more := true; more; {
		confirmed := f.log.Next()
		walkCrashes(f.mem(), func() {
			var err error
			more, err = f.store.CheckpointStep()
			f.must(err)
		}, func(after *vfstest.Mem) {
			store := storeOn(t, after)
			if l, _, err := store.Open(testIncarnation, Config{}); err != nil || l.Next() != confirmed || store.SharedLogLost() != nil {
				t.Fatalf("confirmed chunks are missing: %v, %v", err, store.SharedLogLost())
			}
		})
		f.syncEach(1)
	}
	if s := f.store.Stats().Shared; s.Refusals > 0 || s.Checkpoints != 2 {
		t.Errorf("want two checkpoints and no refusal: %+v", s)
	}
	f.wantAfterPowerLoss(f.log.Next())
}

func TestErase_reportsNoSuccessBeforeItsSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := sharedFixture(t)
		disk := f.reopenOn(vfs.NewInlineSyncer())
		f.writeSecret()
		f.must(f.store.Remove(secretStream))
		failure := disk.Add(vfstest.Rule{Ops: vfstest.OpTruncate, Path: "WAL.*", Fault: vfstest.Fault{Err: syscall.EIO}})
		f.checkpointing(func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := f.store.Erase(ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("Erase returned %v on a failing disk", err)
			}
			disk.Lift(failure)
			f.must(errors.Join(f.store.Look(false), f.store.syncNames()))
			synctest.Wait()
		})
		if files := f.secretIn(); len(files) > 0 {
			t.Errorf("the message is still in %v", files)
		}
	})
}

func TestErase_letsAnIdleDiskRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := sharedFixture(t)
		f.checkpointing(func() {
			time.Sleep(2 * eraseEvery)
			syncs := countSyncs(f.mem())
			time.Sleep(time.Hour)
			if n := syncs.Load(); n > 0 {
				t.Errorf("%d syncs in an idle hour", n)
			}
		})
	})
}
