package segstore

import (
	"errors"
	"slices"
	"sort"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/offline/offlinetest"
	"github.com/millrace/millrace/segstore/segfile"
)

// holed returns a log of several segments with gaps.
func holed(t *testing.T) *tracker {
	k := newTracker(t)
	k.gaps = true
	k.mixed()
	return k
}

// wantGaps checks everything that a log tells about its offsets against the records that were
// written to it.
func (f *fixture) wantGaps(when string, wrote map[chunk.Offset][]byte) {
	f.t.Helper()
	f.wrote = wrote
	f.uncached()
	first, next := f.log.First(), f.log.Next()
	var want []chunk.Offset
	for o := first; o < next; o++ {
		if wrote[o] != nil {
			want = append(want, o)
		}
	}
	gapOffsets := uint64(next-first) - uint64(len(want))
	if got, st := f.content(Spec{Kind: First}), f.log.Stats(); gapOffsets == 0 || !slices.Equal(got, want) || st.GapOffsets != gapOffsets || st.Records != uint64(len(want)) {
		f.t.Fatalf("%s: read %v with %d holes, want %v with %d", when, got, st.GapOffsets, want, gapOffsets)
	}
	for o := first; o < next; o++ {
		i := sort.Search(len(want), func(i int) bool { return want[i] >= o })
		below, err := f.log.GapOffsets(0, o)
		above, errAbove := f.log.GapOffsets(o, next+5)
		f.must(errors.Join(err, errAbove))
		if below != uint64(o-first)-uint64(i) || below+above != gapOffsets {
			f.t.Fatalf("%s: %d holes below offset %d and %d from it on, of %d", when, below, o, above, gapOffsets)
		}
		r, err := f.log.Attach(Spec{Kind: AtOffset, Offset: o}, f.log.Tail().LSN)
		f.must(err)
		v, ok, err := r.Next(f.log.Tail().LSN)
		at, _, known, errAt := f.log.TimestampAt(o)
		f.must(errors.Join(err, errAt))
		if !ok || !v.Header.Contains(want[i]) || !known || at != v.Header.Timestamp {
			f.t.Fatalf("%s: a reader at offset %d starts at %d, want the chunk with %d", when, o, v.Header.BaseOffset, want[i])
		}
		if end, err := f.log.OffsetAfter(v.Header.LSN - 1); err != nil || end != v.Header.Start() {
			f.t.Fatalf("%s: the log before chunk %d ends at %d, want %d: %v", when, v.Header.LSN, end, v.Header.Start(), err)
		}
		v.Release()
		r.Close()
	}
	if v, err := offlinetest.VerifyDir(f.fs, f.log.folder.dir, testIncarnation); err != nil || len(v.Problems) > 0 {
		f.t.Fatalf("%s: the files do not verify: %v, %v", when, v, err)
	}
	if len(f.found.Damage) > 0 || f.log.Stats().Damaged > 0 {
		f.t.Fatalf("%s: the log reports damage: %+v", when, f.found)
	}
}

func TestHoles_surviveCompactionGapsAndALostManifest(t *testing.T) {
	k := holed(t)
	k.wantGaps("written", k.wrote)
	k.compactAll()
	k.wantGaps("compacted", k.wrote)
	follower := newFixture(t, memFS(), "data")
	if gaps := k.copyTo(follower, 1); gaps < 3 {
		t.Fatalf("%d gaps", gaps)
	}
	follower.sync()
	for _, f := range []*fixture{k.fixture, follower} {
		f.powerOff()
		f.wantGaps("after a power loss", k.wrote)
		f.sync()
		f.must(f.log.Retention.RaiseLogStart(k.log.Segments()[1].FirstLSN))
		start := f.log.LogStart()
		if start.LSN == 1 || k.wrote[start.Offset] != nil {
			t.Fatalf("the log should start in a hole, and starts at %+v", start)
		}
		f.crashWithoutManifest()
		if got := f.log.LogStart(); got.Offset != start.Offset || !f.found.ManifestRebuilt {
			t.Fatalf("the log starts at %+v, want %+v", got, start)
		}
		f.wantGaps("without MANIFEST", k.wrote)
	}
}

