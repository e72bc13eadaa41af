package catalog

import "testing"

func TestTrimStream(t *testing.T) {
	w := newWorld(t, "n1")
	w.upgrade()
	i := w.led("s", "n1").Incarnation
	w.refused(&TrimStream{i + 1, Trim{10, 100}}, ErrStreamMissing)
	w.refused(&TrimStream{i, Trim{0, 100}}, ErrBadArgument)
	for _, c := range []struct {
		name  string
		trim  Trim
		taken bool
	}{
		{"the first", Trim{10, 100}, true},
		{"further in the same millisecond", Trim{20, 100}, true},
		{"a late repetition", Trim{10, 100}, false},
		{"after offsets were given out again", Trim{5, 200}, true},
	} {
		before := w.state
		w.ok(&TrimStream{i, c.trim})
		noticed := Diff(before, w.state)[0].Kind == StreamChanged
		if got := w.get("s").Trim; (got == c.trim) != c.taken || noticed != c.taken {
			t.Errorf("%s: the stream has %+v; a snapshot shows a change: %t", c.name, got, noticed)
		}
	}
}
