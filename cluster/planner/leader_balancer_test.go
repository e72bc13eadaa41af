package planner

import (
	"errors"
	"fmt"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

const testDelay = 60 * BalanceEvery

// trio is a rig of three nodes whose replicas answer at once.
type trio struct {
	rig
	t       *testing.T
	now     protocol.Tick
	low     map[protocol.NodeID]bool
	lagging protocol.NodeID // handovers to this node fail
	moves   int             // that Balance has begun
}

func newTrio(t *testing.T, release string) *trio {
	c := &trio{rig: rig{New(), catalog.New()}, t: t, now: 1, low: map[protocol.NodeID]bool{}}
	c.must(&catalog.CreateVHost{Name: "/"})
	for _, n := range []protocol.NodeID{"n1", "n2", "n3"} {
		c.must(&catalog.PutNode{ID: n, Disk: "d", Version: release})
	}
	if raise := c.view.Raise(); raise != nil {
		c.must(raise)
	}
	return c
}

func (c *trio) must(body catalog.Body) {
	c.t.Helper()
	if err := c.do(body).Err(); err != nil {
		c.t.Fatal(err)
	}
}

// create adds streams that n1 leads. Their incarnations count from 1.
func (c *trio) create(count int, locator string) {
	for range count {
		i := chunk.Incarnation(c.view.StreamCount() + 1)
		c.must(&catalog.CreateStreams{Streams: []catalog.NewStream{{
			VHost: "/", Name: i.String(), Incarnation: i, Arguments: catalog.Arguments{LeaderLocator: locator},
			Replicas: []protocol.NodeID{"n1", "n2", "n3"}, Preferred: "n1",
		}}})
	}
	c.rounds()
}

func (c *trio) rounds() {
	for steps, _ := c.Round(c.view, c.now); !steps.Empty(); steps, _ = c.Round(c.view, c.now) {
		for _, f := range steps.Fences {
			for _, q := range f.Requests {
				c.FenceAnswered(f.Node, q, FenceAnswer{Report: protocol.Report{Stream: q.Stream.Incarnation, Epoch: q.Stream.Epoch, Node: f.Node, Run: 1}}, c.now)
			}
		}
		for _, n := range steps.Installs {
			for _, a := range n.Assignments {
				c.InstallAnswered(c.view, a.Assignment, nil, c.now)
			}
		}
		c.handOver(steps.Handovers)
		for _, command := range Commands(&steps) {
			c.must(command.Body)
		}
	}
}

func (c *trio) handOver(list []Handover) {
	for _, h := range list {
		var err error
		if h.To == c.lagging {
			err = errors.New("the heir lags")
		}
		c.HandoverAnswered(c.view, h, err, c.now)
	}
}

func (c *trio) pass(span protocol.Tick) {
	for end := c.now + span; c.now < end; c.now += BalanceEvery {
		batch := c.Balance(c.view, c.low, testDelay, c.now)
		if len(batch) > batchMax {
			c.t.Fatalf("%d moves at once", len(batch))
		}
		c.moves += len(batch)
		c.handOver(batch)
		c.rounds()
	}
}

func (c *trio) want(leaders string, moves int) {
	c.t.Helper()
	got := fmt.Sprint(c.view.Load("n1").Leaders, c.view.Load("n2").Leaders, c.view.Load("n3").Leaders)
	if got != leaders || c.moves != moves {
		c.t.Fatalf("the nodes lead %s after %d moves, want %s after %d", got, c.moves, leaders, moves)
	}
}

func TestBalance_waitsAndPaces(t *testing.T) {
	c := newTrio(t, "0.2.0")
	c.create(30, "")
	c.pass(testDelay)
	c.want("30 0 0", 0)
	c.pass(BalanceEvery)
	c.want("22 4 4", 8)
	c.pass(5 * testDelay)
	c.want("10 10 10", 20)
	c.create(4, "balanced")
	c.pass(testDelay)
	c.want("14 10 10", 20)
	c.pass(5 * testDelay)
	c.want("12 11 11", 22)
}

func TestBalance_afterAChangeOfNodes(t *testing.T) {
	for name, row := range map[string]struct {
		change  func(*trio)
		leaders string
		moves   int
	}{
		"restart":     {func(c *trio) { c.Restarted(c.view, "n3") }, "4 4 4", 8},
		"down":        {func(c *trio) { c.SetPresence(c.view, "n3", Gone) }, "6 6 0", 6},
		"down and up": {func(c *trio) { c.SetPresence(c.view, "n3", Gone); c.SetPresence(c.view, "n3", Up) }, "4 4 4", 8},
		"drain":       {func(c *trio) { c.must(&catalog.MarkNode{ID: "n3", Draining: true}) }, "6 6 0", 6},
		"low disk":    {func(c *trio) { c.low["n3"] = true }, "6 6 0", 6},
		"no majority": {func(c *trio) {
			c.low["n1"] = true
			c.low["n3"] = true
		}, "12 0 0", 0},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTrio(t, "0.2.0")
			c.create(12, "")
			c.pass(testDelay / 2)
			row.change(c)
			c.pass(testDelay)
			c.want("12 0 0", 0)
			c.pass(5 * testDelay)
			c.want(row.leaders, row.moves)
		})
	}
}

func TestBalance_leavesClientLocalLeadersAlone(t *testing.T) {
	c := newTrio(t, "0.2.0")
	c.create(6, "client-local")
	c.pass(5 * testDelay)
	c.want("6 0 0", 0)
}

func TestBalance_pausesAfterAFailure(t *testing.T) {
	c := newTrio(t, "0.2.0")
	c.create(12, "")
	c.lagging = "n3"
	c.pass(2 * testDelay)
	c.want("8 4 0", 8)
	c.lagging = ""
	c.pass(testDelay)
	c.want("4 4 4", 12)
}

func TestBalance_aSecondMoveIsNoFailure(t *testing.T) {
	c := newTrio(t, "0.2.0")
	c.create(30, "")
	c.pass(testDelay + BalanceEvery)
	c.must(&catalog.TransferLeaders{Transfers: []catalog.Transfer{{Stream: 1, To: "n1"}}})
	c.rounds()
	c.pass(2 * BalanceEvery)
	c.want("10 10 10", 21)
}

func TestBalance_pins(t *testing.T) {
	c := newTrio(t, "0.2.0")
	c.create(6, "")
	for s := range c.view.Streams() {
		c.must(&catalog.PinLeader{Stream: s.Incarnation, Node: "n1"})
	}
	if err := c.do(&catalog.PinLeader{Stream: 1, Node: "n9"}).Err(); !errors.Is(err, catalog.ErrReplicaMissing) {
		t.Errorf("a pin to a node without a replica: %v", err)
	}
	for _, draining := range []bool{true, false} {
		c.must(&catalog.MarkNode{ID: "n1", Draining: draining})
		c.pass(5 * testDelay)
	}
	c.want("6 0 0", 6)

	// A transfer elsewhere, an unpin and the replica's removal each end a pin.
	c.must(&catalog.TransferLeaders{Transfers: []catalog.Transfer{{Stream: 1, To: "n2"}}})
	c.must(&catalog.PinLeader{Stream: 2})
	c.pass(5 * testDelay)
	c.want("4 1 1", 7)
	c.must(&catalog.RetireReplicas{Replicas: []catalog.Retired{{Stream: 3, Node: "n1"}}})
	if s, _ := c.view.Incarnation(3); s.Pinned != "" {
		t.Errorf("the stream is still pinned to %s", s.Pinned)
	}
}
