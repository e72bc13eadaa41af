package layout

import (
	"math"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

const noteKey = "times/00000000000000ab/00000000000000000200-00000000000000000003-0000c0de-00000001772366400001"

func TestTimeNote(t *testing.T) {
	p, _ := ParsePart(partKey)
	oldest := p.Time - 100
	for highest, want := range map[chunk.Timestamp]bool{-5: true, oldest - 1: true, oldest: false, p.Time: false, p.Time + 1: true, math.MaxInt64: true} {
		note, needed := NoteFor(p, oldest, highest)
		if parsed, ok := ParseTimeNote(note.Key()); needed != want || !ok || parsed != (TimeNote{Of: p.ID(), Highest: max(highest, 0)}) {
			t.Errorf("with %d, %s is needed: %v, and is read as %+v", highest, note.Key(), needed, parsed)
		}
	}
	if note, _ := NoteFor(p, oldest, p.Time+1); note.Key() != noteKey || TimesAfter(0xab, p.Generation, 199) >= noteKey || TimesAfter(0xab, p.Generation, 200) <= noteKey {
		t.Errorf("a list does not find %s", note.Key())
	}
}

// FuzzTimeNote: a key is a note only in the form in which we write it, and is foreign otherwise.
func FuzzTimeNote(f *testing.F) {
	for _, rest := range []string{noteKey[len(TimesPrefix):], noteKey[len(TimesPrefix):] + "-1", "", "ab/200-3-c0de-1"} {
		f.Add(rest)
	}
	f.Fuzz(func(t *testing.T, rest string) {
		var v Inventory
		v.Add(TimesPrefix+rest, 0)
		isNote := len(v.Times) == 1 && v.Times[0].Key() == TimesPrefix+rest && v.Times[0].Highest >= 0
		if isNote == (len(v.Foreign) == 1) || len(v.Streams()) > 0 {
			t.Errorf("%q gives %+v", rest, v)
		}
	})
}
