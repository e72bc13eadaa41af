package planner

import (
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/disks"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// fullLeader has a stream that n1 leads on a full disk.
func fullLeader(t *testing.T) *stage {
	g := newStage(t, "n1", "n2", "n3")
	g.agree(catalog.Version)
	g.settle("s", "n1", "n2", "n3")
	g.elections.SeeDisk("n1", disks.Full)
	return g
}

func TestNextSteps_fullLeaderStays(t *testing.T) {
	for name, change := range map[string]func(*stage){
		"another disk is full":    func(g *stage) { g.elections.SeeDisk("n2", disks.Full) },
		"another disk is stalled": func(g *stage) { g.elections.SeeDisk("n2", disks.Stalled) },
		"another node is gone":    func(g *stage) { g.elections.See("n3", Gone) },
		"its disk is only slow":   func(g *stage) { g.elections.SeeDisk("n1", disks.Slow|disks.Late) },
	} {
		g := fullLeader(t)
		change(g)
		if got := g.next("s"); got != "" {
			t.Errorf("%s: %s", name, got)
		}
	}
}

// A pin does not hold the leader, and a successor that fails is not asked for ever.
func TestNextSteps_fullLeaderHandsOver(t *testing.T) {
	g := fullLeader(t)
	s := g.get("s")
	g.ok(&catalog.PinLeader{Stream: s.Incarnation, Node: "n1"})
	g.elections.SeeDisk("n3", disks.Slow)
	g.expect("s", "n1 hands over to n2")
	g.expect("s", "")
	g.elections.HandoverFailed(s.Incarnation, 1, g.tick)
	g.expect("s", "wake 51")
	g.tick = 51
	g.expect("s", "n1 hands over to n3")
}

func TestNextSteps_tiesGoToSoundDisks(t *testing.T) {
	g := fullLeader(t)
	s := g.get("s")
	g.elections.SeeDisk("n2", disks.Recovering)
	g.ok(&catalog.GrantEpochs{Streams: []catalog.Grant{{Stream: s.Incarnation, Epoch: 2, Prefer: "n1"}}})
	g.expect("s", "fence n1, fence n2, fence n3")
	for _, n := range []protocol.NodeID{"n1", "n2", "n3"} {
		g.report("s", n, 1, 9)
	}
	g.expect("s", "elect n3")
}

func TestNextSteps_leavingNodeCopiesToFreeSpace(t *testing.T) {
	for tight, want := range map[protocol.NodeID]protocol.NodeID{"n4": "n5", "n5": "n4"} {
		g := newStage(t, "n1", "n2", "n3", "n4", "n5")
		g.settle("s", "n1", "n2", "n3")
		g.elections.SeeDisk(tight, disks.Tight)
		g.ok(&catalog.MarkNode{ID: "n3", Leaving: true})
		added := NextSteps(g.state, g.elections, []chunk.Incarnation{g.get("s").Incarnation}, g.tick).Added
		if len(added) != 1 || added[0].Node != want {
			t.Errorf("%s has no free space, and the copies are %+v", tight, added)
		}
	}
}
