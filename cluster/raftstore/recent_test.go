package raftstore

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/internal/scaletest"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// memoryDB is a database whose every write is durable at once, like a transaction.
type memoryDB struct {
	database   // nil; recentLog calls only the methods below
	entries    map[uint64]raft.Log
	generation uint64
	writing    func() // runs before each write
}

func newMemoryDB() *memoryDB { return &memoryDB{entries: map[uint64]raft.Log{}, writing: func() {}} }

func (d *memoryDB) clone() *memoryDB {
	return &memoryDB{entries: maps.Clone(d.entries), generation: d.generation, writing: func() {}}
}

func (d *memoryDB) GetUint64([]byte) (uint64, error) { return d.generation, nil }

func (d *memoryDB) SetUint64(_ []byte, value uint64) error {
	d.writing()
	d.generation = value
	return nil
}

func (d *memoryDB) StoreLogs(entries []*raft.Log) error {
	d.writing()
	for _, e := range entries {
		d.entries[e.Index] = *e
	}
	return nil
}

func (d *memoryDB) DeleteRange(low, high uint64) error {
	d.writing()
	maps.DeleteFunc(d.entries, func(index uint64, _ raft.Log) bool { return index >= low && index <= high })
	return nil
}

func (d *memoryDB) GetLog(index uint64, into *raft.Log) error {
	e, ok := d.entries[index]
	if !ok {
		return raft.ErrLogNotFound
	}
	*into = e
	return nil
}

func (d *memoryDB) indexes() []uint64 {
	if len(d.entries) == 0 {
		return []uint64{0}
	}
	return slices.Collect(maps.Keys(d.entries))
}

func (d *memoryDB) FirstIndex() (uint64, error) { return slices.Min(d.indexes()), nil }
func (d *memoryDB) LastIndex() (uint64, error)  { return slices.Max(d.indexes()), nil }

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func always() bool { return true }

func openAllowed(t *testing.T, disk vfs.FS, db database) *recentLog {
	t.Helper()
	l, err := openRecent(disk, ".", db)
	noError(t, err)
	l.allowed = always
	return l
}

// describe lists the entries of a log.
func describe(t *testing.T, l raft.LogStore) (text string) {
	first, err := l.FirstIndex()
	noError(t, err)
	last, err := l.LastIndex()
	noError(t, err)
	for index := first; index <= last && index > 0; index++ {
		var e raft.Log
		if l.GetLog(index, &e) == nil {
			text += fmt.Sprintf("%d/%d/%d ", e.Index, e.Term, len(e.Data))
		}
	}
	return text
}

func entry(index, term uint64, size int) *raft.Log {
	return &raft.Log{Index: index, Term: term, Data: bytes.Repeat([]byte{1}, size)}
}

// A power loss at any moment leaves the log as it was before the running write, or after it.
func TestRecent_crashes(t *testing.T) {
	policy := vfstest.Policy{Writes: vfstest.KeepAny, Names: vfstest.KeepAny, Tears: vfstest.TearAny, Grown: true}
	seeds := scaletest.Pick[uint64](2, 8)
	if testing.Short() { // the race detector can find nothing on one goroutine
		seeds = 1
	}
	for seed := range seeds {
		random, choose := rand.New(rand.NewPCG(seed, 0)), vfstest.Seeded(seed)
		disk, db, model := vfstest.NewMem(), newMemoryDB(), newMemoryDB()
		l := openAllowed(t, disk, db)
		var before, after string
		var crashedDisk *vfstest.Mem
		var crashedDB *memoryDB
		crash := func() {
			crashedDisk = disk.Crash(policy, choose)
			crashedDB = db.clone()
			if got := describe(t, openAllowed(t, crashedDisk, crashedDB)); got != before && got != after {
				t.Fatalf("seed %d: a crash left\n%s\nwant\n%s\nor\n%s", seed, got, before, after)
			}
		}
		for term := range uint64(50) {
			db.writing = crash
			disk.Observe(func(vfstest.Op, string) { crash() })
			last, _ := model.LastIndex()
			first, _ := model.FirstIndex()
			var write func(raft.LogStore) error
			switch n := random.IntN(20); n {
			case 0: // a new leader replaces entries
				write = func(s raft.LogStore) error { return s.DeleteRange(max(last, 2)-2, last) }
			case 1: // a snapshot replaces entries
				write = func(s raft.LogStore) error { return s.DeleteRange(first, first+2) }
			case 2: // entries follow a snapshot from the leader
				write = func(s raft.LogStore) error { return s.StoreLogs([]*raft.Log{entry(last+5, term, 10)}) }
			case 3:
				write = func(s raft.LogStore) error { return s.StoreLogs([]*raft.Log{entry(last+1, term, recentBytes)}) }
			default:
				list := []*raft.Log{entry(last+1, term, n*n*100), entry(last+2, term, 0)}
				write = func(s raft.LogStore) error { return s.StoreLogs(list) }
			}
			noError(t, write(model))
			after = describe(t, model)
			noError(t, write(l))
			before = after
			crash()
			if got := describe(t, l); got != after {
				t.Fatalf("seed %d: the log holds\n%s\nwant\n%s", seed, got, after)
			}
			if random.IntN(8) == 0 {
				disk = crashedDisk
				db = crashedDB
				l = openAllowed(t, disk, db)
			}
		}
	}
}

