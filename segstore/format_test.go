package segstore

import (
	"encoding/hex"
	"errors"
	"maps"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/tracking"
)

func TestFormat_raiseSurvivesCrashes(t *testing.T) {
	f, intact := closedFixture(t)
	if f.store.Journal().InForce(journal.Format2) {
		t.Error("a new format is in force before the raise")
	}
	seen := map[journal.Format]bool{}
	f.afterEachCrash(func() error { return f.store.Journal().Raise(journal.Newest) }, func(after *fixture) {
		seen[after.store.Journal().Format()] = true
		after.must(after.store.Journal().Raise(journal.Newest))
		intact(after)
	})
	if len(seen) != 2 {
		t.Errorf("the crashes left the formats %v, want the old and the new one", seen)
	}
	f.must(f.store.Journal().Raise(journal.Format1))
	for range 2 { // each start rewrites the journal
		f.powerOff()
		if f.store.Journal().Format() != journal.Newest {
			t.Error("the format has fallen back")
		}
	}
}

// A follower may get a chunk of a new format before its node has raised the directory's.
func TestFormat_aChunkRaisesIt(t *testing.T) {
	OnlyComputes(t)
	f, _ := closedFixture(t)
	f.openLog()
	tail, kept := f.log.Tail(), 0
	f.afterEachCrash(func() error {
		f.append(f.control(chunk.Delta, 0, tracking.AppendTimesStart(nil, 1)))
		return f.log.syncNow()
	}, func(after *fixture) {
		after.openLog()
		if after.log.Tail() != tail {
			kept++
			if !after.store.Journal().InForce(journal.Format10) {
				t.Error("the previous release would open a directory with a chunk that it can't read")
			}
		}
	})
	if kept == 0 {
		t.Error("no crash has kept the chunk")
	}
}

// Whichever step of a raise fails, a promise that is made afterwards must last.
func TestFormat_raiseFails(t *testing.T) {
	for step := 0; ; step++ {
		mem := vfstest.NewMem()
		faulty := vfstest.NewFaulty(mem)
		s, err := NewStore(Options{FS: faulty, Dir: "data"})
		must(t, err)
		rule := faulty.Add(vfstest.Rule{Ops: vfstest.OpChange | vfstest.OpOpen, After: step, Times: 1, Fault: vfstest.Fault{Err: syscall.ENOSPC}})
		failure := s.Journal().Raise(journal.Newest)
		struck := faulty.Hits(rule) > 0
		faulty.Lift(rule)
		if s.Journal().InForce(journal.Newest) != (failure == nil) {
			t.Errorf("step %d: the raise ended with %v, and InForce disagrees", step, failure)
		}
		must(t, awaited(func(done func(error)) { s.Journal().Promise(1, 7, done) }))
		after, err := NewStore(Options{FS: mem.Crash(vfstest.Policy{}, vfstest.Seeded(1)), Dir: "data"})
		must(t, err)
		format := s.Journal().Format() // the old one if the shared log could not be made
		if !s.Journal().InForce(format) || !after.Journal().InForce(format) || after.SharedLogLost() != nil {
			t.Errorf("step %d: the format is on disk, but not in force or incomplete: %v", step, after.SharedLogLost())
		}
		if state, _ := after.Journal().State(1); state.Promise != 7 || after.Journal().Format() != format {
			t.Errorf("step %d (%v): %+v in format %v", step, failure, state, after.Journal().Format())
		}
		must(t, errors.Join(s.Journal().Raise(journal.Newest), s.Close(), after.Close()))
		if !struck {
			return
		}
	}
}

func TestFormat_futureDirectoryStaysUntouched(t *testing.T) {
	f := memFixture(t)
	f.must(f.store.Journal().Raise(journal.Format{Version: journal.Newest.Version + 1, Release: [3]uint8{1, 4, 0}}))
	f.must(f.store.Close())
	f.must(vfs.WriteFileSynced(f.fs, f.dir+"/streams/of-a-later-release", []byte("x"), 0o600))
	files := func() map[string]string {
		all := map[string]string{}
		f.fs.(*vfstest.Mem).Walk(func(name string, content []byte) { all[name] = string(content) })
		return all
	}
	before := files()
	if _, err := NewStore(Options{FS: f.fs, Dir: f.dir}); !errors.Is(err, ErrVersion) || !strings.Contains(err.Error(), "to 1.4.0 or later") {
		t.Errorf("got %v", err)
	}
	if !maps.Equal(before, files()) {
		t.Error("the directory has changed")
	}
}

func TestFormat_firstRecord(t *testing.T) {
	begin := journal.AppendBegin(nil, journal.Format2, 0x1122334455667788)
	page, err := os.ReadFile("FORMAT.md")
	if err != nil || !strings.Contains(strings.ReplaceAll(string(page), " ", ""), hex.EncodeToString(begin)) {
		t.Errorf("FORMAT.md lacks %x (%v)", begin, err)
	}
	for bit := range 8 * len(begin) { // damage must not pass for a newer format
		begin[bit/8] ^= 1 << (bit % 8)
		if _, _, _, err := journal.Decode(begin); !errors.Is(err, journal.ErrDamaged) {
			t.Errorf("bit %d flipped: %v", bit, err)
		}
		begin[bit/8] ^= 1 << (bit % 8)
	}
}
