package cleaning

import (
	"bytes"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/tables"
	"github.com/millrace/millrace/internal/packed"
	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/plan"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/tracking"
	"github.com/millrace/millrace/wire/amqp091"
	"github.com/millrace/millrace/wire/convert"
)

const incarnation chunk.Incarnation = 0x0123456789abcdef

const tombstoneMillis = 1_000_000

// rig is a log in memory, with a writer that plays its leader.
type rig struct {
	t          testing.TB
	disk       *vfstest.Mem
	config     segstore.Config
	tableBytes int64
	store      *segstore.Store
	log        *segstore.Log
	// cleaner and compactor take small steps, so that a test can do other things in between.
	cleaner, compactor *segstore.Compactor
	lowDisk            bool

	now     chunk.Timestamp
	version uint64
	written tables.Written
}

func newRig(t testing.TB) *rig {
	r := &rig{t: t, disk: vfstest.NewMem(), now: 1_700_000_000_000}
	r.config.Cleaning = plan.CleanerConfig{On: true, UnitMillis: 1000, LagMaxMillis: math.MaxInt64, TombstoneMillis: tombstoneMillis}
	r.openStore()
	r.must(r.store.Journal().Raise(journal.Format9))
	r.must(r.store.Create("/table", incarnation))
	r.openLog()
	r.control(chunk.Delta, chunk.FlagEpochStart|chunk.FlagSegmentStart|chunk.FlagUnitStart, tracking.EncodeBarrier(nil, nil))
	return r
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) openStore() {
	var err error
	r.store, err = segstore.NewStore(segstore.Options{FS: r.disk, Dir: "data", Syncer: vfs.NewInlineSyncer(), SharedLogBytes: 1 << 20})
	r.must(err)
	r.cleaner = r.store.NewCleaner(segstore.CompactorOptions{BytesPerSecond: 10_000}, r.tableBytes)
	r.compactor = r.store.NewCompactor(segstore.CompactorOptions{BytesPerSecond: 10_000})
}

func (r *rig) openLog() {
	r.t.Helper()
	log, found, err := r.store.Open(incarnation, r.config)
	r.must(err)
	if len(found.Damage) > 0 || len(found.Quarantined) > 0 {
		r.t.Fatalf("recovery has found %+v", found)
	}
	r.log = log
	log.SetCommit(log.Tail().LSN)
}

// on returns a rig for what a power loss has left.
func (r *rig) on(disk *vfstest.Mem) *rig {
	r.t.Helper()
	after := *r
	after.disk = disk
	after.openStore()
	after.openLog()
	return &after
}

func (r *rig) configure(change func(*plan.CleanerConfig)) {
	change(&r.config.Cleaning)
	r.log.Configure(r.config)
}

func (r *rig) meta(flags chunk.Flags, trailer []byte) *chunk.Meta {
	return &chunk.Meta{
		Incarnation: incarnation, Flags: flags, LSN: r.log.Tail().LSN + 1, SyncedLSN: r.log.Durable().LSN,
		DigestBefore: r.log.Digest(), Timestamp: r.now, Epoch: 1, BaseOffset: r.log.Next(), Trailer: trailer,
	}
}

// commit appends a chunk, and makes it durable and committed.
func (r *rig) commit(c *segstore.Chunk) {
	r.t.Helper()
	r.must(r.log.Append(c))
	c.Release()
	r.log.Sync(func(_ chunk.Tail, err error) { r.must(err) })
	r.log.SetCommit(r.log.Durable().LSN)
}

func (r *rig) control(t chunk.Type, flags chunk.Flags, payload []byte) {
	c := segstore.NewChunk(0)
	c.Head, c.Header = chunk.BuildControl(t, r.meta(flags, payload), c.Head)
	r.commit(c)
}

func (r *rig) storeOffset() {
	r.version++
	r.control(chunk.Delta, 0, tracking.EncodeDelta(nil, []tracking.Update{{Ref: "reader", Offset: chunk.Offset(r.version), Version: r.version, Epoch: 1}}))
}

func (r *rig) roll(flags chunk.Flags) {
	flags |= chunk.FlagSegmentStart | chunk.FlagSnapshotFirst | chunk.FlagSnapshotLast
	r.control(chunk.Snapshot, flags, r.log.Tracking().EncodeSnapshot(tracking.SnapshotOptions{Now: r.now, Epoch: 1}, nil)[0])
}

// endUnit rolls as a leader does.
func (r *rig) endUnit() {
	r.roll(chunk.FlagUnitStart)
	if kind := r.log.ShouldRoll(time.UnixMilli(int64(r.now)), plan.AppendingNothing, 0); kind != plan.RollControl {
		r.t.Fatalf("the roll after a new unit is %s", kind)
	}
	r.roll(0)
}

// append writes a chunk of entries. stays says that its messages replace nothing.
func (r *rig) append(c chunk.Content, stays bool) {
	r.t.Helper()
	from := len(r.written)
	var err error
	r.written, err = tables.AppendChunk(r.written, &c)
	r.must(err)
	for i := from; i < len(r.written); i++ {
		r.written[i].Stays = stays
	}
	built := segstore.NewChunk(len(c.Data))
	var b chunk.Builder
	b.Reset(built.Head, built.Data)
	b.AppendContent(&c)
	built.Head, built.Data, built.Header = b.Finish(r.meta(0, nil))
	r.commit(built)
}

func (r *rig) batch(codec chunk.Compression, records ...packedtest.Record) chunk.Content {
	return packedtest.Content(r.log.Next(), r.now, packedtest.Entry(codec, records...))
}

