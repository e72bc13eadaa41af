package segstore

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/internal/scaletest"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/recordtime"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
)

// timedLog is a fixture whose records have timestamps of their own.
type timedLog struct {
	*fixture
	records []recordtime.Record
}

func newTimedLog(t testing.TB) *timedLog {
	k := &timedLog{fixture: memFixture(t)}
	k.must(k.store.Journal().Raise(journal.Format10))
	return k
}

// write appends a chunk with a message of about that size for each time.
func (k *timedLog) write(size int, times ...chunk.Timestamp) {
	m := k.meta(0)
	if k.gaps {
		m.Hole = chunk.Offset(m.LSN % 4)
		m.BaseOffset += m.Hole
	}
	var entries []byte
	for i, at := range times {
		message := binary.BigEndian.AppendUint64([]byte("\x00\x53\x73\xc0\x13\x0a\x40\x40\x40\x40\x40\x40\x40\x40\x40\x83"), uint64(at))
		message = binary.BigEndian.AppendUint32(append(message, "\x00\x53\x75\xb0"...), uint32(size))
		entries = chunk.AppendSimple(entries, append(message, make([]byte, size)...))
		k.records = append(k.records, recordtime.Record{Offset: m.BaseOffset + chunk.Offset(i), Time: at})
	}
	c := NewChunk(len(entries))
	var b chunk.Builder
	b.Reset(c.Head, c.Data)
	b.AppendRun(entries, len(times), uint32(len(times)))
	c.Head, c.Data, c.Header = b.Finish(&m)
	k.append(c)
}

func (k *timedLog) find(ctx context.Context, from chunk.Offset, at chunk.Timestamp) (recordtime.Record, bool, error) {
	return k.log.FindTime(ctx, TimeQuery{From: from, Until: k.log.Next(), Time: at}, k.log.Tail().LSN)
}

// wantFound compares a search with a walk over all records.
func (k *timedLog) wantFound(from chunk.Offset, at chunk.Timestamp) {
	k.t.Helper()
	var want recordtime.Record
	i := slices.IndexFunc(k.records, func(r recordtime.Record) bool { return r.Offset >= from && r.Time >= at })
	if i >= 0 {
		want = k.records[i]
	}
	if got, found, err := k.find(context.Background(), from, at); err != nil || found != (i >= 0) || got != want {
		k.t.Fatalf("from offset %d at %d, found %+v, %v, %v; want %+v", from, at, got, found, err, want)
	}
}

// wantHighest compares a search for the highest time with a walk over all records.
func (k *timedLog) wantHighest(from, until chunk.Offset) {
	k.t.Helper()
	var want *recordtime.Record
	for _, r := range k.records {
		if from <= r.Offset && r.Offset < until && (want == nil || r.Time > want.Time) {
			want = &r
		}
	}
	got, found, err := k.log.FindTime(context.Background(), TimeQuery{From: from, Until: until, Time: AtHighestTime}, k.log.Tail().LSN)
	if err != nil || found != (want != nil) || found && got != *want {
		k.t.Fatalf("the highest from offset %d until %d is %+v, %v, %v; want %+v", from, until, got, found, err, want)
	}
}

func (k *timedLog) keep(wanted func(recordtime.Record) bool) {
	k.records = slices.DeleteFunc(k.records, func(r recordtime.Record) bool { return !wanted(r) })
}

func (k *timedLog) timeFiles() []string {
	return slices.DeleteFunc(k.files(), func(name string) bool { return !strings.HasSuffix(name, segfile.TimesSuffix) })
}

