package planner

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

func (g *stage) transfer(name string, to protocol.NodeID) {
	g.t.Helper()
	g.ok(&catalog.TransferLeaders{Transfers: []catalog.Transfer{{Stream: g.get(name).Incarnation, To: to}}})
}

func TestNextSteps_transfer(t *testing.T) {
	g := newStage(t, "n1", "n2", "n3")
	g.settle("s", "n1", "n2", "n3")
	s := g.get("s")
	g.transfer("s", "n3")
	g.expect("s", "n1 hands over to n3")
	g.expect("s", "") // asked already
	g.elections.HandoverFailed(s.Incarnation, 1, g.tick)
	g.expect("s", "wake 51")
	g.tick = 51
	g.expect("s", "n1 hands over to n3")
	g.elections.HandedOver(s, 1, "n3")
	g.expect("s", "grant 2")
	steps := NextSteps(g.state, g.elections, []chunk.Incarnation{s.Incarnation}, g.tick)
	if steps.Grants[0].Prefer != "n3" {
		t.Errorf("the heir is not preferred: %+v", steps.Grants[0])
	}
	g.ok(&catalog.GrantEpochs{Streams: steps.Grants})
	g.expect("s", "fence n1, fence n2, fence n3")
	for _, n := range []protocol.NodeID{"n1", "n2", "n3"} {
		g.report("s", n, 1, 9)
	}
	g.expect("s", "elect n3")
	g.elect(g.get("s"), "n3")
	g.expect("s", "install n3")
	if g.get("s").Target != "" {
		t.Error("the wish is not fulfilled")
	}
}

// A transfer does not wait for a third voter. It does wait for the old leader, which may
// hold offsets that were stored during the handover.
func TestNextSteps_transferWaitsForNoThird(t *testing.T) {
	for _, x := range []struct {
		reports []protocol.NodeID
		want    string
	}{
		{[]protocol.NodeID{"n1", "n3"}, "elect n3"},
		{[]protocol.NodeID{"n2", "n3"}, "wake 101"},
		{[]protocol.NodeID{"n1", "n2"}, "wake 1001"},
	} {
		g := newStage(t, "n1", "n2", "n3")
		g.settle("s", "n1", "n2", "n3")
		s := g.get("s")
		g.transfer("s", "n3")
		g.expect("s", "n1 hands over to n3")
		g.elections.HandedOver(s, 1, "n3")
		grants := NextSteps(g.state, g.elections, []chunk.Incarnation{s.Incarnation}, g.tick).Grants
		g.ok(&catalog.GrantEpochs{Streams: grants})
		g.expect("s", "fence n1, fence n2, fence n3")
		for _, n := range x.reports {
			g.report("s", n, 1, 9)
		}
		g.expect("s", x.want)
		// The next election is one like any other.
		g.elect(g.get("s"), "n3")
		g.ok(&catalog.GrantEpochs{Streams: []catalog.Grant{{Stream: s.Incarnation, Epoch: 3}}})
		g.expect("s", "fence n1, fence n2, fence n3")
		g.report("s", "n1", 2, 10)
		g.report("s", "n3", 2, 10)
		g.expect("s", "wake 101")
	}
}

// The target syncs its promise before it reports. A slow sync must not undo the move, but publishers
// wait at most a second for it (D4).
func TestNextSteps_electionAwaitsASlowTarget(t *testing.T) {
	for move, endEpoch := range map[string]func(*stage){
		"handover":        func(g *stage) { g.elections.HandedOver(g.get("s"), 1, "n3") },
		"new coordinator": func(g *stage) { g.transfer("s", "n3"); g.elections.Over(g.get("s"), 1) },
	} {
		for _, target := range []struct {
			name string
			act  func(*stage)
			want string
		}{
			{"reports", func(g *stage) { g.report("s", "n3", 1, 9) }, "elect n3"},
			{"fails", func(g *stage) { g.fail("s", "n3") }, "elect n1"},
			{"hangs", func(g *stage) { g.tick = 1001 }, "elect n1"},
		} {
			t.Run(move+"/"+target.name, func(t *testing.T) {
				g := newStage(t, "n1", "n2", "n3")
				g.settle("s", "n1", "n2", "n3")
				endEpoch(g)
				g.ok(&catalog.GrantEpochs{Streams: NextSteps(g.state, g.elections, []chunk.Incarnation{g.get("s").Incarnation}, g.tick).Grants})
				g.expect("s", "fence n1, fence n2, fence n3")
				g.report("s", "n1", 1, 9)
				g.report("s", "n2", 1, 8)
				g.tick = 500
				g.expect("s", "wake 1001")
				target.act(g)
				g.expect("s", target.want)
			})
		}
	}
}

// The target's second does not begin again when another voter's fence is retried.
func TestNextSteps_retryGivesATargetNoMoreTime(t *testing.T) {
	nodes := []protocol.NodeID{"n1", "n2", "n3", "n4", "n5"}
	g := newStage(t, nodes...)
	g.settle("s", nodes...)
	g.transfer("s", "n5")
	g.ok(&catalog.GrantEpochs{Streams: []catalog.Grant{{Stream: g.get("s").Incarnation, Epoch: 2}}})
	g.next("s")
	for _, node := range nodes[:3] {
		g.report("s", node, 1, 9)
	}
	g.fail("s", "n4")
	g.tick = 500
	g.expect("s", "fence n4, wake 1001")
}

