package planner

import (
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

var (
	lagging = catalog.Finding{Lag: "it is 9 chunks behind"}
	rotten  = catalog.Finding{Damaged: true}
)

func finds(found catalog.Findings) catalog.Lookup {
	return func(*catalog.Stream) (catalog.Findings, bool) { return found, true }
}

func pending(*catalog.Stream) (catalog.Findings, bool) { return nil, false }

// A copy can go bad after the command. The leader's own check then keeps the leaving voter.
func TestNextChange_keepsAGoodMajority(t *testing.T) {
	for _, row := range []struct {
		name, leave string
		lookup      catalog.Lookup
		want        protocol.NodeID
	}{
		{"all are good", "n2", catalog.NoFindings, "n2"},
		{"nothing is known yet", "n2", pending, ""},
		{"another lags", "n2", finds(catalog.Findings{"n3": lagging}), ""},
		{"the leader is damaged", "n2", finds(catalog.Findings{"n1": rotten}), ""},
		{"the bad one goes first", "n2 n3", finds(catalog.Findings{"n3": lagging}), "n3"},
	} {
		w := newWorld(t, "n1", "n2", "n3")
		w.led("s", "n1", "n2", "n3")
		for _, n := range ids(row.leave) {
			w.retire(n)
		}
		c, blocked := NextChange(w.get("s"), "n1", w.get("s").ConfigVersion, everyone, row.lookup)
		if blocked != (row.want == "") || c != nil && c.Node != row.want {
			t.Errorf("%s: change %+v, blocked %v, want %q", row.name, c, blocked, row.want)
		}
	}
}

func TestReconcile_keepsTheGoodCopies(t *testing.T) {
	for _, row := range []struct {
		name   string
		lookup catalog.Lookup
		want   protocol.NodeID
	}{
		{"the damaged leader goes", finds(catalog.Findings{"n1": rotten}), "n1"},
		{"the one that lags goes", finds(catalog.Findings{"n2": lagging}), "n2"},
		{"too few are good", finds(catalog.Findings{"n2": lagging, "n3": rotten}), ""},
		{"nothing is known yet", pending, ""},
	} {
		e := newEstate(t, "n1 n2 n3")
		e.led("s", "n1", "n2", "n3")
		e.want("s", 2)
		var got protocol.NodeID
		for _, x := range Reconcile(e.state, e.eligibility, row.lookup, RebalanceOptions{}).Retired {
			got = x.Node
		}
		if got != row.want {
			t.Errorf("%s: %q goes, want %q", row.name, got, row.want)
		}
	}
}

// A demoted voter keeps its files until a leader says that the remaining voters hold the commit.
func TestRemovals_waitForTheOthers(t *testing.T) {
	e := newEstate(t, "n1 n2 n3")
	e.led("s", "n1", "n2", "n3")
	e.retire("n2")
	settled := func() []Proposal {
		s := e.get("s")
		w := NewProposals(s.Leader.Node)
		w.Add(s.Incarnation, protocol.Proposal{Kind: protocol.ProposeSettled, Node: s.Leader.Node, Epoch: s.Epoch, Config: s.ConfigVersion})
		return w.Take()
	}
	want := func(what string, list []Proposal, lookup catalog.Lookup, removed int) {
		t.Helper()
		if body, _ := Removals(e.state, e.get("s").Leader.Node, list, everyone, lookup); len(body.Replicas) != removed {
			t.Errorf("%s: %v is removed", what, body.Replicas)
		}
	}
	before := settled()
	e.ok(e.change("s", "n2", false))
	if steps := NextSteps(e.state, NewElections(), []chunk.Incarnation{e.get("s").Incarnation}, 1); len(steps.Removed) > 0 {
		t.Error("the coordinator removes it at once")
	}
	want("not settled", before, catalog.NoFindings, 0)
	want("another is damaged", settled(), finds(catalog.Findings{"n3": rotten}), 0)
	want("settled", settled(), catalog.NoFindings, 1)

	before = settled()
	e.ok(&catalog.GrantEpochs{Streams: []catalog.Grant{{Stream: e.get("s").Incarnation, Epoch: e.get("s").Epoch + 1}}})
	e.elect(e.get("s"), "n3")
	want("the leader has died", before, catalog.NoFindings, 0)
	want("the next one is settled", settled(), catalog.NoFindings, 1)
}