// The only file begins in a gap, so its first chunk alone tells where the log starts.
func TestHoles_lostManifestBeforeAHole(t *testing.T) {
	f := memFixture(t)
	f.publish(1, 10)
	f.sync()
	first := f.log.Tail().LSN + 1
	f.must(f.log.Skip(CompactedRange{Last: first + 1, Segments: []CompactedSegment{{FirstLSN: first}}}))
	f.gaps = true
	f.publish(2, 10)
	f.must(f.fs.Remove(f.log.folder.file(segmentOf(1))))
	f.crashWithoutManifest()
	f.wantGaps("without MANIFEST", f.wrote)
	if f.log.First() != 2 || f.wrote[2] != nil {
		t.Errorf("the log starts at %d, want the hole at 2", f.log.First())
	}
}

// Each chunk has an index entry, so the counts come from the index and from the checkpoint.
func TestHoles_areCountedFromTheIndex(t *testing.T) {
	f := memFixture(t)
	f.gaps = true
	f.publish(6, 40<<10)
	f.restart()
	f.publish(6, 40<<10)
	f.wantGaps("after a checkpoint", f.wrote)
	f.roll(true)
	f.sync()
	f.wantGaps("sealed", f.wrote)
	f.must(f.fs.Remove(f.log.folder.file(segfile.IndexFile(nameOf(1)))))
	f.wantGaps("without the index file", f.wrote)
}

func TestHoles_areRepaired(t *testing.T) {
	for _, compacted := range []bool{false, true} {
		here := holed(t)
		peer := here.replica()
		if compacted {
			peer.compactAll()
			peer.uncached()
		}
		name := here.log.Segments()[1].Name()
		here.stopped(func() { harms["zeros"](here.fixture, segfile.SegmentFile(name)) })
		here.meet(name)
		must(t, here.repair(name, logSource{log: peer.log}))
		here.restart()
		here.wantGaps("repaired", here.wrote)
	}
}

// A search passes over a bad chunk in the unsealed segment, and that chunk's gap is unknown.
func TestHoles_areNotMiscountedBehindRot(t *testing.T) {
	f := memFixture(t)
	f.gaps = true
	f.publish(1, 10)
	rotten := f.log.Segments()[0].Size
	f.publish(3, 10)
	from := f.log.Next() - 1
	f.sync()
	f.flip(f.log.folder.file(segmentOf(1)), int(rotten)+20)
	var damage *DamageError
	if gapOffsets, err := f.log.GapOffsets(from, f.log.Next()); !errors.As(err, &damage) {
		t.Errorf("the last message's offset has %d holes, and the error is %v", gapOffsets, err)
	}
}

func TestHoles_aTruncationTakesTheHoleWithItsChunk(t *testing.T) {
	f := memFixture(t)
	f.gaps = true
	f.publish(1, 10)
	tail, next := f.log.Tail().LSN, f.log.Next()
	f.publish(1, 10)
	_, err := f.log.Truncate(tail)
	f.must(err)
	if f.log.Next() != next {
		t.Errorf("the log ends at %d, want %d", f.log.Next(), next)
	}
	f.wantGaps("truncated", f.wrote)
}

func TestHoles_mustHaveTheStatedSize(t *testing.T) {
	f := memFixture(t)
	for _, row := range []struct{ base, gap chunk.Offset }{{3, 0}, {3, 2}} {
		m := f.meta(0)
		m.BaseOffset = row.base
		m.Hole = row.gap
		if err := f.log.Append(built(&m, chunk.AppendSimple(nil, nil), 1, 1)); !errors.Is(err, ErrNotContiguous) {
			t.Errorf("%+v: %v", row, err)
		}
	}
}

func built(m *chunk.Meta, data []byte, entries uint16, records uint32) *Chunk {
	c := NewChunk(len(data))
	var b chunk.Builder
	b.Reset(c.Head, c.Data)
	b.AppendContent(&chunk.Content{Data: data, Entries: entries, Records: records})
	c.Head, c.Data, c.Header = b.Finish(m)
	return c
}