// Each search is exact, whatever has happened to the log, and no time index outlives its segment.
func TestFindTime_seeds(t *testing.T) {
	t.Parallel()
	for seed := range uint64(scaletest.Pick(6, 200)) {
		random := rand.New(rand.NewPCG(seed, 18))
		k := newTimedLog(t)
		k.gaps = seed%2 == 1
		draw := func() chunk.Timestamp {
			if random.IntN(30) == 0 {
				return chunk.Timestamp(random.IntN(5000))
			}
			return chunk.Timestamp(10*len(k.records) + random.IntN(200))
		}
		for range 120 {
			switch move := random.IntN(40); move {
			case 0, 1:
				k.roll(move == 0)
			case 2, 3:
				k.sync()
			case 4:
				k.sync()
				k.powerOff()
				k.sync()
			case 5:
				k.sync()
				k.compactAll()
			case 6, 7:
				_, err := k.log.Truncate(max(k.log.Commit(), 1))
				k.must(err)
				k.keep(func(r recordtime.Record) bool { return r.Offset < k.log.Next() })
				k.elect()
			case 8:
				k.sync()
				if second := k.log.Segments()[1:]; len(second) > 0 && second[0].UnitStart {
					k.must(k.log.Retention.SetLogStart(second[0].FirstLSN))
					k.keep(func(r recordtime.Record) bool { return r.Offset >= k.log.First() })
				}
			default:
				k.write(random.IntN(100_000), draw(), draw(), draw())
			}
			if random.IntN(2) == 0 {
				k.wantFound(chunk.Offset(random.Uint64N(uint64(k.log.Next())+1)), draw()-chunk.Timestamp(random.IntN(500)))
			} else if random.IntN(3) == 0 {
				k.wantHighest(chunk.Offset(random.Uint64N(uint64(k.log.Next())+1)), k.log.Next())
			}
		}
		k.wantFound(0, math.MaxInt64)
		for _, name := range k.timeFiles() {
			if !slices.Contains(k.files(), strings.TrimSuffix(name, segfile.TimesSuffix)+segfile.SegmentSuffix) {
				t.Errorf("seed %d: %s has no segment", seed, name)
			}
		}
	}
}

// threeSpans has the times 10, 30 and 20 in a sealed segment, each in a span of its own, and 40 in the active one.
func threeSpans(t testing.TB) *timedLog {
	k := newTimedLog(t)
	for _, at := range []chunk.Timestamp{10, 30, 20} {
		k.write(timeStepBytes, at)
	}
	k.roll(true)
	k.write(10, 40)
	k.sync()
	return k
}

func (k *timedLog) wantAllFound() {
	k.t.Helper()
	for from := range k.log.Next() {
		for at := chunk.Timestamp(5); at < 50; at += 10 {
			k.wantFound(from, at)
		}
		k.wantHighest(from, k.log.Next())
		k.wantHighest(0, from)
	}
}

func TestFindTime_trustsNoBadFile(t *testing.T) {
	t.Parallel()
	k := threeSpans(t)
	k.wantAllFound()
	file := segfile.TimesFile(nameOf(1))
	good, err := vfs.ReadFile(k.fs, k.log.folder.file(file))
	must(t, err)
	sum := k.log.Segments()[0].Summary
	old := []segfile.TimeSpan{{Next: 3}}
	changed := func(change func(*manifest.Summary)) []byte {
		other := sum
		change(&other)
		return segfile.EncodeTimes(&other, old)
	}
	flipped := slices.Clone(good)
	flipped[len(flipped)-17] ^= 30
	for name, content := range map[string][]byte{
		"empty":                {},
		"torn in an entry":     good[:len(good)-3],
		"torn after an entry":  good[:len(good)-16],
		"zeros":                make([]byte, len(good)),
		"a lower time":         flipped,
		"of other records":     changed(func(s *manifest.Summary) { s.DigestAfter++ }),
		"of more records":      changed(func(s *manifest.Summary) { s.Records++ }),
		"of another stream":    changed(func(s *manifest.Summary) { s.Incarnation++ }),
		"of a shorter segment": segfile.EncodeTimes(&sum, []segfile.TimeSpan{{Next: 1, Highest: 10}}),
	} {
		k.edit(file, func([]byte) []byte { return content })
		k.restart()
		k.wantHighest(0, 3)
		k.wantAllFound()
		if rebuilt, _ := vfs.ReadFile(k.fs, k.log.folder.file(file)); !bytes.Equal(rebuilt, good) {
			t.Errorf("%s: the file is not rebuilt", name)
		}
	}
	must(t, k.fs.Remove(k.log.folder.file(file)))
	k.wantAllFound()
}

