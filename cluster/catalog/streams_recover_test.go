package catalog

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// newWorld04 is a world on which all nodes know Release04.
func newWorld04(t *testing.T, nodes ...protocol.NodeID) *world {
	w := newWorld(t)
	for _, id := range nodes {
		w.ok(&PutNode{ID: id, Disk: "disk-" + string(id), Version: "0.4.0"})
	}
	w.ok(w.state.Raise())
	return w
}

func (w *world) replaceDisk(node protocol.NodeID) {
	w.t.Helper()
	w.ok(&PutNode{ID: node, Disk: "another", Version: "0.4.0", Replace: true})
}

// remainsOf is the answer of a replica that agrees with the catalog.
func remainsOf(s *Stream, node protocol.NodeID, tail chunk.Tail) protocol.Remains {
	r, _ := s.Replica(node)
	return protocol.Remains{Report: protocol.Report{Node: node, Tail: tail, Registration: r.Registration, NonVoting: r.NonVoting}}
}

func TestRecover_whichStreamsAreStranded(t *testing.T) {
	type nodes = []protocol.NodeID
	for _, row := range []struct {
		name            string
		voters          nodes // the first one leads
		paired          bool
		emptied, down   nodes
		needsAnOperator bool
	}{
		{"one of three is down", nodes{"n1", "n2", "n3"}, false, nil, nodes{"n1"}, false},
		{"two of three are down", nodes{"n1", "n2", "n3"}, false, nil, nodes{"n2", "n3"}, true},
		{"the leader fills two", nodes{"n1", "n2", "n3"}, false, nodes{"n2", "n3"}, nil, false},
		{"the leader and another are empty", nodes{"n1", "n2", "n3"}, false, nodes{"n1", "n2"}, nil, true},
		{"one of a pair is empty", nodes{"n1", "n2"}, true, nodes{"n1"}, nil, false},
		{"one of a pair is down", nodes{"n1", "n2"}, true, nil, nodes{"n1"}, true},
		{"both of a pair are empty", nodes{"n1", "n2"}, true, nodes{"n1", "n2"}, nil, true},
		{"one of two unsettled voters is empty", nodes{"n1", "n2"}, false, nodes{"n1"}, nil, true},
		{"the only one is empty", nodes{"n1"}, false, nodes{"n1"}, nil, true},
	} {
		w := newWorld04(t, "n1", "n2", "n3")
		w.led("s", row.voters...)
		if s := w.get("s"); row.paired {
			w.ok(&SettleVoters{[]Settlement{{s.Incarnation, s.Epoch, s.ConfigVersion}}})
		}
		for _, node := range row.emptied {
			w.replaceDisk(node)
		}
		if got := w.get("s").Stranded(func(n protocol.NodeID) bool { return !slices.Contains(row.down, n) }); got != row.needsAnOperator {
			t.Errorf("%s: stranded is %v", row.name, got)
		}
	}
}

func TestSettleVoters_pairsOnlyTwo(t *testing.T) {
	w := newWorld04(t, "n1", "n2", "n3", "n4")
	s := w.led("s", "n1", "n2", "n3", "n4")
	w.ok(&SettleVoters{[]Settlement{{s.Incarnation, s.Epoch, s.ConfigVersion}}})
	if w.get("s").Configuration().Paired {
		t.Error("one of four voters could lead alone")
	}
}

func TestSettleVoters_endsWithAChangeOfTheVoters(t *testing.T) {
	w := newWorld04(t, "n1", "n2", "n3")
	w.led("s", "n1", "n2")
	s := w.get("s")
	late := &SettleVoters{[]Settlement{{s.Incarnation, s.Epoch, s.ConfigVersion}}}
	w.ok(late)
	w.ok(&ChangeVoters{[]VoterChange{{Stream: s.Incarnation, Epoch: s.Epoch, Version: s.ConfigVersion, Node: "n2"}}})
	w.ok(&ChangeVoters{[]VoterChange{{Stream: s.Incarnation, Epoch: s.Epoch, Version: s.ConfigVersion + 1, Node: "n2", Voter: true}}})
	w.refused(late, ErrUnsettled)
	if w.get("s").Settled {
		t.Error("the new voters pass for settled")
	}
}

