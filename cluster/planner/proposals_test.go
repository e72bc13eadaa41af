package planner

import (
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
)

// A leader says only once that its voters are settled. That proposal must survive a
// repeated promotion in the same batch, or a leaving voter would stay for ever.
func TestVoterChanges_settledBehindAnother(t *testing.T) {
	g := newStage(t, "n1", "n2", "n3")
	g.settle("s", "n1", "n2", "n3")
	g.ok(&catalog.RetireReplicas{Replicas: []catalog.Retired{{Stream: g.get("s").Incarnation, Node: "n2"}}})
	s := g.get("s")
	w := NewProposals("n1")
	w.Add(s.Incarnation, protocol.Proposal{Kind: protocol.ProposeSettled, Node: "n1", Epoch: s.Epoch, Config: s.ConfigVersion})
	w.Add(s.Incarnation, protocol.Proposal{Kind: protocol.ProposePromote, Node: "n3", Epoch: s.Epoch, Config: s.ConfigVersion})
	body, _, later := VoterChanges(g.state, "n1", w.Take(), everyone, catalog.NoFindings)
	g.ok(body)
	if r, _ := g.get("s").Replica("n2"); !r.Voter || len(later) != 1 {
		t.Fatalf("n2 is %+v, and %d wishes are to come again; want a voter, and 1", r, len(later))
	}
	w.Add(later[0].Stream, later[0].Proposal)
	body, _, _ = VoterChanges(g.state, "n1", w.Take(), everyone, catalog.NoFindings)
	g.ok(body)
	if r, _ := g.get("s").Replica("n2"); r.Voter {
		t.Errorf("n2 is %+v, want a learner", r)
	}
}

// A retried proposal does not undo a newer settled configuration.
func TestProposals_olderComesAgain(t *testing.T) {
	g := newStage(t, "n1", "n2", "n3", "n4")
	g.settle("s", "n1", "n2", "n3")
	i := g.get("s").Incarnation
	w := NewProposals("n1")
	settled := func(v protocol.ConfigVersion) {
		w.Add(i, protocol.Proposal{Kind: protocol.ProposeSettled, Node: "n1", Epoch: 1, Config: v})
	}
	settled(1)
	g.ok(&catalog.AddReplicas{Replicas: []catalog.Added{{Stream: i, Node: "n4"}}})
	settled(2)
	settled(1)
	newcomer, _ := g.get("s").Replica("n4")
	w.Add(i, protocol.Proposal{Kind: protocol.ProposePromote, Node: "n4", Epoch: 1, Config: 2, Registration: newcomer.Registration})
	body, _, _ := VoterChanges(g.state, "n1", w.Take(), everyone, catalog.NoFindings)
	g.ok(body)
	if r, _ := g.get("s").Replica("n4"); !r.Voter {
		t.Errorf("n4 is %+v, want a voter", r)
	}
}

// No promotion or demotion may leave a stream without a live majority. The blocked
// proposal is kept for later.
func TestVoterChanges_whoIsThere(t *testing.T) {
	g := newStage(t, "n1", "n2", "n3", "n4")
	g.settle("s", "n1", "n2", "n3")
	i := g.get("s").Incarnation
	g.ok(&catalog.AddReplicas{Replicas: []catalog.Added{{Stream: i, Node: "n4", Instead: "n2"}}})
	down := protocol.NodeID("")
	up := func(n protocol.NodeID) bool { return n != "n3" && n != down }
	w := NewProposals("n1")
	say := func(kind protocol.ProposalKind, node protocol.NodeID) (changes int, later []Proposal) {
		s := g.get("s")
		r, _ := s.Replica(node)
		w.Add(i, protocol.Proposal{Kind: protocol.ProposeSettled, Node: "n1", Epoch: s.Epoch, Config: s.ConfigVersion})
		w.Take()
		w.Add(i, protocol.Proposal{Kind: kind, Node: node, Epoch: s.Epoch, Config: s.ConfigVersion, Registration: r.Registration})
		body, _, later := VoterChanges(g.state, "n1", w.Take(), up, catalog.NoFindings)
		g.ok(body)
		return len(body.Changes), later
	}
	down = "n4"
	if changes, later := say(protocol.ProposePromote, "n4"); changes != 0 || len(later) != 0 {
		t.Errorf("n4 is gone: %d changes, %d later", changes, len(later))
	}
	down = ""
	if changes, _ := say(protocol.ProposePromote, "n4"); changes != 1 {
		t.Errorf("n4 is there: %d changes", changes)
	}
	down = "n4"
	if changes, later := say(protocol.ProposeSettled, "n1"); changes != 0 || len(later) != 1 {
		t.Errorf("n2 is to go while n3 and n4 are gone: %d changes, %d later", changes, len(later))
	}
	down = ""
	if changes, later := say(protocol.ProposeSettled, "n1"); changes != 1 || len(later) != 0 {
		t.Errorf("n2 is to go while n3 is gone: %d changes, %d later", changes, len(later))
	}
}

// An election reaches a replica directly. So a node whose catalog lags can lead an undeleted stream
// before it applies the deletion. The leader says only once that its voters are settled.
func TestProposals_keepASettlementThatIsNewerThanADeletion(t *testing.T) {
	w := NewProposals("n1")
	w.Add(1, protocol.Proposal{Kind: protocol.ProposeSettled, Node: "n1", Epoch: 15, Config: 7})
	w.Take()
	undeleted := &catalog.Stream{
		Incarnation: 1, Epoch: 15, ConfigVersion: 7, Leader: catalog.Leader{Node: "n1"},
		Replicas: []catalog.Replica{{Node: "n1", Voter: true}, {Node: "n2", Voter: true, Leaving: true}},
	}
	w.Changed([]catalog.Change{
		{Kind: catalog.StreamChanged, Before: &catalog.Stream{Incarnation: 1, Epoch: 14}},
		{Kind: catalog.StreamChanged, Stream: undeleted},
	})
	if got := w.Take(); len(got) != 1 || got[0].settlement != (settlement{15, 7}) {
		t.Errorf("got %+v, want the settlement of epoch 15, without which n2 never leaves", got)
	}
	w.Changed([]catalog.Change{{Kind: catalog.StreamChanged, Before: undeleted}})
	if len(w.settled) > 0 {
		t.Error("a later deletion leaves the settlement in memory")
	}
}
