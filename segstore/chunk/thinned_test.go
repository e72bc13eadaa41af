package chunk

import (
	"bytes"
	"errors"
	"slices"
	"testing"
)

// thinnedExample has the offsets 1019 to 1024 after a hole of two, and the messages 1020 and 1023.
func thinnedExample() Content {
	data := AppendSimple(AppendSkip(AppendSimple(AppendSkip(nil, 1), []byte("a")), 2), []byte("b"))
	return Content{
		BaseOffset: 1019, Hole: 2, Timestamp: 1700000060020, Entries: 2, Records: 6, Data: data,
		Thin: Thin{Horizon: 2000, Purge: 1018, Since: 1700000090000, Removed: 4},
	}
}

func offsetsOf(c *Content) (offsets []Offset, _ error) {
	entries := c.Walk()
	for entries.Next() {
		offsets = append(offsets, entries.Entry().Offset)
	}
	return offsets, entries.Err()
}

func TestThinned_golden(t *testing.T) {
	original := Header{Type: User, LSN: 53, SyncedLSN: 52, DigestBefore: 7, Entries: 6, Records: 6, Timestamp: 1700000060020, Epoch: 4, BaseOffset: 1019}
	c := thinnedExample()
	head, h := AppendThinned(testIncarnation, nil, &original, &c, 0x1122334455667788)
	if got := append(head, c.Data...); !bytes.Equal(got, golden(t, "thinned")) {
		t.Fatalf("got %x", got)
	}
	decoded, err := Verify(testIncarnation, head, c.Data)
	if err != nil || decoded != h || h.DigestAfter() != original.DigestAfter() || h.Next() != original.Next() || h.Messages() != 2 {
		t.Fatalf("%v:\n%+v\n%+v", err, decoded, h)
	}
	if offsets, err := offsetsOf(new(ContentOf(&h, head, c.Data))); err != nil || !slices.Equal(offsets, []Offset{1020, 1023}) {
		t.Fatal(offsets, err)
	}
}

func TestThinned_badContent(t *testing.T) {
	for name, c := range map[string]struct {
		bend func(*Content)
		want error
	}{
		"a horizon inside the chunk":       {func(c *Content) { c.Thin.Horizon = 1024 }, ErrMalformed},
		"a horizon that no log reaches":    {func(c *Content) { c.Thin.Horizon = OffsetMax }, ErrMalformed},
		"a purge offset before the hole":   {func(c *Content) { c.Thin.Purge = 1017 }, ErrMalformed},
		"a purge offset after the chunk":   {func(c *Content) { c.Thin.Purge = 1026 }, ErrMalformed},
		"removals without a horizon":       {func(c *Content) { c.Thin = Thin{Removed: 4} }, ErrMalformed},
		"more removals than offsets":       {func(c *Content) { c.Thin.Removed = 7 }, ErrMalformed},
		"too few removals":                 {func(c *Content) { c.Thin.Removed = 3 }, ErrEntries},
		"a skip in an ordinary chunk":      {func(c *Content) { c.Thin = Thin{} }, ErrEntries},
		"a skip of nothing":                {func(c *Content) { c.Data[1] = 0 }, ErrEntries},
		"a skip beyond the chunk":          {func(c *Content) { c.Data[1] = 9 }, ErrEntries},
		"a skip without a following entry": {func(c *Content) { c.Data = AppendSkip(c.Data, 1) }, ErrEntries},
	} {
		content := thinnedExample()
		c.bend(&content)
		if err := content.Check(); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

// A restore or a mirror appends a thinned chunk as a new one, which is not yet committed and may have a trailer.
func TestThinned_copy(t *testing.T) {
	for _, c := range []Content{thinnedExample(), {BaseOffset: 1019, Hole: 2, Records: 6, Thin: Thin{Horizon: 2000, Purge: 1018, Removed: 6}}} {
		var b Builder
		b.AppendContent(&c)
		head, data, _ := b.Finish(&Meta{Incarnation: testIncarnation, LSN: 2, Epoch: 1, BaseOffset: c.BaseOffset, Hole: c.Hole, Trailer: []byte("trailer")})
		h, err := Verify(testIncarnation, head, data)
		if err != nil || h.Has(FlagStripped) || h.Thin != c.Thin || h.Next() != c.Next() || h.ValidateEntries(data) != nil {
			t.Fatalf("%v: %+v", err, h)
		}
		if h.Overlaps(1017) || !h.Overlaps(1018) || !h.Overlaps(1019) || h.Overlaps(1020) {
			t.Fatal("wrong overlap")
		}
		after := h.DigestAfter()
		head = h.Fit(testIncarnation, head, 1019, 5)
		fitted, err := Verify(testIncarnation, head, data)
		if err != nil || fitted != h || h.Start() != 1019 || h.DigestBefore != 5 || h.DigestAfter() != after || h.Thin.Purge != 0 || string(h.TrailerOf(head)) != "trailer" {
			t.Fatalf("%v: %+v", err, fitted)
		}
	}
}

// The example of Cleaned's comment.
func TestCleaned(t *testing.T) {
	var written, cleaned, emptied Cleaned
	written.Add(0, 3, Thin{})
	cleaned.Add(0, 3, Thin{Horizon: 6, Removed: 2})
	emptied.Add(0, 3, Thin{Horizon: 3, Removed: 3})
	if written.Admits(3, 4) || !written.Admits(4, 4) || !written.Admits(3, 0) || !cleaned.Admits(3, 4) || cleaned.Admits(3, 7) || !emptied.Admits(3, 9) {
		t.Error("wrong admission")
	}
	if cleaned.Consistent(5) || !cleaned.Consistent(6) || !written.Consistent(3) {
		t.Error("wrong consistency")
	}
	if got := ReadCleaned(cleaned.AppendTo(nil)); got != cleaned || got.Clean() != 6 {
		t.Errorf("decoded %+v", got)
	}
}

// FuzzThinned: content that passes Check has its messages in order inside its offsets, and survives a chunk's encoding.
func FuzzThinned(f *testing.F) {
	c := thinnedExample()
	f.Add(c.Data, c.Entries, c.Records, c.Thin.Removed, uint64(c.Thin.Horizon), uint64(c.Thin.Purge))
	f.Fuzz(func(t *testing.T, data []byte, entries uint16, records, removed uint32, horizon, purge uint64) {
		c := Content{BaseOffset: 1019, Hole: 2, Entries: entries, Records: records, Data: data, Thin: Thin{Horizon: Offset(horizon), Purge: Offset(purge), Removed: removed}}
		if c.Check() != nil {
			return
		}
		next := c.BaseOffset
		messages := uint32(0)
		for walk := c.Walk(); walk.Next(); {
			e := walk.Entry()
			if e.Offset < next {
				t.Fatalf("offset %d after %d", e.Offset, next)
			}
			next = e.Offset + Offset(e.Records)
			messages += e.Messages()
		}
		if next > c.Next() || messages != c.Messages() {
			t.Fatalf("%d messages up to %d in %+v", messages, next, c)
		}
		var b Builder
		b.AppendContent(&c)
		head, data, built := b.Finish(&Meta{Incarnation: testIncarnation, LSN: 1, Epoch: 1, BaseOffset: c.BaseOffset, Hole: c.Hole})
		if h, err := Verify(testIncarnation, head, data); err != nil || h != built || h.Thin != c.Thin {
			t.Fatalf("%v: %+v", err, h)
		}
	})
}
