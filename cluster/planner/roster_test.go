package planner

import (
	"errors"
	"slices"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

func streamOn(node protocol.NodeID, epoch chunk.Epoch) *catalog.Stream {
	return &catalog.Stream{Incarnation: 7, Epoch: epoch, Replicas: []catalog.Replica{{Node: node}}}
}

func change(before, after *catalog.Stream) []catalog.Change {
	return []catalog.Change{{Kind: catalog.StreamChanged, Before: before, Stream: after}}
}

// A fence has started a replica here. The view then jumps, by a snapshot, over every
// state that placed the replica here.
func TestChanged_removesWhatOnlyAFencePlaced(t *testing.T) {
	for name, after := range map[string]*catalog.Stream{"deleted": nil, "moved on": streamOn("n3", 3)} {
		r := NewRoster("n1")
		if _, err := r.Fenced(nil, streamOn("n1", 2)); err != nil {
			t.Fatal(err)
		}
		affected := r.Changed(change(streamOn("n2", 1), after), 0)
		if !slices.Contains(affected, 7) || r.Placed(r.Stream(nil, 7)) {
			t.Errorf("%s: the replica stays; affected: %v", name, affected)
		}
	}
}

func TestDisplaced_late(t *testing.T) {
	r := NewRoster("n1")
	for _, epoch := range []chunk.Epoch{2, 1} {
		if s, err := r.Fenced(nil, streamOn("n1", epoch)); err != nil || s.Epoch != 2 {
			t.Errorf("a fence of epoch %d gives %+v, %v", epoch, s, err)
		}
	}
	r.Changed(change(streamOn("n1", 2), nil), 0)
	if _, err := r.Fenced(nil, streamOn("n1", 3)); !errors.Is(err, catalog.ErrStreamMissing) {
		t.Errorf("a fence after the deletion gives %v", err)
	}
}
