package catalog

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
)

func TestSetPermission_groups(t *testing.T) {
	const all = "a.b axb a.b-1 billing"
	for name, c := range map[string]struct {
		changes []SetPermission
		allowed string
	}{
		"as on 0.10":               {[]SetPermission{{}}, all},
		"a new one":                {[]SetPermission{{OwnGroupIfNew: true}}, "a.b"},
		"a new one with a pattern": {[]SetPermission{{OwnGroupIfNew: true, Groups: "^bill"}}, "billing"},
		"a change of an old one":   {[]SetPermission{{}, {OwnGroupIfNew: true, Read: "x"}}, all},
		"a change keeps it":        {[]SetPermission{{Groups: "^bill"}, {}, {OwnGroupIfNew: true}}, "billing"},
		"a change replaces it":     {[]SetPermission{{Groups: "^bill"}, {Groups: AllGroups}}, all},
		"none":                     {[]SetPermission{{Groups: NoGroups, Configure: ".*", Read: ".*"}}, ""},
		"write adds one":           {[]SetPermission{{OwnGroupIfNew: true, Write: `^amq\.group\.billing$`}}, "a.b billing"},
		"write on its bare id":     {[]SetPermission{{Groups: NoGroups, Write: "^billing$"}}, ""},
	} {
		state := New()
		bodies := []Body{&RaiseVersion{To: Version}, &CreateVHost{Name: "/"}, &PutUser{Name: "a.b"}}
		for _, set := range c.changes {
			set.VHost = "/"
			set.User = "a.b"
			bodies = append(bodies, &set)
		}
		for _, body := range bodies {
			state, _, _ = state.Do(Command{Body: body})
		}
		restored, err := Restore(state.Encode())
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range []*State{state, restored} {
			p, _ := s.Permission("/", "a.b")
			allowed := slices.DeleteFunc(strings.Fields(all), func(group string) bool { return !p.AllowsGroup(group) })
			if got := strings.Join(allowed, " "); got != c.allowed {
				t.Errorf("%s: allows %q, want %q", name, got, c.allowed)
			}
		}
	}
}

func TestSetPermission_groupsWaitForAllNodes(t *testing.T) {
	state, _, _ := New().Do(Command{Body: &RaiseVersion{To: Release010}})
	for given, refused := range map[GroupPattern]bool{"": false, AllGroups: false, NoGroups: true, "^app$": true} {
		err := state.CheckCommand(Command{Body: &SetPermission{Groups: state.KeptGroups(given)}})
		if errors.Is(err, ErrOldMember) != refused {
			t.Errorf("%q: got %v", given, err)
		}
	}
}

func TestGroupPattern_anEmptyTextAllowsNothing(t *testing.T) {
	for text, want := range map[string]GroupPattern{`{}`: "", `{"groups": null}`: "", `{"groups": ""}`: NoGroups, `{"groups": "^a"}`: "^a"} {
		var set SetPermission
		if err := json.Unmarshal([]byte(text), &set); err != nil || set.Groups != want {
			t.Errorf("%s: got %q, %v", text, set.Groups, err)
		}
	}
	if json.Unmarshal([]byte(`{"groups": ["a"]}`), &SetPermission{}) == nil {
		t.Error("a list counts as no pattern")
	}
}

func TestWritesEveryGroup(t *testing.T) {
	for write, want := range map[string]bool{".*": true, ".": true, `^amq\.`: true, "": false, "^$": false, `^amq\.group\.a`: false, `^amq\.group\.\w+$`: false, "(": false} {
		if WritesEveryGroup(write) != want {
			t.Errorf("%q: want %t", write, want)
		}
	}
}

func BenchmarkAllowsGroup(b *testing.B) {
	p := &Permission{Write: `^(totals(-\d+)?|tally-.*|amq\.group\.tally)$`, Groups: "^(billing|invoices-.*)$"}
	if r := p.compile(); r != nil {
		b.Fatal(r)
	}
	for _, group := range []string{"billing", "tally"} {
		b.Run(group, func(b *testing.B) {
			for b.Loop() {
				p.AllowsGroup(group)
			}
		})
	}
}
