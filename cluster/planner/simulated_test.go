package planner

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// simulatedCluster simulates the nodes and leaders under a coordinator. Calls can be made to fail
// at random.
type simulatedCluster struct {
	*stage
	*rand.Rand
	runs map[protocol.NodeID]protocol.RunID
	lead map[chunk.Incarnation]Installation
	luck int // of 100 calls that many fail
}

// round lets the coordinator look at all streams once and carries its steps
// out; it reports whether there was anything to do.
func (c *simulatedCluster) round() bool {
	c.t.Helper()
	var all []chunk.Incarnation
	for s := range c.state.Streams() {
		all = append(all, s.Incarnation)
	}
	steps := NextSteps(c.state, c.elections, all, c.tick)
	for _, f := range steps.Fences {
		for _, q := range f.Requests {
			c.fence(f.Node, q.Stream)
		}
	}
	for _, n := range steps.Installs {
		for _, i := range n.Assignments {
			c.install(i)
		}
	}
	for _, h := range steps.Handovers {
		s, _ := c.state.Incarnation(h.Stream)
		if c.fails(h.From) || c.fails(h.To) {
			c.elections.HandoverFailed(h.Stream, h.Epoch, c.tick)
			continue
		}
		c.elections.HandedOver(s, h.Epoch, h.To)
	}
	if len(steps.Grants) > 0 {
		c.do(&catalog.GrantEpochs{Streams: steps.Grants})
	}
	if len(steps.Elected) > 0 {
		c.do(&catalog.AssignLeaders{Leaders: steps.Elected})
	}
	if len(steps.Added) > 0 {
		c.do(&catalog.AddReplicas{Replicas: steps.Added})
	}
	if len(steps.Retired) > 0 {
		c.do(&catalog.RetireReplicas{Replicas: steps.Retired})
	}
	if len(steps.Removed) > 0 {
		c.do(&catalog.RemoveReplicas{Replicas: steps.Removed})
	}
	changed := c.leaders()
	c.tick += 20
	return changed || !steps.Empty() || len(steps.Waiting) > 0
}

func (c *simulatedCluster) fails(node protocol.NodeID) bool {
	return c.elections.Present(node) == Gone || c.IntN(100) < c.luck
}

func (c *simulatedCluster) up(node protocol.NodeID) bool { return c.elections.Present(node) == Up }

func (c *simulatedCluster) fence(node protocol.NodeID, s *catalog.Stream) {
	if c.fails(node) {
		c.elections.FenceFailed(s.Incarnation, s.Epoch, node, "bad luck", c.tick)
		return
	}
	r, _ := s.Replica(node)
	c.elections.Reported(protocol.Report{
		Stream: s.Incarnation, Epoch: s.Epoch, Node: node, Run: c.runs[node], Registration: r.Registration, NonVoting: r.NonVoting,
		Tail: chunk.Tail{Epoch: 1, LSN: chunk.LSN(c.IntN(1 + c.luck))}, // with luck 0 all are equal
	})
}

func (c *simulatedCluster) install(i Installation) {
	s, ok := c.state.Incarnation(i.Stream)
	switch {
	case !ok:
	case c.fails(i.Node):
		c.elections.InstallFailed(i.Stream, i.Epoch, c.tick)
	case i.Run != c.runs[i.Node]:
		c.elections.Over(s, i.Epoch)
	default:
		c.lead[i.Stream] = i
		c.elections.Installed(i.Stream, i.Epoch)
	}
}