func TestRecent_oneSyncForEachWrite(t *testing.T) {
	disk, db, syncs := vfstest.NewMem(), newMemoryDB(), 0
	l := openAllowed(t, disk, db)
	db.writing = func() { syncs += 2 }
	disk.Observe(func(op vfstest.Op, _ string) {
		if op == vfstest.OpSync {
			syncs++
		}
	})
	for index := range uint64(1000) {
		noError(t, l.StoreLog(entry(index+1, 1, 300)))
	}
	if syncs < 1000 || syncs > 1020 {
		t.Errorf("1,000 writes took %d syncs", syncs)
	}
}

// The store does not open if recent.log is missing, truncated, overwritten, flipped, or newer than
// raft.db.
func TestRecent_damage(t *testing.T) {
	edit := func(change func([]byte) []byte) func(*vfstest.Mem, *memoryDB) error {
		return func(disk *vfstest.Mem, _ *memoryDB) error { return disk.Edit(RecentFile, change) }
	}
	for name, c := range map[string]struct {
		harm func(*vfstest.Mem, *memoryDB) error
		// harmlessAfterStop means that a clean stop leaves nothing that this damage could hit.
		harmlessAfterStop bool
	}{
		"missing":        {func(disk *vfstest.Mem, _ *memoryDB) error { return disk.Remove(RecentFile) }, true},
		"truncated":      {edit(func(b []byte) []byte { return b[:4096] }), true},
		"zeros":          {edit(func(b []byte) []byte { return make([]byte, len(b)) }), true},
		"flipped":        {edit(func(b []byte) []byte { b[recordsStart+30] ^= 1; return b }), true},
		"older database": {func(_ *vfstest.Mem, db *memoryDB) error { db.generation = 1; return nil }, false},
	} {
		for _, stopped := range []bool{false, true} {
			disk, db := vfstest.NewMem(), newMemoryDB()
			l := openAllowed(t, disk, db)
			noError(t, errors.Join(l.StoreLog(entry(1, 1, 9)), l.retire(), l.StoreLog(entry(2, 1, 9)), l.StoreLog(entry(3, 1, 9))))
			if stopped {
				noError(t, l.retire())
			}
			noError(t, errors.Join(l.close(), c.harm(disk, db)))
			if stopped && c.harmlessAfterStop {
				noError(t, openAllowed(t, disk, db).StoreLog(entry(4, 1, 9)))
				if got := describe(t, openAllowed(t, disk, db)); got != "1/1/9 2/1/9 3/1/9 4/1/9 " {
					t.Errorf("%s after a stop: the log holds %s", name, got)
				}
			} else if _, err := openRecent(disk, ".", db); !errors.Is(err, errStoreDamaged) {
				t.Errorf("%s, stopped %v: got %v", name, stopped, err)
			}
		}
	}
}

// The kernel shows the bytes of a failed sync to the next process, but never writes them.
func TestRecent_startAfterFailedSync(t *testing.T) {
	disk, db := vfstest.NewMem(), newMemoryDB()
	faulty := vfstest.NewFaulty(disk)
	l := openAllowed(t, faulty, db)
	noError(t, l.StoreLog(entry(1, 1, 9)))
	faulty.Add(vfstest.Rule{Ops: vfstest.OpSync, Times: 1, Fault: vfstest.Fault{Err: errors.ErrUnsupported, Sync: vfstest.BytesLostAtCrash}})
	if l.StoreLog(entry(2, 1, 9)) == nil {
		t.Fatal("the failed sync was not reported")
	}
	seen := describe(t, openAllowed(t, disk, db))
	if got := describe(t, openAllowed(t, disk.Crash(vfstest.Policy{}, vfstest.Seeded(0)), db)); got != seen {
		t.Errorf("a start saw %s, and a crash then left %s", seen, got)
	}
}