// A search never steps over records that it can't read.
func TestFindTime_reportsDamage(t *testing.T) {
	t.Parallel()
	k := threeSpans(t)
	k.edit(segmentOf(1), func(b []byte) []byte {
		b[3*timeStepBytes/2] ^= 1
		return b
	})
	k.restart()
	k.wantFound(0, 10)
	k.wantFound(2, 15)
	for _, at := range []chunk.Timestamp{15, AtHighestTime} {
		if record, _, err := k.find(t.Context(), 0, at); !errors.Is(err, ErrDamaged) {
			t.Errorf("at %d, found %+v, %v", at, record, err)
		}
	}
	if files := k.timeFiles(); len(files) > 0 {
		t.Errorf("the damaged segment has %v", files)
	}
}

// longLog has four sealed segments of 3 MiB, whose times are the offsets.
func longLog(t *testing.T) (*timedLog, *readCounter) {
	k := newTimedLog(t)
	for range 4 {
		for range 48 {
			k.write(64<<10, chunk.Timestamp(len(k.records)))
		}
		k.roll(true)
	}
	k.sync()
	counter := &readCounter{FS: k.fs}
	k.fs = counter
	k.restart()
	return k, counter
}

func TestIndexTimes_leavesASearchOneSpanToRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		k, counter := longLog(t)
		ctx, cancel := context.WithTimeout(t.Context(), 2*indexTimesEvery)
		defer cancel()
		k.store.IndexTimes(ctx)
		if files := k.timeFiles(); len(files) != 4 {
			t.Fatalf("the log has %v", files)
		}
		k.restart()
		counter.bytes.Store(0)
		k.wantFound(0, 190)
		if read := counter.bytes.Load(); read > 2*timeStepBytes {
			t.Errorf("a search has read %d bytes", read)
		}
		counter.bytes.Store(0)
		k.wantHighest(5, k.log.Next())
		if read := counter.bytes.Load(); read > 2*timeStepBytes {
			t.Errorf("a search for the highest time has read %d bytes", read)
		}
	})
}

// readLimit is a context that ends once so many bytes have been read.
type readLimit struct {
	context.Context
	counter *readCounter
	bytes   int64
}

func (c readLimit) Err() error {
	if c.counter.bytes.Load() > c.bytes {
		return context.DeadlineExceeded
	}
	return nil
}

func TestFindTime_goesOnWhereItWasStopped(t *testing.T) {
	t.Parallel()
	k, counter := longLog(t)
	for attempt := 1; ; attempt++ {
		counter.bytes.Store(0)
		record, _, err := k.find(readLimit{Context: t.Context(), counter: counter, bytes: 2 * timeStepBytes}, 0, 178)
		switch {
		case err == nil && attempt > 1 && record.Offset == 178:
			return
		case !errors.Is(err, context.DeadlineExceeded) || attempt == 10:
			t.Fatalf("attempt %d has found %+v, %v", attempt, record, err)
		}
	}
}

// A node may go back to the previous release until its directory has the new format.
func TestFindTime_writesNoFileInAnOlderFormat(t *testing.T) {
	t.Parallel()
	k := &timedLog{fixture: memFixture(t)}
	k.write(10, 20, 10)
	k.roll(true)
	k.wantAllFound()
	if files := k.timeFiles(); len(files) > 0 {
		t.Errorf("the log has %v", files)
	}
}

// FindTimeSpan makes each chunk a span that is known only by its time of storing.
func (s *savedChunks) FindTimeSpan(_ context.Context, from, below chunk.Offset, at chunk.Timestamp) (TimeSpan, bool, error) {
	for _, b := range s.chunks {
		if h, _ := chunk.Decode(testIncarnation, b); h.Next() > from && h.Start() < below && h.Timestamp >= at {
			return TimeSpan{From: max(from, h.Start()), Next: h.Next(), Estimated: true}, true, nil
		}
	}
	return TimeSpan{}, false, nil
}