// leaders lets each leader make one change: clear a replica, promote a learner, demote a
// leaving voter or remove a demoted one.
func (c *simulatedCluster) leaders() (changed bool) {
	for s := range c.state.Streams() {
		i, ok := c.lead[s.Incarnation]
		if !ok || i.Epoch != s.Epoch || !s.Led() || c.fails(s.Leader.Node) || c.runs[s.Leader.Node] != i.Run {
			continue
		}
		var body catalog.Body
		for _, r := range s.Replicas {
			switch {
			case r.Demoted() && r.Node != s.Leader.Node:
				body = &catalog.RemoveReplicas{Replicas: []catalog.Removed{{Stream: s.Incarnation, Node: r.Node, Registration: r.Registration}}}
			case c.elections.Present(r.Node) == Gone || r.Leaving:
			case !r.Voter:
				body = &catalog.ChangeVoters{Changes: []catalog.VoterChange{{Stream: s.Incarnation, Epoch: s.Epoch, Version: s.ConfigVersion, Node: r.Node, Registration: r.Registration, Voter: true}}}
			case r.NonVoting:
				body = &catalog.ClearReplicas{Replicas: []catalog.Cleared{{Stream: s.Incarnation, Node: r.Node, Registration: r.Registration, Epoch: s.Epoch}}}
			}
		}
		if next, _ := NextChange(s, s.Leader.Node, s.ConfigVersion, c.up, catalog.NoFindings); next != nil && body == nil {
			body = &catalog.ChangeVoters{Changes: []catalog.VoterChange{*next}}
		}
		if r, _ := s.Replica(s.Leader.Node); !r.Voter && body == nil { // it hands over by itself
			for _, id := range s.Voters() {
				if !c.fails(id) {
					c.elections.HandedOver(s, s.Epoch, id)
					changed = true
					break
				}
			}
		}
		if body != nil {
			c.do(body)
			changed = true
		}
	}
	return changed
}

// quiet goes on until there is nothing to do.
func (c *simulatedCluster) quiet(rounds int) {
	c.t.Helper()
	for range rounds {
		if !c.round() {
			return
		}
	}
	var left []string
	for s := range c.state.Streams() {
		left = append(left, s.Name+" "+shape(s))
	}
	c.t.Fatalf("no end in %d rounds: %v", rounds, left)
}

func newSimulatedCluster(t *testing.T, seed uint64, nodes ...protocol.NodeID) *simulatedCluster {
	c := &simulatedCluster{
		stage: newStage(t, nodes...), Rand: rand.New(rand.NewPCG(seed, 1)),
		runs: map[protocol.NodeID]protocol.RunID{}, lead: map[chunk.Incarnation]Installation{},
	}
	for _, n := range nodes {
		c.runs[n] = 1
	}
	return c
}

func (c *simulatedCluster) createMany(n int) {
	c.t.Helper()
	p := NewPlacer(c.state, func(protocol.NodeID) bool { return true })
	command := &catalog.CreateStreams{}
	for i := range n {
		s := newStream(fmt.Sprintf("s%d", i), "n1")
		place, err := p.Place(Wanted{Arguments: catalog.Arguments{LeaderLocator: "balanced"}, Salt: uint64(s.Incarnation)})
		if err != nil {
			c.t.Fatal(err)
		}
		s.Replicas = place.Replicas
		s.Preferred = place.Leader
		command.Streams = append(command.Streams, s)
	}
	c.ok(command)
}

// A node that leaves gives all its streams to the others, evenly, and each
// stream keeps three voters and a leader.
func TestSimulatedCluster_nodeLeaves(t *testing.T) {
	c := newSimulatedCluster(t, 1, "n1", "n2", "n3", "n4", "n5")
	c.createMany(100)
	c.quiet(50)
	c.ok(&catalog.MarkNode{ID: "n1", Leaving: true})
	c.quiet(500)
	for s := range c.state.Streams() {
		if voters, clean := count(s.Replicas); voters != 3 || clean != 3 || len(s.Replicas) != 3 || !s.Led() {
			t.Errorf("%s is %s", s.Name, shape(s))
		}
	}
	if got := catalog.Departed(c.state); !slices.Equal(got, []protocol.NodeID{"n1"}) {
		t.Fatalf("departed: %v", got)
	}
	c.ok(&catalog.RemoveNode{ID: "n1"})
	for n := range c.state.Nodes() {
		even(t, string(n.ID)+" replicas", c.state.Load(n.ID).Replicas, 75)
	}
}

