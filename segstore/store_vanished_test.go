package segstore

import (
	"errors"
	"maps"
	"path"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

func (f *fixture) mem() *vfstest.Mem { return f.fs.(*vfstest.Mem) }

func (f *fixture) streamDir() string {
	return f.store.streamDir(segfile.DirName(testName, testIncarnation))
}

// below are the files of a directory with their content.
func (f *fixture) below(dir string) map[string]string {
	all := map[string]string{}
	f.mem().Walk(func(name string, content []byte) {
		if strings.HasPrefix(name, dir) {
			all[name] = string(content)
		}
	})
	return all
}

// A file that is gone takes nothing that counts. The next opening knows what it
// held, and says that it is damaged, whether the process lives on or dies.
func TestGone_unsealedFile(t *testing.T) {
	for name, again := range map[string]func(*fixture){
		"next run":   func(f *fixture) { f.openLog() },
		"next start": func(f *fixture) { f.must(f.store.Close()); f.open(); f.openLog() },
		"power loss": (*fixture).powerOff,
	} {
		t.Run(name, func(t *testing.T) {
			f := memFixture(t)
			f.publish(3, 20)
			f.sync()
			durable := f.log.Durable()
			f.must(f.mem().Remove(f.log.segments.active.path()))
			f.must(f.mem().SyncDir(f.streamDir()))
			f.publish(1, 20)
			if err := f.log.syncNow(); !errors.Is(err, ErrGone) || f.log.Durable() != durable {
				t.Fatalf("synced up to %v: %v", f.log.Durable(), err)
			}
			if err := f.log.Append(f.user(1, 20)); !errors.Is(err, ErrGone) {
				t.Errorf("appended: %v", err)
			}
			f.must(f.log.Close())
			again(f)
			if f.found.Mark != durable.LSN || f.found.NonVoting != journal.NonVotingDamaged || !errors.Is(f.log.Err(), ErrDamaged) {
				t.Errorf("found %+v, log: %v", f.found, f.log.Err())
			}
		})
	}
}

// A folder that is gone is missing until it is put back, with all that was in it.
func TestGone_folder(t *testing.T) {
	f := memFixture(t)
	f.publish(3, 20)
	f.sync()
	reports := 0
	f.log.Integrity.OnDamage(func() { reports++ })
	f.must(f.store.Look(false))
	if reports > 0 {
		t.Error("damage is reported for a log whose files are there")
	}
	f.must(f.mem().Rename(f.streamDir(), "away"))
	f.must(f.store.Look(false))
	if err := f.log.Err(); reports != 1 || !errors.Is(err, ErrGone) {
		t.Fatalf("told %d times; log: %v", reports, err)
	}
	f.must(f.log.Close())
	for range 2 {
		if _, _, err := f.store.Open(testIncarnation, f.config); !errors.Is(err, ErrMissing) || f.store.Find(testName, testIncarnation) != nil || f.store.Has(testIncarnation) {
			t.Fatalf("opened: %v", err)
		}
	}
	if state, known := f.store.Journal().State(testIncarnation); !known || state.Mark == 0 {
		t.Errorf("the journal has %+v", state)
	}
	f.must(f.mem().Rename("away", f.streamDir()))
	f.must(f.store.Find(testName, testIncarnation))
	f.openLog()
	f.wantAll(0, 6)
}

// A sealed file that is gone is damaged, and the log goes on.
func TestGone_sealedFile(t *testing.T) {
	f := rolledFixture(t)
	heard := f.heard()
	f.wantAll(0, 22) // opens the files
	f.must(f.mem().Remove(f.log.folder.file(segmentOf(5))))
	f.must(f.store.Look(false))
	f.must(f.store.Look(false))
	if len(*heard) != 1 || f.log.Segments()[1].Damage == nil || f.log.Err() != nil {
		t.Errorf("the node heard %v; log: %v", *heard, f.log.Err())
	}
	f.publish(1, 20)
	f.sync()
}

// What the journal held is written anew, wherever the file went, and whether a
// change or a look misses it.
func TestGone_journal(t *testing.T) {
	for name, remember := range map[string]func(f *fixture){
		"by a look": func(f *fixture) { f.must(f.store.Look(false)) },
		"by a change": func(f *fixture) {
			f.must(f.store.Remember(testIncarnation, func(s *journal.StreamState) { s.Promise++ }))
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := memFixture(t)
			var mended []string
			f.store.mended = func(file string) { mended = append(mended, file) }
			f.must(errors.Join(f.store.journal.Close(), f.store.openJournal(f.store.present(replayResult{}))))
			f.must(f.store.Remember(testIncarnation, func(s *journal.StreamState) { s.Promise = 7 }))
			f.must(f.mem().Rename("data/"+segfile.JournalDir, "away"))
			remember(f)
			want, _ := f.store.Journal().State(testIncarnation)
			if len(mended) != 1 || want.Promise < 7 {
				t.Errorf("mended %v, state %+v", mended, want)
			}
			f.powerOff()
			if got, _ := f.store.Journal().State(testIncarnation); got.Promise != want.Promise || f.store.Journal().Lost() != nil {
				t.Errorf("behind a power loss: %+v, want %+v", got, want)
			}
		})
	}
}

