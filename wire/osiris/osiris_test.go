package osiris_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/osiris"
	"github.com/millrace/millrace/wire/osiris/osiristest"
)

// log begins with a snapshot, as a stream does whose first segment was deleted.
var log = []osiristest.Chunk{
	{Type: chunk.Snapshot, Offset: 10, Timestamp: 900, Items: [][]byte{osiristest.SnapshotSequence("old", 3, 7), osiristest.SnapshotSequence("p", 10, 2), osiristest.Offset("c", 0)}},
	{Offset: 11, Timestamp: 500, Entries: osiristest.Messages("a", "b"), Filter: make([]byte, 16)},
	{Type: chunk.Delta, Offset: 13, Timestamp: 510, Items: [][]byte{osiristest.Offset("c", 11), osiristest.Offset("", 1), osiristest.Offset("c", 12)}},
	{Offset: 14, Timestamp: 490, Entries: osiristest.Messages("c"), Items: [][]byte{osiristest.Sequence("p", 3), osiristest.Offset("d", 12)}},
}

func describe(s osiris.Step, f *osiris.Fold) string {
	var text string
	for _, p := range s.Parts {
		text += fmt.Sprintf("%d..%d at %d filter %d, ", p.BaseOffset, p.Next(), p.Timestamp, len(p.Filter))
	}
	return text + fmt.Sprint("sequences ", s.Sequences, " offsets ", s.Offsets, " position ", f.Position())
}

func TestFold_keepsSequencesWithTheirMessages(t *testing.T) {
	want := []string{
		"sequences [{old 7}] offsets [{c 0}] position 10",
		"11..13 at 500 filter 16, sequences [{p 2}] offsets [] position 13",
		"sequences [] offsets [{c 12}] position 14",
		"14..15 at 500 filter 0, sequences [{p 3}] offsets [{d 12}] position 15",
	}
	for _, decode := range []func(osiristest.Chunk) (*osiris.Chunk, error){
		func(c osiristest.Chunk) (*osiris.Chunk, error) { return osiris.DecodeStored(c.Stored()) },
		func(c osiristest.Chunk) (*osiris.Chunk, error) { return osiris.DecodeDelivered(c.Delivered()) },
	} {
		var fold osiris.Fold
		var totals osiris.Totals
		for i := range log {
			c, err := decode(log[i])
			if err != nil {
				t.Fatal(err)
			}
			step, err := fold.Add(c)
			if got := describe(step, &fold); err != nil || got != want[i] {
				t.Errorf("chunk %d gives %s (%v), want %s", i, got, err, want[i])
			}
			totals.Add(&step)
		}
		if got := fmt.Sprint(totals.Sequences(), totals.Offsets(), fold.Raised); got != "[{old 7} {p 3}] [{c 12} {d 12}] 1" {
			t.Errorf("the totals are %s", got)
		}
	}
}

func add(f *osiris.Fold, c osiristest.Chunk) (osiris.Step, error) {
	decoded, err := osiris.DecodeStored(c.Stored())
	if err != nil {
		return osiris.Step{}, err
	}
	return f.Add(decoded)
}

func TestFold_refusesAJump(t *testing.T) {
	var fold osiris.Fold
	_, _ = add(&fold, log[1])
	for _, c := range []osiristest.Chunk{log[3], log[1]} {
		if _, err := add(&fold, c); !errors.Is(err, osiris.ErrNotConsecutive) || fold.Position() != 13 {
			t.Errorf("offset %d gives %v, and the fold is at %d", c.Offset, err, fold.Position())
		}
	}
}

func TestFold_dropsSequencesWhoseMessagesWereLost(t *testing.T) {
	var fold osiris.Fold
	for _, c := range []osiristest.Chunk{log[0], {Type: chunk.Delta, Offset: 11}, {Offset: 12, Entries: osiristest.Messages("a")}} {
		step, err := add(&fold, c)
		if err != nil || slices.Contains(step.Sequences, osiris.Item{Reference: "p", Value: 2}) {
			t.Errorf("offset %d gives %v, %v", c.Offset, step.Sequences, err)
		}
	}
}

