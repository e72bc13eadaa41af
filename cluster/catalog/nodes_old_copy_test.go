package catalog

import (
	"testing"

	"github.com/millrace/millrace/replication/protocol"
)

// A replica becomes non-voting only while the others can elect a leader without it.
func TestMarkOutdated_leavesAMajority(t *testing.T) {
	w := newWorld(t, "n1")
	w.upgrade()
	for _, id := range []protocol.NodeID{"n2", "n3"} {
		w.ok(&PutNode{ID: id, Disk: "disk", Version: ReleaseOf(Version)})
	}
	w.led("three", "n1", "n2", "n3")
	w.led("two", "n1", "n2")
	w.led("one", "n1")
	w.deleteKeeping(w.led("deleted", "n1", "n2", "n3"))
	w.ok(&MarkOutdated{"n1"})
	first := w.get("three").Replicas[0].Registration
	w.ok(&MarkOutdated{"n2"})
	w.ok(&MarkOutdated{"n1"})
	w.refused(&MarkOutdated{"n4"}, ErrNodeMissing)
	for s := range w.state.Streams() {
		for _, r := range s.Replicas {
			if r.NonVoting != (s.Name == "three" && r.Node == "n1") {
				t.Errorf("%s has the replica %+v", s.Name, r)
			}
		}
	}
	if s := w.get("three"); s.Replicas[0].Registration <= first || s.Leader.Node == "n1" {
		t.Errorf("a replica that went back twice keeps its registration, or leads: %+v", s)
	}
	if counting := w.state.DeletedStreams()[0].Counting(); len(counting) != 2 || counting[0] != "n2" {
		t.Errorf("the deleted stream counts on %v", counting)
	}
}
