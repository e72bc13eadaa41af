package catalog

import (
	"errors"
	"testing"
)

func TestMarkNode_forStop(t *testing.T) {
	stop, back := &MarkNode{ID: "n1", Draining: true, ForStop: true}, &MarkNode{ID: "n1", ForStop: true}
	drain, remove := &MarkNode{ID: "n1", Draining: true}, &MarkNode{ID: "n1", Leaving: true}
	if err := newWorld(t, "n1").state.CheckCommand(Command{Body: stop}); !errors.Is(err, ErrOldMember) {
		t.Errorf("beside an old node: %v", err)
	}
	for _, c := range []struct {
		name              string
		commands          []Body
		draining, leaving bool
	}{
		{"stopped", []Body{stop}, true, false},
		{"restarted", []Body{stop, stop, back}, false, false},
		{"restarted on a new disk", []Body{stop, &PutNode{ID: "n1", Disk: "new", Version: ReleaseOf(Version), Replace: true}, back}, false, false},
		{"drained before the stop", []Body{drain, stop, back}, true, false},
		{"drained while it is down", []Body{stop, drain, back}, true, false},
		{"being removed", []Body{remove, stop, back}, true, true},
	} {
		w := newWorld(t, "n1")
		w.upgrade()
		w.ok(&PutNode{ID: "n2", Disk: "disk-n2", Version: ReleaseOf(Version)}) // one node must stay
		for _, command := range c.commands {
			w.ok(command)
		}
		if n, _ := w.state.Node("n1"); n.Draining != c.draining || n.Leaving != c.leaving {
			t.Errorf("%s: %+v", c.name, n)
		}
	}
}

// Overlapping calls pass the leader's check together, so the catalog has the last word. Older nodes would accept the command.
func TestMarkNode_oneNodeStays(t *testing.T) {
	for release, want := range map[string]error{"0.6.0": nil, "0.7.0": ErrUnsafe} {
		w := newWorld(t, "n1", "n2")
		w.ok(&PutNode{ID: "n1", Disk: "disk-n1", Version: release})
		w.ok(&PutNode{ID: "n2", Disk: "disk-n2", Version: release})
		w.ok(w.state.Raise())
		w.ok(&MarkNode{ID: "n1", Leaving: true})
		w.ok(&MarkNode{ID: "n1", Leaving: true})
		if err := w.do(&MarkNode{ID: "n2", Leaving: true}).Err(); !errors.Is(err, want) {
			t.Errorf("release %s: %v, want %v", release, err, want)
		}
	}
}
