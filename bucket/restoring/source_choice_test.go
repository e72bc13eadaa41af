package restoring

import (
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/layout"
)

func TestChoose(t *testing.T) {
	folders := map[string]*Source{
		"lost":      {Began: 10, HasStreams: true, HasMessages: true},
		"abandoned": {Began: 1, HasStreams: true, HasMessages: true},
		"later":     {Began: 30, HasStreams: true, HasMessages: true},
		"empty":     {Began: 20, HasStreams: true},
		"bare":      {Began: 20},
		"left":      {Began: 20, HasStreams: true, Left: true},
		"named":     {Named: true, Left: true},
	}
	for name, s := range folders {
		s.Cluster = name
	}
	sources := func(names string) (list []*Source) {
		for name := range strings.FieldsSeq(names) {
			list = append(list, folders[name])
		}
		return list
	}
	const now = archive.Forever
	for _, c := range []struct {
		all    string
		wanted Wanted
		want   string
	}{
		{"lost empty", Wanted{Until: now, Own: "empty"}, "lost"},
		{"lost later", Wanted{Until: now, Own: "later"}, "lost"},
		{"lost bare", Wanted{Until: now}, "lost"},
		{"lost later", Wanted{Until: 25}, "lost"},
		{"lost bare", Wanted{Until: now, Own: "lost", TookOver: true}, "lost"},

		{"lost left", Wanted{Until: now}, "lost"},
		{"lost left", Wanted{Until: 25, Own: "lost", TookOver: true}, "lost"},
		{"lost left", Wanted{Until: now, Own: "lost", TookOver: true}, "lost"},
		{"left", Wanted{Until: now}, ""},
		{"named", Wanted{Until: now}, "named"},
		{"lost left", Wanted{Until: now, Begun: sources("left")}, "left"},

		{"abandoned empty", Wanted{Until: now}, "abandoned empty"},
		{"abandoned lost left", Wanted{Until: now}, "abandoned lost"},
		{"lost empty", Wanted{Until: now, Own: "lost", TookOver: true}, "lost empty"},
		{"abandoned lost left", Wanted{Until: now, Own: "lost", TookOver: true}, "abandoned lost"},
		{"abandoned lost", Wanted{Until: now, Own: "lost", TookOver: true, Begun: sources("abandoned")}, "abandoned"},
		{"empty later", Wanted{Until: 25}, "empty later"},
		{"empty later", Wanted{Until: now, Own: "later", Begun: sources("empty")}, "empty"},
	} {
		var got []string
		for _, s := range Choose(sources(c.all), c.wanted) {
			got = append(got, s.Cluster)
		}
		if !slices.Equal(got, strings.Fields(c.want)) {
			t.Errorf("of %q, %+v chooses %q, want %q", c.all, c.wanted, got, c.want)
		}
	}
}

func TestGlance(t *testing.T) {
	type seen struct{ streams, messages, left bool }
	for _, c := range []struct {
		script, key string
		want        seen
	}{
		{"manifest 5", "left/1", seen{}},
		{"cut 5 0 0 0", layout.LeftKey(9), seen{streams: true, left: true}},
		{"cut 5 7 7 7", "parts/stray", seen{streams: true}},
		{"cut 5 0 0 0; stream 2 refunds; cut 30 0 0 2", "cuts/0", seen{streams: true, messages: true}},
		{"part 0 2", "left/x", seen{streams: true, messages: true}},
	} {
		f := write(t, c.script)
		f.put(c.key, []byte("any bytes"))
		s := &Source{folder: f}
		f.must(s.glance(t.Context()))
		if got := (seen{s.HasStreams, s.HasMessages, s.Left}); got != c.want {
			t.Errorf("%q and %q give %+v, want %+v", c.script, c.key, got, c.want)
		}
	}
}
