package planner

import (
	"fmt"
	"slices"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

func TestNextSteps_leavingNode(t *testing.T) {
	g := newStage(t, "n1", "n2", "n3", "n4")
	g.settle("s", "n2", "n1", "n3")
	g.ok(&catalog.MarkNode{ID: "n1", Leaving: true})
	g.expect("s", "add n4 for n1")
	instead := &catalog.AddReplicas{Replicas: []catalog.Added{{Stream: g.get("s").Incarnation, Node: "n4", Instead: "n1"}}}
	g.ok(instead)
	g.shape("s", "e1 v2 n1! *n2 n3 n4l-")
	g.refused(instead, catalog.ErrReplicaExists)
	instead.Replicas[0].Node = "n5"
	g.ok(&catalog.PutNode{ID: "n5", Disk: "d"})
	g.refused(instead, catalog.ErrReplicaMissing) // replaced already
	g.expect("s", "")                             // n4 catches up
	if c, _ := NextChange(g.get("s"), "n2", g.get("s").ConfigVersion, everyone, catalog.NoFindings); c != nil {
		t.Errorf("the newcomer is not awaited: %+v", c)
	}
	g.ok(g.change("s", "n4", true))
	c, _ := NextChange(g.get("s"), "n2", g.get("s").ConfigVersion, everyone, catalog.NoFindings)
	if c == nil || c.Node != "n1" || c.Voter {
		t.Fatalf("change %+v", c)
	}
	g.ok(&catalog.ChangeVoters{Changes: []catalog.VoterChange{*c}})
	g.expect("s", "") // its leader removes n1
	g.ok(g.remove("s", "n1"))
	g.expect("s", "")
	g.shape("s", "e1 v5 *n2 n3 n4")
	if got := catalog.Departed(g.state); !slices.Equal(got, []protocol.NodeID{"n1"}) {
		t.Errorf("departed: %v", got)
	}
}

// Without a further node the stream shrinks; the last replica stays and says why.
func TestNextSteps_leavingNodeWithoutAReplacement(t *testing.T) {
	g := newStage(t, "n1", "n2")
	g.settle("s", "n2", "n1")
	g.settle("alone", "n1")
	g.ok(&catalog.MarkNode{ID: "n1", Leaving: true})
	g.expect("s", "retire n1")
	g.expect("alone", "add n2 for n1")
	g.elections.See("n2", Gone)
	g.expect("alone", "stuck the only replica is on node n1, which is to leave, and no other node can hold it")
	if got := catalog.Departed(g.state); len(got) != 0 {
		t.Errorf("departed: %v", got)
	}
}

func TestNextSteps_fewLearnersAtATime(t *testing.T) {
	g := newStage(t, "n1", "n2", "n3", "n4")
	var all []chunk.Incarnation
	for i := range 3 * catalog.LearnersMax {
		name := fmt.Sprintf("s%d", i)
		g.settle(name, "n2", "n1", "n3")
		all = append(all, g.get(name).Incarnation)
	}
	g.ok(&catalog.MarkNode{ID: "n1", Leaving: true})
	steps := NextSteps(g.state, g.elections, all, g.tick)
	if len(steps.Added) != catalog.LearnersMax || len(steps.Waiting) != 2*catalog.LearnersMax || len(steps.Retired) != 0 {
		t.Errorf("%d added, %d put off, %d retired", len(steps.Added), len(steps.Waiting), len(steps.Retired))
	}
	g.ok(&catalog.AddReplicas{Replicas: steps.Added})
	steps = NextSteps(g.state, g.elections, steps.Waiting, g.tick)
	if len(steps.Added) != 0 || len(steps.Waiting) != 2*catalog.LearnersMax {
		t.Errorf("%d added though all that may catch up do", len(steps.Added))
	}
}

func TestNextChange(t *testing.T) {
	for _, row := range []struct {
		name    string
		build   func(w *world)
		by      protocol.NodeID
		down    []protocol.NodeID
		want    protocol.NodeID // the node that becomes a learner, "" for none
		blocked bool
	}{
		{"nothing to do", func(w *world) {}, "n1", nil, "", false},
		{"one is to go", func(w *world) { w.retire("n2") }, "n1", nil, "n2", false},
		{"not by a follower", func(w *world) { w.retire("n2") }, "n2", nil, "", false},
		{"the leader goes last", func(w *world) { w.retire("n1"); w.retire("n3") }, "n1", nil, "n3", false},
		{"the leader goes", func(w *world) { w.retire("n1") }, "n1", nil, "n1", false},
		{"not while one comes", func(w *world) { w.retire("n2"); w.add("n4") }, "n1", nil, "", false},
		{"not if too few would count", func(w *world) { w.retire("n2"); w.ok(register(w.get("s"), "n3")) }, "n1", nil, "", false},
		{"a non-voting one first", func(w *world) { w.retire("n3"); w.ok(register(w.get("s"), "n3")) }, "n1", nil, "n3", false},
		{"not if too few would be there", func(w *world) { w.retire("n2") }, "n1", []protocol.NodeID{"n3"}, "", true},
		{"not the leader either", func(w *world) { w.retire("n1") }, "n1", []protocol.NodeID{"n3"}, "", true},
		{"one that is not there", func(w *world) { w.retire("n3") }, "n1", []protocol.NodeID{"n3"}, "n3", false},
		{"one that is not there first", func(w *world) { w.retire("n2"); w.retire("n3") }, "n1", []protocol.NodeID{"n3"}, "n3", false},
	} {
		t.Run(row.name, func(t *testing.T) {
			w := newWorld(t, "n1", "n2", "n3", "n4")
			w.led("s", "n1", "n2", "n3")
			row.build(w)
			s := w.get("s")
			up := func(n protocol.NodeID) bool { return !slices.Contains(row.down, n) }
			c, blocked := NextChange(s, row.by, s.ConfigVersion, up, catalog.NoFindings)
			if c == nil && row.want != "" || c != nil && c.Node != row.want || blocked != row.blocked {
				t.Fatalf("change %+v, blocked %v, want %q, %v", c, blocked, row.want, row.blocked)
			}
			if unsettled, _ := NextChange(s, row.by, s.ConfigVersion-1, up, catalog.NoFindings); unsettled != nil {
				t.Error("a change on a version that is not settled")
			}
			if c != nil {
				w.ok(&catalog.ChangeVoters{Changes: []catalog.VoterChange{*c}})
			}
		})
	}
}

// Dead voters are demoted one by one while the stream has a majority. That restores its
// tolerance of failures.
func TestNextChange_lostNodesGo(t *testing.T) {
	w := newWorld(t, "n1", "n2", "n3", "n4", "n5")
	w.led("s", "n1", "n2", "n3", "n4", "n5")
	up := func(n protocol.NodeID) bool { return n <= "n3" }
	var gone []protocol.NodeID
	for _, n := range []protocol.NodeID{"n2", "n4", "n5"} { // n2 waits for one of the others
		w.retire(n)
	}
	for {
		c, blocked := NextChange(w.get("s"), "n1", w.get("s").ConfigVersion, up, catalog.NoFindings)
		if blocked {
			t.Fatalf("behind %v the next one waits", gone)
		}
		if c == nil {
			break
		}
		w.ok(&catalog.ChangeVoters{Changes: []catalog.VoterChange{*c}})
		gone = append(gone, c.Node)
	}
	if want := []protocol.NodeID{"n4", "n2", "n5"}; !slices.Equal(gone, want) {
		t.Errorf("%v went, want %v", gone, want)
	}
}
