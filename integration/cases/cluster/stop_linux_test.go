//go:build cases

package cluster

import (
	"errors"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// These are the time goals for a node whose peers are gone.
const (
	stopMax = 500 * time.Millisecond
	// stopAloneMax has the time in it that a node without a majority waits for one,
	// so that what clients have sent last is confirmed where that is possible.
	stopAloneMax = 2 * time.Second
	returnMax    = 2 * time.Second
)

// TestStop_besideAVanishedMachine stops and starts nodes while another machine gives no
// answer at all, not even a refusal.
func TestStop_besideAVanishedMachine(t *testing.T) {
	t.Parallel()
	c, _ := orders(t)
	n1, n2, n3 := c.Cluster.Nodes[0], c.Cluster.Nodes[1], c.Cluster.Nodes[2]
	publishOrders(c, n1, 1, 100)
	n3.Kill()
	harness.Deafen(t, n3.Peers, n3.Gossip)
	for _, n := range []*harness.Node{n2, n1} {
		stopWithin(t, n, "a node that has run for long", stopMax)
		c.Cluster.Restart(n)
		t.Logf("FIGURE start beside a vanished machine: %d ms; goal %d ms", n.Ready.Milliseconds(), returnMax.Milliseconds())
		if n.Ready > 5*returnMax {
			t.Errorf("%s took %v to start", n.Name, n.Ready)
		}
		stopWithin(t, n, "a node that has just started", stopMax)
		c.Cluster.Restart(n)
	}
}

// TestStop_withoutAMajority stops a leader whose followers hang, with messages that
// nobody can confirm.
func TestStop_withoutAMajority(t *testing.T) {
	t.Parallel()
	c, s := orders(t)
	leader := c.Cluster.Leader(s.Name)
	publishOrders(c, leader, 1, 100)
	conn := c.Dial(leader)
	defer conn.Abort()
	pub, err := conn.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: s.Name, Confirmed: func([]uint64) {}})
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Cluster.Others(leader) {
		n.Pause()
		defer n.Continue()
	}
	if err := errors.Join(pub.Send(1, []byte("in vain")), conn.StoreOffset("reader", s.Name, 5)); err != nil {
		t.Fatal(err)
	}
	if at, err := conn.QueryOffset(t.Context(), "reader", s.Name); err != nil || at != 5 { // what came before it has arrived too
		t.Fatalf("%sthe stored offset is %d (%v), want 5", rig.IfAnswered("V13", err), at, err)
	}
	stopWithin(t, leader, "a leader without a majority", stopAloneMax)
}

// stopWithin stops a node, and fails if that takes five times as long as the goal.
func stopWithin(t *testing.T, n *harness.Node, what string, most time.Duration) {
	t.Helper()
	begin := time.Now()
	if code := n.Stop(); code != 0 {
		t.Errorf("%s ends with %d", n.Name, code)
	}
	took := time.Since(begin)
	t.Logf("FIGURE stop of %s: %d ms; goal %d ms", what, took.Milliseconds(), most.Milliseconds())
	if took > 5*most {
		t.Errorf("%s: it took %v to stop", what, took)
	}
}