func TestSettleVoters_endsWithAnOutdatedVoter(t *testing.T) {
	w := newWorld04(t, "n1", "n2")
	w.led("s", "n1", "n2")
	s := w.get("s")
	w.ok(&SettleVoters{[]Settlement{{s.Incarnation, s.Epoch, s.ConfigVersion}}})
	w.replaceDisk("n1")
	w.ok(&MarkOutdated{"n2"})
	if !w.get("s").Stranded(everyone) {
		t.Error("an earlier copy of n2 would lead alone")
	}
}

// A leader calls each configuration settled only once, so the mark must begin a new one.
func TestSettleVoters_beginsAnewAfterAnOutdatedVoter(t *testing.T) {
	w := newWorld04(t, "n1", "n2")
	w.led("s", "n1", "n2")
	s := w.get("s")
	late := &SettleVoters{[]Settlement{{s.Incarnation, s.Epoch, s.ConfigVersion}}}
	w.ok(&MarkOutdated{"n2"})
	w.refused(late, ErrUnsettled)
	w.ok(&SettleVoters{[]Settlement{{s.Incarnation, s.Epoch, s.ConfigVersion + 1}}})
}

func TestSettleVoters_endsWithAnOutdatedCopyOfADeletedStream(t *testing.T) {
	w := newWorld04(t, "n1", "n2")
	w.led("s", "n1", "n2")
	s := w.get("s")
	w.ok(&SettleVoters{[]Settlement{{s.Incarnation, s.Epoch, s.ConfigVersion}}})
	deletion := w.deleteKeeping(s)
	w.ok(&MarkOutdated{"n2"})
	w.ok(&UndeleteStreams{Streams: deletion})
	w.replaceDisk("n1")
	if !w.get("s").Stranded(everyone) {
		t.Error("an earlier copy of n2 would lead alone")
	}
}

// The highest tail wins although its replica is non-voting. No command of the old leader counts afterwards.
func TestRecover_continuesFromTheHighestTail(t *testing.T) {
	w := newWorld04(t, "n1", "n2", "n3", "n4", "n5")
	w.led("s", "n1", "n2", "n3", "n4", "n5")
	w.replaceDisk("n4")
	old := w.get("s")
	plan := old.PlanRecovery([]protocol.Remains{remainsOf(old, "n3", chunk.Tail{Epoch: 1, LSN: 7}), remainsOf(old, "n4", chunk.Tail{Epoch: 1, LSN: 9})})
	if plan.From != "n4" || plan.Complete || !slices.Equal(plan.GivenUp, []protocol.NodeID{"n1", "n2", "n5"}) {
		t.Fatalf("the plan is %+v", plan)
	}
	command := &RecoverStreams{[]Recovery{plan.Recovery}}
	w.ok(command)
	w.refused(command, ErrStaleVersion)
	s := w.get("s")
	if !slices.Equal(s.Voters(), []protocol.NodeID{"n4"}) || len(s.Replicas) != 2 || s.Led() || s.Recovered != old.Epoch+1 {
		t.Fatalf("the stream is %+v", s)
	}
	w.refused(&ClearReplicas{[]Cleared{{s.Incarnation, "n3", 0, old.Epoch}}}, ErrStaleEpoch)
	empty := []protocol.Remains{remainsOf(s, "n4", chunk.Tail{})}
	if s.NeedsRecovery(empty) {
		t.Error("the chosen replica can't lead")
	}
	w.ok(&PutNode{ID: "n4", Disk: "a third", Version: "0.4.0", Replace: true})
	s = w.get("s")
	if !s.NeedsRecovery([]protocol.Remains{remainsOf(s, "n4", chunk.Tail{Epoch: 1, LSN: 3})}) {
		t.Error("the choice holds for another disk")
	}
}

func TestRecover_givingUpNodesChoosesEveryReplica(t *testing.T) {
	w := newWorld04(t, "n1")
	w.led("s", "n1")
	w.ok(&GiveUpNodes{Keep: "n1"})
	if s := w.get("s"); !s.Replicas[0].Chosen || s.Led() {
		t.Errorf("the stream is %+v", s)
	}
}

func TestCanReplaceDisk_keepsASoleVoterBeforeRelease04(t *testing.T) {
	w := newWorld(t, "n1", "n2")
	w.led("both", "n1", "n2")
	w.led("sole", "n1")
	if sole, other := w.state.CanReplaceDisk("n1"), w.state.CanReplaceDisk("n2"); sole == nil || other != nil {
		t.Errorf("for the sole voter: %v; for the other node: %v", sole, other)
	}
}
