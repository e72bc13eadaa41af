package tracking

import (
	"fmt"
	"math/rand"
	"strings"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

func (l *testLog) wantMetadata(ref string, offset chunk.Offset, metadata string) {
	l.t.Helper()
	if got, ok := l.pending.StoredOffset(l.state, []byte(ref)); !ok || got.Offset != offset || got.Metadata != metadata {
		l.t.Errorf("%s has %d with %q (%t), want %d with %q", ref, got.Offset, got.Metadata, ok, offset, metadata)
	}
}

func TestMetadata_staysWithItsOffset(t *testing.T) {
	for _, tt := range []struct {
		name     string
		change   func(l *testLog)
		offset   chunk.Offset
		metadata string
	}{
		{"other metadata", func(l *testLog) { l.set("g", 10, "new") }, 10, "new"},
		{"empty metadata", func(l *testLog) { l.set("g", 10, "") }, 10, ""},
		{"another offset without metadata", func(l *testLog) { l.set("g", 11, "") }, 11, ""},
		{"a store of the same offset", func(l *testLog) { l.store("g", 10) }, 10, "old"},
		{"a store of another offset", func(l *testLog) { l.store("g", 11) }, 11, ""},
		{"a store after pending metadata", func(l *testLog) { l.set("g", 11, "new"); l.store("g", 12) }, 12, ""},
		{"back to the offset, without metadata", func(l *testLog) { l.store("g", 11); l.set("g", 10, "") }, 10, ""},
		{"pending metadata behind deletions", func(l *testLog) { l.set("g", 11, "new"); l.pending.putDeletionsFirst() }, 11, "new"},
		{"a deletion and a store", func(l *testLog) { l.pending.Forget(l.state, []byte("g"), l.now); l.delta(); l.store("g", 10) }, 10, ""},
	} {
		for how, write := range map[string]func(*testLog){"delta": (*testLog).delta, "snapshot": func(l *testLog) { l.snapshot(0, 0) }} {
			t.Run(tt.name+" in a "+how, func(t *testing.T) {
				l := newTestLog(t, Caps{})
				l.set("g", 10, "old")
				l.delta()
				tt.change(l)
				l.wantMetadata("g", tt.offset, tt.metadata)
				write(l)
				l.wantMetadata("g", tt.offset, tt.metadata)
			})
		}
	}
}

// A new leader would write the offset without its metadata.
func TestMetadata_leavesTheLeaderOnlyInAChunk(t *testing.T) {
	l := newTestLog(t, Caps{})
	l.set("g", 10, "m")
	l.set("plain", 10, "")
	if !l.pending.Withholds() {
		t.Error("nothing is withheld")
	}
	for _, updates := range [][]Update{l.pending.Append(nil), l.pending.AppendSince(nil, 0), l.pending.ForBarrier(l.state, l.state.Last())} {
		if len(updates) != 1 || updates[0].Ref != "plain" {
			t.Errorf("passed on: %v", updates)
		}
	}
}

// In a log of release 0.10, a new name comes first in its chunk, and evicts the name that a rewrite then brings back.
func TestMetadata_outlivesTheCap(t *testing.T) {
	l := newTestLog(t, Caps{Offsets: 2})
	l.set("g", 10, "m")
	l.store("idle", 1)
	l.delta()
	l.write(chunk.Delta, 0, EncodeDelta(nil, []Update{{Ref: "a", Offset: 1, Version: 3}, {Ref: "g", Offset: 10, Version: 4}}))
	l.wantMetadata("g", 10, "m")
}

func TestMetadata_largeValuesShareALimit(t *testing.T) {
	l := newTestLog(t, Caps{})
	full := strings.Repeat("m", MetadataLengthMax)
	fits := func(ref, metadata string) bool { return l.pending.MetadataFits(l.state, []byte(ref), metadata) }
	for i := range LargeMetadataBytesMax / MetadataLengthMax {
		if !fits(fmt.Sprint(i), full) {
			t.Fatalf("value %d does not fit", i)
		}
		l.set(fmt.Sprint(i), 1, full)
	}
	for _, where := range []string{"pending", "in the log"} {
		if fits("new", full[:SmallMetadataLengthMax+1]) || !fits("new", full[:SmallMetadataLengthMax]) || !fits("0", full) {
			t.Errorf("%s: only a small value, or one that does not grow, should fit", where)
		}
		l.delta()
	}
	l.store("0", 2)
	l.delta()
	if !fits("new", full) {
		t.Error("cleared metadata has made no room")
	}
}

// The sums that bound snapshots and large values must follow every way in which a name comes and goes.
func TestMetadata_sumsFollowTheState(t *testing.T) {
	for seed := range int64(50) {
		r := rand.New(rand.NewSource(seed))
		l := newTestLog(t, Caps{Offsets: 3 + int(seed%8)})
		for range 200 {
			l.step(r)
			large := 0
			for _, stored := range l.state.Offsets() {
				large += largeBytes(stored.Metadata)
			}
			stats := l.state.Stats()
			snapshot := l.state.EncodeSnapshot(SnapshotOptions{Now: l.now, Epoch: l.epoch}, nil)[0]
			if stats.LargeMetadataBytes != large || int64(len(snapshot)) > stats.SnapshotBytesMax {
				t.Fatalf("seed %d: %d large bytes and a snapshot of %d, but %+v", seed, large, len(snapshot), stats)
			}
		}
		if l.delta(); l.pending.Withholds() || l.pending.Bytes() != 0 || l.pending.largeGrowth != 0 {
			t.Fatalf("seed %d: an empty set has sums: %+v", seed, l.pending)
		}
	}
}
