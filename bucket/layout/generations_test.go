package layout

import (
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
)

// These keys belong to a later generation. Later releases must read them.
const (
	generationKey = "g00000000000000000003-000000000059000-"
	laterPartKey  = "parts/00000000000000ab/" + generationKey +
		"00000000000000000200-00000000000000000100-001772366400000-00000000000000009000-00000000000000000200-00000000000000d1-00000000000000000003-0000004800-0000c0de"
	laterRestorePointKey = "cuts/00000000000000ab-00000000000000000003-000000000060000-001772366400000-00000000000000000050-00000000000000000200-00000000000000000207-00000000000000d2-" +
		generationKey + "00000000000000000180-0000000700-0000c0de"
	laterNoteKey = "times/00000000000000ab/" + generationKey + "00000000000000000200-00000000000000000003-0000c0de-00000000000000000001"
)

func TestKeys_generations(t *testing.T) {
	second := catalog.Generation{Epoch: 3, ClockMillis: 59000}
	var v Inventory
	v.Add(laterRestorePointKey, 700)
	v.Add(partKey, 4800)
	v.Add(laterPartKey, 4800)
	v.Add(laterNoteKey, 1)
	first, _ := ParsePart(partKey)
	later := first
	later.Generation = second
	o := v.Of(0xab)
	if point := o.RestorePoints[0]; point.Generation != second || point.Horizon != 180 || point.Size != 700 || v.Times[0].Of != later.ID() {
		t.Errorf("got %+v and %+v", point, v.Times)
	}
	if !slices.Equal(o.Parts, []Part{first}) || !slices.Equal(o.In(second).Parts, []Part{later}) || len(o.Keys()) != 3 {
		t.Errorf("the generations are mixed: %+v", o)
	}
	if PartsAfter(0xab, second, 199) >= laterPartKey || PartsAfter(0xab, second, 200) <= laterPartKey || partKey >= PartsIn(0xab, second) {
		t.Error("a list does not find the part")
	}
	for _, key := range []string{
		strings.Replace(laterPartKey, generationKey, "g00000000000000000000-000000000000000-", 1), strings.Replace(laterPartKey, "/g", "/G", 1),
		strings.Replace(laterRestorePointKey, "0180-", "0208-", 1), strings.Replace(laterRestorePointKey, "00000000000000000180-", "", 1),
	} {
		if v.Add(key, 700); !slices.Contains(v.Foreign, key) {
			t.Errorf("%q is taken for ours", key)
		}
	}
}