func TestRecent_databaseServesWithoutTheFile(t *testing.T) {
	for name, prepare := range map[string]func(*vfstest.Mem, *recentLog){
		"earlier format": func(_ *vfstest.Mem, l *recentLog) { l.allowed = func() bool { return false } },
		"full disk":      func(disk *vfstest.Mem, _ *recentLog) { disk.Limit(1000) },
	} {
		disk, db := vfstest.NewMem(), newMemoryDB()
		l := openAllowed(t, disk, db)
		prepare(disk, l)
		noError(t, l.StoreLog(entry(1, 1, 9)))
		if _, err := disk.Stat(RecentFile); err == nil || len(db.entries) != 1 || db.generation != 0 {
			t.Errorf("%s: file: %v; the database has %d entries and generation %d", name, err, len(db.entries), db.generation)
		}
	}
}

func TestStore_closeLeavesAllInTheDatabase(t *testing.T) {
	dir := t.TempDir()
	s, err := Open(dir, hclog.NewNullLogger(), func(error) {})
	noError(t, err)
	s.AllowRecent(always)
	noError(t, s.Logs.StoreLog(entry(1, 1, 9)))
	if got := describe(t, s.bolt); got != "" {
		t.Errorf("the database holds %s before the stop", got)
	}
	noError(t, s.Close())
	s, err = Open(dir, hclog.NewNullLogger(), func(error) {})
	noError(t, err)
	defer s.Close()
	if got := describe(t, s.bolt); got != "1/1/9 " {
		t.Errorf("the database holds %q after the stop", got)
	}
}

const goldenRecord = "4cc62a37" + "0000000000000003" + "00000200" + "00000063"
const goldenEntries = `[{"Index":7,"Term":2,"Type":0,"Data":"AQ==","Extensions":null,"AppendedAt":"0001-01-01T00:00:00Z"}]`

func TestRecord_golden(t *testing.T) {
	b, err := encodeRecord(3, recordsStart, []*raft.Log{entry(7, 2, 1)})
	noError(t, err)
	if head, body := hex.EncodeToString(b[:recordHead]), bytes.TrimRight(b[recordHead:], "\x00"); head != goldenRecord || string(body) != goldenEntries {
		t.Errorf("got %s %s", head, body)
	}
}

func FuzzDecodeRecords(f *testing.F) {
	record, err := encodeRecord(3, recordsStart, []*raft.Log{entry(7, 2, 1), entry(8, 2, 0)})
	noError(f, err)
	f.Add(record)
	f.Fuzz(func(t *testing.T, records []byte) {
		entries, _, _ := decodeRecords(append(make([]byte, recordsStart), records...), 3)
		for i := range entries {
			if !continues(entries[:i], entries[i].Index) {
				t.Fatalf("entry %d is out of order", entries[i].Index)
			}
		}
	})
}

// wholePages is a disk that reports writes for which the kernel would read an evicted page.
type wholePages struct {
	vfs.FS
	t *testing.T
}

func (d wholePages) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := d.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return wholePagesFile{f, d.t}, nil
}

type wholePagesFile struct {
	vfs.File
	t *testing.T
}

func (f wholePagesFile) WriteVAt(bufs [][]byte, at int64) (int, error) {
	n, err := f.File.WriteVAt(bufs, at)
	if at%vfs.PageBytes != 0 || n%vfs.PageBytes != 0 {
		f.t.Errorf("%d bytes were written at %d", n, at)
	}
	return n, err
}

// That holds for the first record of a generation too, and after a restart.
func TestRecent_writesWholePages(t *testing.T) {
	t.Parallel()
	disk := wholePages{vfstest.NewMem(), t}
	db := newMemoryDB()
	l := openAllowed(t, disk, db)
	for index := range uint64(20) {
		noError(t, l.StoreLog(entry(index+1, 1, recentBytes/10)))
	}
	if got, want := describe(t, openAllowed(t, disk, db)), describe(t, l); got != want || db.generation < 3 {
		t.Errorf("generation %d holds %s, want %s", db.generation, got, want)
	}
}
