package tracking

import (
	"bytes"
	"encoding/hex"
	"errors"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

func TestGolden_timesOfUse(t *testing.T) {
	l := newTestLog(t, Caps{})
	l.set("app", 7, "m")
	l.store("old", 9)
	l.delta()
	l.pending.CopyUse(l.state, "app", TimeOfUse{100_000, 600_000}, l.now)
	l.times()
	checkpoint, _ := l.state.AppendCheckpoint(nil)
	l.snapshot(0, 0)
	for name, got := range map[string][]byte{"times": l.records[2].payload, "times-snapshot": l.records[3].payload, "times-checkpoint": checkpoint} {
		if want := unhex(t, "testdata/"+name+".hex"); !bytes.Equal(got, want) {
			t.Errorf("%s: encoded\n%x, the file has\n%x", name, got, want)
		}
	}
	for i, r := range l.records {
		if got := NeedsFormat10(&r.h, r.payload); got != (i >= 2) {
			t.Errorf("chunk %d needs format 10: %t", i+1, got)
		}
	}
}

func TestTimesOfUse_malformed(t *testing.T) {
	const whole = chunk.FlagSnapshotFirst | chunk.FlagSnapshotLast
	for name, c := range map[string]struct {
		kind    chunk.Type
		flags   chunk.Flags
		payload string
	}{
		"in a trailer":        {chunk.User, 0, "1301"},
		"in a barrier":        {chunk.Delta, chunk.FlagEpochStart, "1301"},
		"after an item":       {chunk.Delta, 0, "11016101011301"},
		"without now":         {chunk.Delta, 0, "13"},
		"a negative now":      {chunk.Delta, 0, "1380808080808080808001"},
		"cut short":           {chunk.Delta, 0, "1301016101"},
		"a name twice":        {chunk.Delta, 0, "13010161010101610101"},
		"an overflow":         {chunk.Delta, 0, "1301016101ffffffffffffffff7f"},
		"as an item's suffix": {chunk.Delta, 0, "1101610101330101"},
		"for only some names": {chunk.Snapshot, whole, "00000001220161010100003301012201620102" + "0000"},
		"of a tombstone":      {chunk.Snapshot, whole, "0000000123016101330101"},
	} {
		l := newTestLog(t, Caps{})
		payload, _ := hex.DecodeString(c.payload)
		err := l.state.Apply(&chunk.Header{Type: c.kind, Flags: c.flags, LSN: 2, Epoch: 1}, payload)
		if !errors.Is(err, ErrMalformed) || l.state.KeepsTimes() {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A consumer that stores nothing new for a week causes few writes, and the log is never far behind.
func TestTimesOfUse_areWrittenRarely(t *testing.T) {
	l := newTimedLog(t, Caps{})
	began := l.now
	l.store("quiet", 1)
	l.delta()
	for ; l.now < began+abandonedAfter; l.now += minute {
		l.pending.NoteSubscribed(l.state, Uses{"quiet": Subscribed}, l.now)
		l.times()
		if got, _ := l.state.Offset([]byte("quiet")); got.Use.Length() < int64(l.now-began)*3/4 || got.Time != began {
			t.Fatalf("after %d ms the log has %+v", l.now-began, got)
		}
	}
	if len(l.records) > 60 {
		t.Errorf("%d chunks", len(l.records))
	}
}