// A drained node leads nothing; after the undrain a rebalance brings leaders
// back, evenly.
func TestSimulatedCluster_drainAndBalance(t *testing.T) {
	c := newSimulatedCluster(t, 1, "n1", "n2", "n3")
	c.createMany(90)
	c.quiet(50)
	c.ok(&catalog.MarkNode{ID: "n2", Draining: true})
	c.quiet(100)
	if l := c.state.Load("n2"); l.Leaders != 0 || l.Replicas != 90 {
		t.Errorf("the drained node carries %+v", l)
	}
	c.ok(&catalog.MarkNode{ID: "n2"})
	c.quiet(100)
	c.ok(&catalog.TransferLeaders{Transfers: BalanceLeaders(c.state, func(protocol.NodeID) bool { return true })})
	c.quiet(100)
	for n := range c.state.Nodes() {
		if l := c.state.Load(n.ID).Leaders; l < 29 || l > 31 {
			t.Errorf("%s leads %d of 90", n.ID, l)
		}
	}
	if got := BalanceLeaders(c.state, func(protocol.NodeID) bool { return true }); len(got) != 0 {
		t.Errorf("balanced leaders are moved: %v", got)
	}
}

// Nodes come and go, restart, are emptied, drain and leave, calls fail: every
// step keeps the invariants, and once all is well every stream has a leader
// that leads it and no replica is left non-voting.
func TestSimulatedCluster_throughTroubles(t *testing.T) {
	nodes := []protocol.NodeID{"n1", "n2", "n3", "n4", "n5"}
	for seed := range uint64(20) {
		c := newSimulatedCluster(t, seed, nodes...)
		c.createMany(12)
		c.luck = 20
		for range 400 {
			before := c.state
			switch node := nodes[c.IntN(len(nodes))]; c.IntN(12) {
			case 0:
				c.elections.See(node, Gone)
			case 1, 2:
				c.elections.See(node, Up)
			case 3: // a new process
				c.runs[node]++
				c.elections.Restarted(c.state, node)
			case 4: // a new disk, as long as no stream loses a majority by it
				if slices.ContainsFunc(slices.Collect(c.state.Streams()), func(s *catalog.Stream) bool { return !bearsLossOf(s, node) }) {
					continue
				}
				c.runs[node]++
				c.do(&catalog.PutNode{ID: node, Disk: fmt.Sprint(c.Uint64()), Replace: true})
			case 5:
				c.do(&catalog.MarkNode{ID: node, Draining: c.IntN(2) == 0, Leaving: c.IntN(4) == 0})
			case 6: // a new coordinator
				fresh := NewElections()
				for _, n := range nodes {
					fresh.See(n, c.elections.Present(n))
				}
				c.elections = fresh
			case 7:
				s := c.get(fmt.Sprint("s", c.IntN(12)))
				c.do(&catalog.TransferLeaders{Transfers: []catalog.Transfer{{Stream: s.Incarnation, To: node}}})
			default:
				c.round()
			}
			checkEpochs(t, before, c.state)
		}
		c.luck = 0
		for _, n := range nodes {
			c.elections.See(n, Up)
			c.do(&catalog.MarkNode{ID: n})
		}
		c.quiet(300)
		for s := range c.state.Streams() {
			voters, clean := count(s.Replicas)
			if !c.elections.IsInstalled(s.Incarnation, s.Epoch) || clean != voters || voters != len(s.Replicas) {
				t.Errorf("seed %d: %s ends as %s", seed, s.Name, shape(s))
			}
		}
	}
}

// bearsLossOf says whether a majority would count without a node's replica.
func bearsLossOf(s *catalog.Stream, node protocol.NodeID) bool {
	after := slices.Clone(s.Replicas)
	if at := slices.IndexFunc(after, func(r catalog.Replica) bool { return r.Node == node }); at >= 0 {
		after[at].NonVoting = true
	}
	voters, clean := count(after)
	return 2*clean > voters
}

// checkEpochs: an epoch never goes back and never has two leaders, and a stream keeps a voter and its leader's replica.
func checkEpochs(t *testing.T, before, after *catalog.State) {
	t.Helper()
	for old := range before.Streams() {
		s, ok := after.Incarnation(old.Incarnation)
		if ok && (len(s.Voters()) == 0 || s.Led() && !s.HasReplica(s.Leader.Node) || s.Epoch < old.Epoch || s.Epoch == old.Epoch && old.Led() && s.Leader != old.Leader) {
			t.Fatalf("%s was %s, is %s", s.Name, shape(old), shape(s))
		}
	}
}