// MANIFEST is written anew by the record that misses it.
func TestGone_manifest(t *testing.T) {
	f := rolledFixture(t)
	f.must(f.mem().Remove(path.Join(f.streamDir(), segfile.ManifestName)))
	f.roll(true)
	f.publish(1, 20)
	f.sync()
	next := f.log.Next()
	f.powerOff()
	if f.found.ManifestRebuilt || len(f.found.Damage) > 0 {
		t.Errorf("found %+v", f.found)
	}
	f.wantAll(0, next)
}

// With another directory in the place of the one that was opened nothing is read or
// written there by its name. With the own one back all is as it was.
func TestGone_dataDirectory(t *testing.T) {
	f := rolledFixture(t)
	next := f.log.Next()
	f.must(f.mem().Rename("data", "away"))
	other := &fixture{t: t, fs: f.fs, dir: "other", epoch: 1, now: testTime, wrote: map[chunk.Offset][]byte{}}
	other.open()
	other.must(other.store.Create(testName, testIncarnation))
	other.openLog()
	other.barrier()
	other.must(other.store.Close())
	f.must(f.mem().Rename("other", "data"))
	before := f.below("data/")
	if len(before) == 0 {
		t.Fatal("no file to be left alone")
	}

	if err := f.store.Look(false); !errors.Is(err, ErrGone) {
		t.Errorf("looked: %v", err)
	}
	f.publish(1, 20)
	if err := f.log.syncNow(); !errors.Is(err, ErrGone) {
		t.Errorf("synced: %v", err)
	}
	for what, err := range map[string]error{
		"create": f.store.Create("/other", 1), "remember": f.store.Remember(2, func(s *journal.StreamState) { s.Promise = 1 }),
		"quarantine": f.store.Quarantine(testIncarnation), "remove": f.store.Remove(testIncarnation),
	} {
		if !errors.Is(err, ErrGone) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if !maps.Equal(before, f.below("data/")) {
		t.Error("files of the other directory were changed")
	}
	_ = f.store.Close()
	f.must(f.mem().Rename("data", "other"))
	f.must(f.mem().Rename("away", "data"))
	f.open()
	f.openLog()
	f.wantAll(0, next+2) // the last ones reached the disk, though nobody was told so
}

// A disk on which no file can be made is found out before a log needs one.
func TestLook_triesToMakeAFile(t *testing.T) {
	faulty := vfstest.NewFaulty(vfstest.NewMem())
	f := newFixture(t, faulty, "data")
	f.must(f.store.Look(true))
	if exists, err := vfs.Exists(f.fs, "data/"+segfile.TrialName); exists || err != nil {
		t.Errorf("the file is left: %v", err)
	}
	rule := faulty.Add(vfstest.Rule{Ops: vfstest.OpCreate, Fault: vfstest.Fault{Err: syscall.EROFS}})
	if err := f.store.Look(true); !errors.Is(err, syscall.EROFS) {
		t.Errorf("looked with suspicion: %v", err)
	}
	looks := 0
	for ; f.store.Look(false) == nil && looks < 2*triedEvery; looks++ {
	}
	if looks >= triedEvery {
		t.Errorf("not found out after %d looks", looks)
	}
	faulty.Lift(rule)
	f.must(f.store.Look(true))
}