// A target that has lost its data can't win, so the election does not prefer it.
func TestNextSteps_electionIgnoresAnEmptiedTarget(t *testing.T) {
	g := newStage(t, "n1", "n2", "n3")
	g.settle("s", "n1", "n2", "n3")
	g.transfer("s", "n3")
	g.ok(register(g.get("s"), "n3"))
	g.elections.Over(g.get("s"), 1)
	grants := NextSteps(g.state, g.elections, []chunk.Incarnation{g.get("s").Incarnation}, g.tick).Grants
	if len(grants) != 1 || grants[0].Prefer != "" {
		t.Errorf("the grants are %+v, want one without a preference", grants)
	}
}

func TestNextSteps_transferWaitsForItsTarget(t *testing.T) {
	g := newStage(t, "n1", "n2")
	g.settle("s", "n1", "n2")
	g.transfer("s", "n2")
	g.elections.See("n2", Gone)
	g.expect("s", "")
	g.elections.See("n2", Up)
	g.ok(register(g.get("s"), "n2")) // emptied since
	g.expect("s", "")
}

// An unavailable target does not keep a leader on a draining node. A transfer ends when
// the target's replica leaves.
func TestNextSteps_drainDespiteAWish(t *testing.T) {
	g := newStage(t, "n1", "n2", "n3")
	g.settle("s", "n1", "n2", "n3")
	g.transfer("s", "n2")
	g.elections.See("n2", Gone)
	g.ok(&catalog.MarkNode{ID: "n1", Draining: true})
	g.expect("s", "n1 hands over to n3")
}

// A demoted leader resigns by itself. If the coordinator that heard it is gone, the next
// one asks for a handover.
func TestNextSteps_leaderThatVotesNoMore(t *testing.T) {
	g := newStage(t, "n1", "n2", "n3")
	g.settle("s", "n1", "n2", "n3")
	s := g.get("s")
	g.ok(&catalog.RetireReplicas{Replicas: []catalog.Retired{{Stream: s.Incarnation, Node: "n1"}}})
	g.ok(&catalog.ChangeVoters{Changes: []catalog.VoterChange{{Stream: s.Incarnation, Epoch: 1, Version: 1, Node: "n1"}}})
	if got := g.next("s"); got != "n1 hands over to n2" && got != "n1 hands over to n3" {
		t.Errorf("the steps are %q, want a handing over", got)
	}
}

func TestNextSteps_drain(t *testing.T) {
	g := newStage(t, "n1", "n2", "n3")
	g.settle("s", "n1", "n2", "n3")
	g.settle("alone", "n1")
	g.ok(&catalog.MarkNode{ID: "n1", Draining: true})
	g.ok(&catalog.MarkNode{ID: "n3", Draining: true})
	g.expect("s", "n1 hands over to n2") // n3 drains too
	g.expect("alone", "")                // nobody else could lead
	g.elections.See("n2", Gone)
	g.settle("t", "n1", "n2", "n3")
}

// A drain of many streams asks few leaders at a time; what is put off is not
// forgotten.
func TestNextSteps_drainIsBounded(t *testing.T) {
	const streams = 100
	g := newStage(t, "n1", "n2")
	var all []chunk.Incarnation
	for i := range streams {
		name := fmt.Sprintf("s%d", i)
		g.settle(name, "n1", "n2")
		all = append(all, g.get(name).Incarnation)
	}
	g.ok(&catalog.MarkNode{ID: "n1", Draining: true})
	seen := map[chunk.Incarnation]bool{}
	look := all
	for range streams {
		steps := NextSteps(g.state, g.elections, look, g.tick)
		if len(steps.Handovers) == 0 {
			break
		}
		if len(g.elections.handing) > handoversMax {
			t.Fatalf("%d leaders hand over at once", len(g.elections.handing))
		}
		for _, h := range steps.Handovers {
			if seen[h.Stream] {
				t.Fatalf("stream %s was asked twice", h.Stream)
			}
			seen[h.Stream] = true
			s, _ := g.state.Incarnation(h.Stream)
			g.elections.HandedOver(s, 1, h.To)
		}
		look = steps.Waiting
		g.tick = max(g.tick, steps.Wake)
	}
	if len(seen) != streams {
		t.Errorf("%d of %d leaders were asked", len(seen), streams)
	}
}

// A leader that votes no more stays where no election could follow it.
func TestNextSteps_handsOverNothingWithoutAMajority(t *testing.T) {
	g := newStage(t, "n1", "n2", "n3")
	g.settle("s", "n1", "n2", "n3")
	s := g.get("s")
	g.retire("n1")
	g.ok(&catalog.ChangeVoters{Changes: []catalog.VoterChange{{Stream: s.Incarnation, Epoch: 1, Version: 1, Node: "n1"}}})
	g.elections.See("n3", Gone)
	g.expect("s", "")
	g.elections.See("n3", Up)
	if got := g.next("s"); got != "n1 hands over to n2" && got != "n1 hands over to n3" {
		t.Errorf("the steps are %q, want a handing over", got)
	}
}

func (w *world) retire(node protocol.NodeID) {
	w.ok(&catalog.RetireReplicas{Replicas: []catalog.Retired{{Stream: w.get("s").Incarnation, Node: node}}})
}

func (w *world) add(node protocol.NodeID) {
	w.ok(&catalog.AddReplicas{Replicas: []catalog.Added{{Stream: w.get("s").Incarnation, Node: node}}})
}
