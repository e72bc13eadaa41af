package archive

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/tracking"
)

func withTimes() *Batch {
	b := sample()
	b.Offsets[1].Use = tracking.TimeOfUse{First: 1_700_000_000_000, Last: 1_700_000_060_000}
	return b
}

// The times need no newer version, and stay with their names through a rewind.
func TestGolden_timesOfUse(t *testing.T) {
	var file bytes.Buffer
	complete(t, NewWriter(&file, Version1, 0xabc, 100), withTimes())
	got, err := Scan(bytes.NewReader(wantGolden(t, "testdata/v1-times.stream", file.Bytes())), Forever, nil)
	must(t, err)
	want := withTimes().Offsets
	if !slices.Equal(got.Offsets, want) || got.Version() != Version1 {
		t.Errorf("read %+v, of version %d", got.Offsets, got.Version())
	}
	got.Next = 102
	got.RewindOffsets()
	if rewound := Lower(got.Offsets, nil, 0); rewound[1].Use != want[1].Use {
		t.Errorf("a rewind has left %+v", rewound[1])
	}
	batch, err := DecodeBatch((&Batch{Offsets: want}).Encode())
	if err != nil || !slices.Equal(batch.Offsets, want) {
		t.Errorf("a batch without a description has %+v (%v)", batch.Offsets, err)
	}
}

func TestTimesOfUse_mustMatchTheOffsets(t *testing.T) {
	for name, times := range map[string][]byte{
		"too few":     {1, 1},
		"too many":    {1, 1, 1, 1, 1, 1},
		"cut short":   {1, 1, 1},
		"an overflow": {1, 1, 1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f},
	} {
		var body bytes.Buffer
		e := newEncoder(&body, Version1)
		(&Batch{Offsets: sample().Offsets}).encode(e)
		e.json(kindEnd, end{TimesOfUse: times})
		if _, err := DecodeBatch(body.Bytes()); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

// The age of a backup does not make its names look abandoned.
func TestResumeUse(t *testing.T) {
	saved := []Offset{{Use: tracking.TimeOfUse{First: 1000, Last: 3000}}, {Use: tracking.TimeOfUse{First: 2000, Last: 9000}}, {}}
	want := []Offset{{Use: tracking.TimeOfUse{First: 12_000, Last: 14_000}}, {Use: tracking.TimeOfUse{First: 13_000, Last: 20_000}}, {}}
	if got := ResumeUse(saved, time.UnixMilli(20_000)); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if got := ResumeUse(saved, time.UnixMilli(5000)); !slices.Equal(got, saved) {
		t.Errorf("a clock that is behind gives %v", got)
	}
}
