package definitions

import (
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
)

func TestPlan_groups(t *testing.T) {
	const (
		open    = `"read": ".*"`
		limited = `"read": "^orders", "groups": "^app$"`
	)
	for name, c := range map[string]struct {
		release, before, file string
		read                  string // afterwards; empty without a permission
		groups                catalog.GroupPattern
		skipped               int
	}{
		"a file without a pattern":      {release: "0.11.0", file: open, read: ".*"},
		"a file with one":               {release: "0.11.0", file: limited, read: "^orders", groups: "^app$"},
		"only the pattern differs":      {release: "0.11.0", before: `"read": "^orders"`, file: limited, read: "^orders", groups: "^app$"},
		"an old file keeps the pattern": {release: "0.11.0", before: limited, file: open, read: ".*", groups: "^app$"},
		"a bad pattern":                 {release: "0.11.0", file: `"read": ".*", "groups": "("`, skipped: 1},
		"too early for a new one":       {release: "0.10.0", file: limited, skipped: 1},
		"a revocation does not wait":    {release: "0.10.0", before: open, file: limited, read: "^orders", skipped: 1},
		"all groups need no upgrade":    {release: "0.10.0", file: `"read": ".*", "groups": ".*"`, read: ".*"},
		"write allows them all anyway":  {release: "0.10.0", file: limited + `, "write": ".*"`, read: "^orders", skipped: 1},
	} {
		file := func(patterns string) []byte {
			return []byte(`{"users": [{"name": "app"}], "permissions": [{"user": "app", "vhost": "/", ` + patterns + `}]}`)
		}
		state := newCluster(c.release)
		if c.before != "" {
			first, _ := plan(t, file(c.before), state, asGuest)
			state = first.state
		}
		p, report := plan(t, file(c.file), state, asGuest)
		if len(p.Report.With(Skipped)) != c.skipped {
			t.Errorf("%s: want %d skipped:\n%s", name, c.skipped, report)
		}
		copied, _ := plan(t, encode(Export(p.state)), newCluster(c.release), asGuest)
		for _, s := range []*catalog.State{p.state, copied.state} {
			got, exists := s.Permission("/", "app")
			if exists != (c.read != "") || exists && (got.Read != c.read || got.Groups != c.groups) {
				t.Errorf("%s: got %+v:\n%s", name, got, report)
			}
		}
		if again, report := plan(t, file(c.file), p.state, asGuest); len(again.steps) > 0 {
			t.Errorf("%s: a second import changes something:\n%s", name, report)
		}
	}
}
