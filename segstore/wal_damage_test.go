package segstore

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// ext4 may keep a file's length through a power loss, and fill the file with zeros.
func TestSharedLog_recordsBeforeDamageFillZeros(t *testing.T) {
	for name, kept := range map[string]int{"all zeros": 0, "a torn chunk": 150} {
		t.Run(name, func(t *testing.T) {
			f := sharedFixture(t)
			f.reopenOn(vfs.NewInlineSyncer())
			segment, synced := f.log.segments.active.path(), int(f.log.progress.summary.Size)
			f.syncEach(3)
			written, err := vfs.ReadFile(f.fs, segment)
			f.must(err)
			hit := int(f.store.Stats().Shared.Bytes) + 50
			f.must(f.store.Create("/other", 7))
			f.must(f.store.Create("/third", 8))
			f.losePower()
			clear(written[synced+kept:])
			f.must(f.mem().Edit(segment, func([]byte) []byte { return written }))
			f.flip(firstSharedFile, hit)
			f.powerOff()
			if f.store.SharedLogLost() == nil || f.found.NonVoting != journal.NonVotingJournalLost {
				t.Errorf("lost %v, and the replica is %s", f.store.SharedLogLost(), f.found.NonVoting)
			}
			f.log.SetCommit(f.log.Tail().LSN)
			f.wantAll(0, 12)
		})
	}
}

// One batch may hold the newest chunks of all streams.
func TestSharedLog_wrongBitCostsOneRecord(t *testing.T) {
	const streams = 40
	mem, syncer := vfstest.NewMem(), vfs.NewInlineSyncer()
	store, err := NewStore(Options{FS: mem, Dir: "data", Syncer: syncer})
	must(t, err)
	must(t, store.Journal().Raise(journal.Format3))
	var logs []*Log
	for inc := chunk.Incarnation(1); inc <= streams; inc++ {
		must(t, store.Create(fmt.Sprint(inc), inc))
		l, _, err := store.Open(inc, Config{})
		must(t, err)
		logs = append(logs, l)
	}
	syncer.Defer(func(func()) {})
	for _, l := range logs {
		must(t, l.Append(firstBarrier(l.Incarnation())))
		l.Sync(func(_ chunk.Tail, err error) { must(t, err) })
	}
	syncer.Resume()
	must(t, store.Create("last", streams+1))
	disk := afterPowerLoss(mem)
	must(t, disk.Edit(firstSharedFile, func(b []byte) []byte {
		b[bytes.Index(b, firstBarrier(20).Head)] ^= 1
		return b
	}))
	store = storeOn(t, disk)
	for _, was := range logs {
		_, found, err := store.Open(was.Incarnation(), Config{})
		if hit := was.Incarnation() == 20; err != nil || (found.Tail.LSN == 0) != hit {
			t.Errorf("stream %s ends at %s: %v", was.Incarnation(), found.Tail, err)
		}
	}
}

// After the truncation the segment is shorter, and has a footer where the cancelled records lie.
func TestSharedLog_damageSparesASealedSegment(t *testing.T) {
	const voidLength = 65
	f := sharedFixture(t)
	f.reopenOn(vfs.NewInlineSyncer())
	f.syncEach(8)
	voidAt := int(f.store.Stats().Shared.Bytes) + 50
	_, err := f.log.Truncate(4)
	f.must(err)
	f.elect()
	f.roll(true)
	f.syncEach(1)
	want := f.log.Digest()
	f.losePower()
	f.flip(firstSharedFile, voidAt, voidAt+voidLength)
	f.powerOff()
	if f.store.SharedLogLost() == nil || len(f.found.Damage) > 0 || f.log.Digest() != want {
		t.Errorf("lost %v, damage %v, digest %s, want %s", f.store.SharedLogLost(), f.found.Damage, f.log.Digest(), want)
	}
}

func TestSharedLog_lossMakesAnAbsentFolderNonVoting(t *testing.T) {
	f := sharedFixture(t)
	dir := f.streamDir()
	f.must(f.store.Close())
	f.must(f.fs.Rename(dir, "away"))
	f.must(f.lose(firstSharedFile))
	if state, _ := storeOn(t, f.fs).Journal().State(testIncarnation); state.NonVoting != journal.NonVotingJournalLost {
		t.Errorf("the replica is %s", state.NonVoting)
	}
}
