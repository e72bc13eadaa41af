package integration

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/segstore/chunk"
)

// killed kills a node and tells the traffic.
func (c *clusterTest) killed(n *harness.Node) {
	now := time.Now()
	for _, s := range c.streams {
		s.traffic.Killed(now)
	}
	n.Kill()
}

// refill starts a node whose disk is empty, and watches its replicas until all
// count. None may count before it holds what was there when the node began.
func (c *clusterTest) refill(victim *harness.Node) time.Duration {
	c.t.Helper()
	asked := c.cluster.Others(victim)[0]
	had := map[*clusterStream]uint64{}
	for _, s := range c.streams {
		had[s] = c.figures(c.cluster.Leader(s.name), s).NextOffset
	}
	begin := time.Now()
	ready := make(chan error, 1)
	go func() { ready <- victim.TryRestart() }()
	for counting := 0; counting < len(c.streams); {
		if time.Since(begin) > followWithin {
			c.t.Fatalf("%s does not count again after %v", victim.Name, followWithin)
		}
		counting = 0
		for _, s := range c.streams {
			list := c.replicas(asked, s)
			at := slices.IndexFunc(list, func(r admin.Replica) bool { return r.Node == victim.Name })
			r := list[at]
			if r.State == "down" || !r.Voter || r.NextOffset == nil {
				continue
			}
			if *r.NextOffset < had[s] {
				c.t.Fatalf("%s: the emptied replica on %s counts with %d of %d messages", s.name, victim.Name, *r.NextOffset, had[s])
			}
			counting++
		}
	}
	took := time.Since(begin)
	if err := <-ready; err != nil {
		c.t.Fatalf("start %s: %v", victim.Name, err)
	}
	for _, s := range c.streams {
		c.level(s)
	}
	return took
}

// emptyFor is how long an emptied node and another are left to themselves; raft
// and the coordinator would have elected somebody several times over.
const emptyFor = 4 * time.Second

// TestRefill_isNoMajority empties the disk of one node and stops another: the
// third must not take the emptied one for a second voter, neither of the metadata
// nor of a stream. When the other is back all goes on, and nothing is lost.
func TestRefill_isNoMajority(t *testing.T) {
	harness.Case(t)
	c := newClusterTest(t)
	c.start()
	victim := c.cluster.Nodes[1]
	others := c.cluster.Others(victim)
	away, third := others[0], others[1]
	window := c.window()
	now := time.Now()
	for _, s := range c.streams {
		s.traffic.KilledAll(now, window)
	}
	victim.Kill()
	away.Kill()
	if err := os.RemoveAll(victim.DataDir); err != nil {
		t.Fatal(err)
	}
	ready := make(chan error, 1)
	go func() { ready <- victim.TryRestart() }()
	time.Sleep(2 * harness.StoreWindow) // what was on its way comes in
	before := c.confirmed()
	time.Sleep(time.Until(now.Add(emptyFor)))
	if n := c.confirmed() - before; n > 0 {
		t.Errorf("%d messages were confirmed by one node and an empty one", n)
	}
	if conn, err := c.dialWithin(third, time.Second); err == nil {
		if err := conn.Create(t.Context(), "made-by-a-minority", nil); err == nil {
			t.Error("a stream was created by one node and an empty one")
		}
		conn.Abort()
	}
	c.cluster.Restart(away)
	if err := <-ready; err != nil {
		t.Fatalf("start %s: %v", victim.Name, err)
	}
	c.flows()
	for _, s := range c.streams {
		c.await("the emptied replica counts again", s, counts(victim))
		c.level(s)
	}
	c.finish()
}

// confirmed counts what publishers have had confirmed.
func (c *clusterTest) confirmed() (n uint64) {
	for _, s := range c.streams {
		_, of := s.ledger.Counts()
		n += of
	}
	return n
}

const mendedLine = "a damaged segment was fetched"

// readDamaged reads a stream from its first message on a node that holds damage:
// what comes must be right, or an error.
func (c *clusterTest) readDamaged(n *harness.Node, s *clusterStream) {
	c.t.Helper()
	f := c.figures(n, s)
	got := n.ReadCopyWithin(s.name, f.FirstOffset, f.NextOffset, time.Second)
	want := c.cluster.Others(n)[0].ReadCopy(s.name, f.FirstOffset, f.NextOffset)
	if want.Problem != nil {
		c.t.Fatalf("a replica without damage: %v", want.Problem)
	}
	right := map[chunk.Offset]harness.Line{}
	for _, l := range want.Chunks {
		right[l.Base] = l
	}
	for _, l := range got.Chunks {
		if right[l.Base] != l && l.Base < want.Next {
			c.t.Fatalf("a reader on %s got %+v where %+v is", n.Name, l, right[l.Base])
		}
	}
}