// publish writes one chunk of records such as "a=1". "a" alone is a tombstone, and "=1" has no key.
func (r *rig) publish(records string) {
	var batch []packedtest.Record
	for field := range strings.FieldsSeq(records) {
		key, value, hasValue := strings.Cut(field, "=")
		var record packedtest.Record
		if key != "" {
			record.Key = []byte(key)
		}
		if hasValue {
			record.Value = bytes.Repeat([]byte(value), 40)
		}
		batch = append(batch, record)
	}
	r.append(r.batch(chunk.CompressionZstd, batch...), false)
}

// publishPlain writes records as simple entries.
func (r *rig) publishPlain(records ...packedtest.Record) {
	plain, err := packed.Plain(nil, new(r.batch(chunk.CompressionNone, records...)))
	r.must(err)
	r.append(plain, false)
}

// publishRouted writes a message as the port of AMQP 0-9-1 does.
func (r *rig) publishRouted(routingKey string) {
	message := convert.Append(nil, []byte("exchange"), []byte(routingKey), &amqp091.Properties{}, []byte("routed"))
	r.append(packedtest.Content(r.log.Next(), r.now, chunk.AppendSimple(nil, message)), true)
}

func (r *rig) publishSubBatch() {
	body := chunk.AppendSimple(chunk.AppendSimple(nil, []byte("x")), []byte("y"))
	r.append(packedtest.Content(r.log.Next(), r.now, chunk.AppendSubBatch(nil, chunk.CompressionNone, 2, uint32(len(body)), body)), true)
}

// round runs the due round at once.
func (r *rig) round() (ran bool) {
	r.t.Helper()
	ran, err := r.log.Cleaner.RunRound(r.now)
	r.must(err)
	return ran
}

// checkpoint does the pending work of the write-ahead log.
func (r *rig) checkpoint() {
	for more := true; more; {
		var err error
		more, err = r.store.CheckpointStep()
		r.must(err)
	}
}

// tick does what a replica does at each check, and lets both workers read for a tenth of a second.
func (r *rig) tick() {
	r.now += 100
	permit := r.log.Cleaner.Check(func() plan.Conditions {
		at := r.config.Cleaning.ConditionsAt(r.now)
		at.LowDisk = r.lowDisk
		return at
	})
	if permit != nil {
		r.log.Cleaner.Start(permit)
	}
	r.cleaner.Step(time.UnixMilli(int64(r.now)))
	r.compactor.Step(time.UnixMilli(int64(r.now)))
}

// reader reads the log from its start, a chunk at a time.
type reader struct {
	*segstore.Reader
	began   chunk.Timestamp
	got     []tables.Message
	cleaned chunk.Cleaned
}

func (r *rig) newReader() *reader {
	attached, err := r.log.Attach(segstore.Spec{Kind: segstore.First}, r.log.Commit())
	r.must(err)
	attached.KeepPacked()
	attached.VerifyAll()
	return &reader{Reader: attached, began: r.now}
}

// next reads a chunk. It returns false at the end.
func (r *rig) next(from *reader) bool {
	r.t.Helper()
	v, ok, err := from.Next(r.log.Commit())
	r.must(err)
	if !ok {
		return false
	}
	defer v.Release()
	c := chunk.ContentOf(&v.Header, v.Head, v.Data)
	r.must(c.Check())
	r.must(packed.Check(&c))
	from.got, err = tables.AppendChunk(from.got, &c)
	r.must(err)
	if from.began == r.now && !from.cleaned.Admits(c.Start(), c.Thin.Purge) {
		r.t.Fatalf("T4: chunk %d has the purge offset %d, and the log is clean up to %d", v.Header.LSN, c.Thin.Purge, from.cleaned.Clean())
	}
	from.cleaned.Add(c.Start(), c.Records, c.Thin)
	return true
}

// check checks T1, T2 and T4, and the log's counts. It returns the log's messages.
func (r *rig) check() []tables.Message {
	r.t.Helper()
	all := r.newReader()
	defer all.Close()
	for r.next(all) {
	}
	r.must(r.written.Check(all.got, uint64(r.log.First()), uint64(r.log.Next())))
	stats := r.log.Stats()
	if stats.Records != uint64(len(all.got)) || stats.Cleaned != all.cleaned || !all.cleaned.Consistent(r.log.Next()) {
		r.t.Fatalf("T1: read %d messages and %+v; the summaries say %d and %+v", len(all.got), all.cleaned, stats.Records, stats.Cleaned)
	}
	if n := len(r.written); n > 0 && r.log.First() < r.log.Next() && all.got[len(all.got)-1].Offset != r.written[n-1].Offset {
		r.t.Fatalf("the last message is %s, and not %s", all.got[len(all.got)-1], r.written[n-1])
	}
	if stored, _ := r.log.Tracking().Offset([]byte("reader")); uint64(stored.Offset) != r.version {
		r.t.Fatalf("I17: the stored offset is %d, and not %d", stored.Offset, r.version)
	}
	return all.got
}

// want checks which offsets the log has.
func (r *rig) want(offsets string) {
	r.t.Helper()
	var got []string
	for _, m := range r.check() {
		got = append(got, fmt.Sprint(m.Offset))
	}
	if strings.Join(got, " ") != offsets {
		r.t.Fatalf("the log has the offsets %v, want %s", got, offsets)
	}
}

// files returns the files that hold a value of publish.
func (r *rig) files(value string) (names []string) {
	r.disk.Walk(func(name string, content []byte) {
		if tables.Holds(content, bytes.Repeat([]byte(value), 40)) {
			names = append(names, name)
		}
	})
	return names
}