func TestFold_splitsWhatMillraceCannotHold(t *testing.T) {
	large := strings.Repeat("x", chunk.DataLengthTarget/3)
	entries := append(osiristest.Messages(large, large, large, large+large+large+large, "a"), chunk.AppendSubBatch(nil, 0, 5, 1, []byte("z")))
	step, err := add(new(osiris.Fold), osiristest.Chunk{Offset: 4, Entries: entries})
	if err != nil {
		t.Fatal(err)
	}
	var data []byte
	next := chunk.Offset(4)
	for _, p := range step.Parts {
		if err := p.Check(); err != nil || p.BaseOffset != next {
			t.Errorf("the part at %d should be at %d: %v", p.BaseOffset, next, err)
		}
		data = append(data, p.Data...)
		next = p.Next()
	}
	if next != 14 || !bytes.Equal(data, slices.Concat(entries...)) {
		t.Errorf("the parts end at %d with %d bytes", next, len(data))
	}
}

func TestDecode_refusesDamage(t *testing.T) {
	set := func(c osiristest.Chunk, at int, value byte) []byte {
		b := c.Stored()
		b[(at+len(b))%len(b)] = value
		return b
	}
	for name, c := range map[string]struct {
		bytes []byte
		want  error
	}{
		"half a header":   {log[3].Stored()[:20], osiris.ErrShort},
		"half a filter":   {log[1].Stored()[:50], osiris.ErrShort},
		"no trailer":      {log[3].Stored()[:53], osiris.ErrShort},
		"a byte too many": {append(log[3].Stored(), 0), osiris.ErrMalformed},
		"magic":           {set(log[3], 0, 0), osiris.ErrMalformed},
		"type":            {set(log[3], 1, 3), osiris.ErrMalformed},
		"entries":         {set(log[3], 3, 2), osiris.ErrMalformed},
		"records":         {set(log[3], 7, 2), osiris.ErrMalformed},
		"offset":          {set(log[3], 24, 0xff), osiris.ErrMalformed},
		"length":          {set(log[3], 36, 0xff), osiris.ErrMalformed},
		"data":            {set(log[1], -1, 'x'), osiris.ErrMalformed},
		"kind of an item": {set(log[3], 53, 9), osiris.ErrMalformed},
		"item's length":   {set(log[3], 54, 99), osiris.ErrMalformed},
		"delta":           {osiristest.Chunk{Type: chunk.Delta, Items: [][]byte{{1}}}.Stored(), osiris.ErrMalformed},
		"snapshot":        {osiristest.Chunk{Type: chunk.Snapshot, Items: [][]byte{osiristest.Sequence("p", 1)}}.Stored(), osiris.ErrMalformed},
	} {
		if _, err := osiris.DecodeStored(c.bytes); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

func FuzzDecode(f *testing.F) {
	for _, c := range log {
		f.Add(c.Stored(), slices.Concat(c.Entries...), slices.Concat(c.Items...), byte(c.Type))
	}
	f.Fuzz(func(t *testing.T, raw, entry, items []byte, kind byte) {
		// The second input has a valid checksum, so it reaches the entries and items.
		for _, b := range [][]byte{raw, osiristest.Chunk{Type: chunk.Type(kind % 3), Entries: [][]byte{entry}, Items: [][]byte{items}}.Stored()} {
			_, _ = osiris.DecodeDelivered(b)
			c, err := osiris.DecodeStored(b)
			if err != nil {
				continue
			}
			if length, err := osiris.StoredLength(b); err != nil || length != len(b) {
				t.Fatalf("a chunk of %d bytes has the length %d (%v)", len(b), length, err)
			}
			step, _ := new(osiris.Fold).Add(c)
			for _, p := range step.Parts {
				if err := p.Check(); err != nil {
					t.Fatal(err)
				}
			}
		}
	})
}
