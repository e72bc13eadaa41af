package catalog

import (
	"errors"
	"strings"
	"testing"

	"github.com/millrace/millrace/replication/protocol"
)

// An operator's request is refused with a reason if it would stall or cost a majority.
func TestCanAddRemoveMove(t *testing.T) {
	w := newWorld(t, "n1", "n2", "n3", "n4", "n5")
	w.led("s", "n1", "n2", "n3")
	w.led("one", "n1")
	stream := w.get("s")
	w.ok(&MarkNode{ID: "n5", Draining: true})
	without := func(down ...protocol.NodeID) func(protocol.NodeID) bool {
		return func(n protocol.NodeID) bool {
			for _, d := range down {
				if d == n {
					return false
				}
			}
			return true
		}
	}
	all := without()
	for _, row := range []struct {
		what string
		err  error
		want error
		says string
	}{
		{"add", w.state.CanAdd(stream, "n4", all), nil, ""},
		{"add where one is", w.state.CanAdd(stream, "n2", all), ErrReplicaExists, ""},
		{"add to a stranger", w.state.CanAdd(stream, "n9", all), ErrNodeMissing, ""},
		{"add to a drained node", w.state.CanAdd(stream, "n5", all), ErrUnsafe, "undrain"},
		{"add to a node that is down", w.state.CanAdd(stream, "n4", without("n4")), ErrUnsafe, "does not answer"},
		{"add while one is down", w.state.CanAdd(stream, "n4", without("n3")), nil, ""},
		{"add without a majority", w.state.CanAdd(stream, "n4", without("n2", "n3")), ErrUnsafe, "bring n2, n3 back"},
		{"remove", w.state.CanRemove(stream, "n3", all), nil, ""},
		{"remove one that is down", w.state.CanRemove(stream, "n3", without("n3")), nil, ""},
		{"remove beside one that is down", w.state.CanRemove(stream, "n2", without("n3")), ErrUnsafe, "n3 (does not answer)"},
		{"remove without a majority", w.state.CanRemove(stream, "n3", without("n2", "n3")), ErrUnsafe, "bring n2, n3 back"},
		{"remove where none is", w.state.CanRemove(stream, "n4", all), ErrReplicaMissing, ""},
		{"remove the only one", w.state.CanRemove(w.get("one"), "n1", all), ErrUnsafe, "add one on another node first"},
		{"move", w.state.CanMove(stream, "n3", "n4", all), nil, ""},
		{"move from where none is", w.state.CanMove(stream, "n4", "n5", all), ErrReplicaMissing, ""},
		{"move to where one is", w.state.CanMove(stream, "n3", "n2", all), ErrReplicaExists, ""},
	} {
		if !errors.Is(row.err, row.want) || row.err != nil && !strings.Contains(row.err.Error(), row.says) {
			t.Errorf("%s: %v, want %v that says %q", row.what, row.err, row.want, row.says)
		}
	}
	// One after the other: the second has to wait, and is told for whom.
	w.ok(&AddReplicas{Replicas: []Added{{Stream: stream.Incarnation, Node: "n4"}}})
	w.ok(&MarkNode{ID: "n5"})
	err := w.state.CanAdd(w.get("s"), "n5", all)
	if !errors.Is(err, ErrUnsafe) || !strings.Contains(err.Error(), `on "n4" is still catching up`) {
		t.Errorf("add while another catches up: %v", err)
	}
	if err := w.state.CanRemove(w.get("s"), "n4", all); err != nil {
		t.Errorf("remove the one that catches up: %v", err)
	}
	w.ok(&RetireReplicas{Replicas: []Retired{{Stream: stream.Incarnation, Node: "n4"}}})
	err = w.state.CanAdd(w.get("s"), "n5", all)
	if !errors.Is(err, ErrUnsafe) || !strings.Contains(err.Error(), "is being removed") {
		t.Errorf("add while another goes: %v", err)
	}
}
