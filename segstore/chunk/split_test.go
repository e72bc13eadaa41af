package chunk

import (
	"bytes"
	"fmt"
	"testing"
)

// contentOf makes a content after a hole of 2. An s stands for a sub-batch of 3 records, a p for
// a plain entry, and a P for a plain entry of 400 KiB.
func contentOf(kinds string) Content {
	c := Content{BaseOffset: 12, Hole: 2, Timestamp: 7, Entries: uint16(len(kinds)), Filter: bytes.Repeat([]byte{1}, FilterLengthMin)}
	for _, kind := range kinds {
		c.Records++
		switch kind {
		case 's':
			c.Data = AppendSubBatch(c.Data, CompressionGzip, 3, 9, []byte("zip"))
			c.Records += 2
		case 'p':
			c.Data = AppendSimple(c.Data, []byte("x"))
		default:
			c.Data = AppendSimple(c.Data, make([]byte, 400<<10))
		}
	}
	return c
}

// parts splits a Content, checks that the parts continue each other, and lists their records.
func parts(t testing.TB, whole Content, split func(*Content) (Content, Content)) (records []uint32) {
	var data []byte
	next := whole.Start()
	for rest := whole; len(rest.Data) > 0; {
		var part Content
		part, rest = split(&rest)
		if err := part.Check(); err != nil || part.Start() != next || part.Timestamp != whole.Timestamp || !bytes.Equal(part.Filter, whole.Filter) {
			t.Fatalf("the part at %d should start at %d: %v", part.Start(), next, err)
		}
		data = append(data, part.Data...)
		next = part.Next()
		records = append(records, part.Records)
	}
	if !bytes.Equal(data, whole.Data) || next != whole.Next() {
		t.Fatal("the parts are not the whole")
	}
	return records
}

func TestContent_splits(t *testing.T) {
	for _, row := range []struct {
		kinds             string
		shared            bool
		unshared, fitting string
	}{
		{"ppp", false, "[3]", "[3]"},
		{"s", false, "[3]", "[3]"},
		{"ss", true, "[3 3]", "[6]"},
		{"ppspsspp", true, "[2 3 1 3 3 2]", "[14]"},
		{"PPsPsPP", true, "[2 3 1 3 2]", "[5 5 1]"},
	} {
		c := contentOf(row.kinds)
		unshared, fitting := fmt.Sprint(parts(t, c, (*Content).CutUnshared)), fmt.Sprint(parts(t, c, (*Content).CutToFit))
		if c.Shared() != row.shared || unshared != row.unshared || fitting != row.fitting {
			t.Errorf("%s: shared %v, unshared parts %s, fitting parts %s", row.kinds, c.Shared(), unshared, fitting)
		}
	}
}

func TestBuilder_flagsOnlyWhatIsShared(t *testing.T) {
	for kinds, want := range map[string]bool{"pp": false, "s": false, "ps": true, "sp": true} {
		var b Builder
		for _, kind := range kinds {
			if c := contentOf(string(kind)); kind == 's' {
				b.AppendShared(c.Data, 1, c.Records)
			} else {
				b.AppendRun(c.Data, 1, c.Records)
			}
		}
		head, data, _ := b.Finish(&Meta{Incarnation: 1, LSN: 1, Epoch: 1})
		if h, err := Verify(1, head, data); err != nil || h.Has(FlagShared) != want || (head[3] == ExtendedVersion) != want {
			t.Errorf("%s: version %d, flags %b: %v", kinds, head[3], h.Flags, err)
		}
	}
}

func TestStrip_keepsTheHole(t *testing.T) {
	raw := golden(t, "hole-shared")
	h, _ := Decode(testIncarnation, raw)
	head, stripped := Strip(testIncarnation, nil, raw, &h)
	if got, err := Decode(testIncarnation, head); err != nil || got != stripped || got.Hole != h.Hole || got.TrailerLength != 0 {
		t.Errorf("%+v: %v", got, err)
	}
}

// FuzzSplit: the parts of any valid content are valid and unshared, and splitting an invalid one ends.
func FuzzSplit(f *testing.F) {
	for _, kinds := range []string{"p", "ss", "ppsp"} {
		c := contentOf(kinds)
		f.Add(c.Data, c.Entries, c.Records)
	}
	f.Fuzz(func(t *testing.T, data []byte, entries uint16, records uint32) {
		c := Content{Data: data, Entries: entries, Records: records}
		if c.Check() == nil {
			parts(t, c, (*Content).CutUnshared)
		}
		for part := c; c.Entries > 0; {
			part, c = c.CutUnshared()
			if part.Check() == nil && part.Shared() {
				t.Fatal("a part is shared")
			}
		}
	})
}
