package archive

import (
	"bytes"
	"errors"
	"reflect"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

// The sample's chunks have the offsets 100 to 104, the LSNs 2 to 6 and the timestamps 10 to 50. The third has lost its marks.
func TestCutoff(t *testing.T) {
	early := sequence("early", 7, 1)
	noted := func(last uint64) []Sequence { return []Sequence{early, sequence("aliased", last, 3)} }
	for name, row := range map[string]struct {
		cutoff    Cutoff
		next      chunk.Offset
		sequences []Sequence
	}{
		"after the end":                             {Cutoff{Time: 50}, 106, sample().Sequences},
		"at a chunk's time":                         {Cutoff{Time: 20, Next: 101, Sequences: noted(1)}, 102, []Sequence{early, sequence("aliased", 2, 6)}},
		"a fast clock":                              {Cutoff{Time: 5, Next: 102, Sequences: noted(2)}, 102, []Sequence{early, sequence("aliased", 2, 6)}},
		"marks that are lost":                       {Cutoff{Time: 30, Next: 103, Sequences: noted(3)}, 103, []Sequence{early, sequence("aliased", 3, 6)}},
		"an alias that is unknown":                  {Cutoff{Time: 40, Next: 103, Sequences: noted(3)}, 104, []Sequence{early, sequence("aliased", 3, 6)}},
		"a publisher that the stream had forgotten": {Cutoff{Time: 20, Next: 102, Sequences: []Sequence{early}}, 102, []Sequence{early}},
		"a stream that is newer than the cutoff":    {Cutoff{Time: 5}, 100, []Sequence{early}},
	} {
		t.Run(name, func(t *testing.T) {
			// An interrupted backup has written some of the chunks before the noted end.
			for interrupted := range max(int(row.cutoff.Next), 100) - 99 {
				got := writeUpTo(t, sample(), row.cutoff, interrupted)
				if got.Next != row.next || !reflect.DeepEqual(got.Sequences, row.sequences) {
					t.Errorf("continued after %d chunks, the file ends at %d with %v, want %d with %v", interrupted, got.Next, got.Sequences, row.next, row.sequences)
				}
			}
		})
	}
}

// A recovery has lost messages after the end was noted. With their sequence, the stream would drop them when they are sent again.
func TestCutoff_afterARecovery(t *testing.T) {
	b := sample()
	b.Chunks = []Chunk{b.Chunks[0], b.Chunks[4]}
	b.Chunks[1].Hole = 3
	got := writeUpTo(t, b, Cutoff{Time: 20, Next: 103, Sequences: []Sequence{sequence("aliased", 3, 4)}}, 0)
	if want := []Sequence{sequence("early", 7, 1), sequence("aliased", 1, 6)}; got.Next != 101 || !reflect.DeepEqual(got.Sequences, want) {
		t.Errorf("the file ends at %d with %v, want 101 with %v", got.Next, got.Sequences, want)
	}
}

// writeUpTo writes some chunks, continues that file up to a cutoff, and reads it.
func writeUpTo(t *testing.T, b *Batch, cutoff Cutoff, interrupted int) *Contents {
	t.Helper()
	var file bytes.Buffer
	w := NewWriter(&file, Version2, 1, 100)
	for i := range interrupted {
		must(t, w.Add(&b.Chunks[i]))
	}
	if prefix := ReadPrefix(bytes.NewReader(file.Bytes())); prefix != nil {
		w = prefix.Continue(&file)
	}
	w.EndAt(&cutoff)
	for i := interrupted; i < len(b.Chunks); i++ {
		err := w.Add(&b.Chunks[i])
		if errors.Is(err, ErrAfterCutoff) {
			break
		}
		must(t, err)
	}
	written, err := w.Finish(b)
	must(t, err)
	read, err := Scan(&file, Forever, nil)
	must(t, err)
	if !reflect.DeepEqual(written.Sequences, read.Sequences) || written.Extent != read.Extent {
		t.Errorf("the writer reports %+v, but the file has %+v", written, read)
	}
	return read
}
