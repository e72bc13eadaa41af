package catalog

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/millrace/millrace/replication/protocol"
)

func init() { findTags(reflect.TypeFor[*snapshot]()) } // for checkState

func TestKnownBy(t *testing.T) {
	for release, want := range map[string]int{
		"": Release01, "dev": Release01, "0.1.0-dev": Release01, "0.1.9": Release01, "0.2": Release01, "1.x.0": Release01,
		"0.-2.0": Release01, "0.99999999999999999999.0": Release01, "0.2.0.1": Release01, "2026-11-02": Release01,
		"0.2.0-dev": Release02, "v0.2.0": Release02, "0.2.0+nightly": Release02, "0.2.9": Release02,
		"0.3.0-dev": Release03, "0.4.0-dev": Release04, "0.5.0-dev": Release05, "0.6.0-dev": Release06, "0.7.0-dev": Release07,
		"0.8.0": Release07, "0.9.0-dev": Release09, "0.10.0-dev": Release010, "0.11.0-dev": Release011, "1.0.0-rc.1": Version,
	} {
		if got := KnownBy(release); got != want {
			t.Errorf("%q: version %d, want %d", release, got, want)
		}
	}
}

// Whatever name a build is given, the others learn what it knows.
func TestAnnounce(t *testing.T) {
	for release, want := range map[string]string{
		"0.11.0-dev": "0.11.0-dev", "9.0.0": "9.0.0", "": "0.11.0", "nightly": "0.11.0+nightly", "0.3.0-mine": "0.11.0+0.3.0-mine",
	} {
		if got := Announce(release); got != want || KnownBy(got) != Version {
			t.Errorf("%q is announced as %q, want %q", release, got, want)
		}
	}
}

func TestCommonRelease(t *testing.T) {
	w := newWorld(t, "n1", "n2")
	for _, step := range []struct{ node, release, want string }{
		{"n1", "0.8.0-dev", "0.1.0"},
		{"n2", "0.6.0", "0.6.0"},
		{"n2", "0.7.0+nightly", "0.7.0"},
		{"n2", "0.8.1", "0.8.0"},
		{"n1", "0.7.0", "0.7.0"},
		{"n1", "0.9.0", "0.8.0"},
		{"n2", "0.9.0-dev", "0.9.0"},
		{"n1", "0.10.0", "0.9.0"},
		{"n2", "0.10.0-dev", "0.10.0"},
		{"n1", "0.11.0", "0.10.0"},
		{"n2", "0.11.0-dev", "0.11.0"},
	} {
		w.ok(&PutNode{ID: protocol.NodeID(step.node), Disk: "disk-" + step.node, Version: step.release})
		if raise := w.state.Raise(); raise != nil {
			w.ok(raise)
		}
		if got := w.state.CommonRelease(); got != step.want {
			t.Errorf("once %s runs %s: %s, want %s", step.node, step.release, got, step.want)
		}
	}
}

// Something new is used only once every member knows it, and never stops being
// used.
func TestGate(t *testing.T) {
	w := newWorld(t)
	put := func(id, release string) Body {
		return &PutNode{ID: protocol.NodeID(id), Disk: id, Version: release}
	}
	something := Command{Body: &novelty{}}
	closed := func(want string) {
		t.Helper()
		if body := w.state.Raise(); body != nil {
			t.Errorf("the gate would open: %+v", body)
		}
		w.refused(&RaiseVersion{To: Release02}, ErrOldMember)
		if err := w.state.CheckCommand(something); !errors.Is(err, ErrOldMember) || !strings.Contains(err.Error(), want) {
			t.Errorf("something new: %v, want %q in it", err, want)
		}
		if err := w.state.CheckCommand(Command{Body: put("n9", "")}); err != nil {
			t.Errorf("something old: %v", err)
		}
	}
	w.ok(put("n1", "0.1.0-dev"))
	w.ok(put("n2", ""))
	w.ok(put("n3", "0.1.0-dev"))
	w.ok(put("n1", "0.2.0-dev"))
	closed(`"n2" does not say which it runs`)
	w.ok(put("n2", "0.2.0-dev"))
	closed(`"n3" runs 0.1.0-dev; upgrade that node`)
	w.ok(put("n1", "0.1.0-dev")) // the way back is open
	w.ok(put("n3", "0.3.0"))
	closed(`"n1" runs 0.1.0-dev`)
	if err := w.state.CheckNode("n4", "0.1.0-dev"); err != nil {
		t.Errorf("an old node while there are others: %v", err)
	}

	w.ok(&RemoveNode{ID: "n1"}) // the last old one
	if err := w.state.CheckCommand(something); !errors.Is(err, ErrOldMember) {
		t.Errorf("before the cluster has agreed: %v", err)
	}
	raise := w.state.Raise()
	if err := w.state.CheckCommand(Command{Body: raise}); err != nil {
		t.Fatal(err)
	}
	w.ok(raise)
	if err := w.state.CheckCommand(something); err != nil || w.state.Agreed() != Release02 || w.state.Raise() != nil {
		t.Errorf("after it: version %d, %v", w.state.Agreed(), err)
	}
	if err := w.state.CheckNode("n4", "0.1.0-dev"); !errors.Is(err, ErrOldMember) || !strings.Contains(err.Error(), "upgrade this node") {
		t.Errorf("an old node: %v", err)
	}
	if err := w.state.CheckNode("n4", "0.2.0"); err != nil {
		t.Errorf("a new node: %v", err)
	}
	w.ok(&RaiseVersion{To: Release01})
	restored, err := Restore(w.state.Encode())
	if err != nil || restored.Agreed() != Release02 {
		t.Errorf("restored: version %d, %v", restored.Agreed(), err)
	}
}

// novelty is a command that came with Release02, as RaiseVersion did.
type novelty struct{ RaiseVersion }

// A field's tag, or a value, makes the command that uses it a newer one.
func TestCommand_version(t *testing.T) {
	type part struct {
		Name  string `json:"name"`
		Color string `json:"color,omitempty" since:"3"`
	}
	type whole struct {
		Parts []*part `json:"parts"`
		Size  int     `json:"size"`
	}
	findTags(reflect.TypeFor[*whole]())
	for _, row := range []struct {
		value whole
		want  int
	}{
		{whole{}, 0},
		{whole{Size: 9, Parts: []*part{nil, {Name: "a"}}}, 0},
		{whole{Parts: []*part{{Name: "a"}, {Color: "red"}}}, 3},
	} {
		if got := highestFieldVersion(reflect.ValueOf(&row.value)); got != row.want {
			t.Errorf("%+v needs version %d, want %d", row.value, got, row.want)
		}
	}
	if got := (Command{Body: &RaiseVersion{To: 17}}).version(); got != 17 {
		t.Errorf("by its value: %d", got)
	}
}

func TestFounded_isSetOnlyInANewCluster(t *testing.T) {
	for from, want := range map[int]int{Release01: 0, Release04: 0, Release05: Release05} {
		w := newWorld(t)
		w.ok(&RaiseVersion{To: from})
		w.ok(&PutNode{ID: "n1", Disk: "d", Version: ReleaseOf(Version)})
		w.ok(&RaiseVersion{To: Version})
		if restored, err := Restore(w.state.Encode()); err != nil || restored.Founded() != want {
			t.Errorf("a cluster of %s does not count as founded with version %d: %v", ReleaseOf(from), want, err)
		}
	}
}