func (s *savedChunks) HighestTime(_ context.Context, from, below chunk.Offset) (chunk.Timestamp, error) {
	highest := recordtime.None
	for _, b := range s.chunks {
		if h, _ := chunk.Decode(testIncarnation, b); h.Next() > from && h.Start() < below {
			highest = max(highest, h.Timestamp)
		}
	}
	return highest, nil
}

// The index of a span also counts its deleted records, and those that are not committed yet.
func TestFindTime_highestIgnoresRecordsOutsideItsRange(t *testing.T) {
	t.Parallel()
	k := newTimedLog(t)
	k.write(timeStepBytes/4, 90, 20)
	k.write(timeStepBytes/4, 10, 30)
	k.write(10, 30, 25)
	k.write(10, 80)
	for from := range k.log.Next() {
		k.wantHighest(from, 6)
	}
}

func TestFindTime_inAHistoryWithEstimates(t *testing.T) {
	t.Parallel()
	k := newTimedLog(t)
	for _, at := range []chunk.Timestamp{1, 2, 3, 4, 5, 6, 7} {
		k.write(10, at)
	}
	k.roll(true)
	k.write(10, testTime+1000)
	k.sync()
	saved := k.saveAll()
	must(t, k.log.Retention.SetLogStart(k.log.Segments()[1].FirstLSN))
	k.wantFound(0, 3)
	k.wantFound(5, 7)
	k.wantFound(0, testTime+1000)
	k.wantHighest(0, k.log.Next())
	k.wantHighest(4, 7)
	first, _ := chunk.Decode(testIncarnation, saved.chunks[0])
	if got, _, err := k.find(t.Context(), 0, 6); err != nil || got != (recordtime.Record{Time: first.Timestamp}) {
		t.Errorf("after three parts without a match, found %+v, %v", got, err)
	}
	saved.first = 4
	k.keep(func(r recordtime.Record) bool { return r.Offset >= 4 })
	k.wantFound(0, 1)
}

func TestGolden_times(t *testing.T) {
	sum := &manifest.Summary{Incarnation: testIncarnation, BaseOffset: 1000, NextOffset: 1300, Records: 300, DigestAfter: 0x1122334455667788}
	spans := []segfile.TimeSpan{{Next: 1200, Highest: testTime + 5}, {Next: 1300, Highest: testTime}}
	b := segfile.EncodeTimes(sum, spans)
	golden(t, "times", "the time index of a segment with two spans", b, []part{
		{4, "magic, version 1"}, {4, "CRC-32C"}, {8, "the segment's base offset"}, {8, "its digest after"}, {8, "its records"},
		{8, "next offset"}, {8, "highest timestamp"}, {8, "next offset"}, {8, "highest timestamp"},
	})
	if got, err := segfile.DecodeTimes(sum, b); err != nil || !slices.Equal(got, spans) {
		t.Errorf("decoded %v, %v", got, err)
	}
}

// FuzzTimes: a time index that passes covers the segment, and has one encoding.
func FuzzTimes(f *testing.F) {
	sum := &manifest.Summary{Incarnation: testIncarnation, BaseOffset: 10, NextOffset: 30, Records: 20}
	f.Add(segfile.EncodeTimes(sum, []segfile.TimeSpan{{Next: 15, Highest: 7}, {Next: 30, Highest: -1}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) >= 8 { // the fuzzer would never find the checksum
			b = slices.Clone(b)
			binary.BigEndian.PutUint32(b[4:], chunk.CRC(testIncarnation, b[8:]))
		}
		spans, err := segfile.DecodeTimes(sum, b)
		if err == nil && (spans[len(spans)-1].Next != sum.NextOffset || !bytes.Equal(segfile.EncodeTimes(sum, spans), b)) {
			t.Errorf("%x passes as %v", b, spans)
		}
	})
}
