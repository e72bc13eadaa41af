//go:build cases

package cluster

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/segstore/chunk"
)

// refill starts a node with an empty disk, and watches its replicas until all count towards a
// majority. None may count before it has all that the stream had at the node's start.
func refill(c *rig.LoadedCluster, victim *harness.Node) time.Duration {
	c.T.Helper()
	asked := c.Cluster.Others(victim)[0]
	had := map[*rig.LoadedStream]uint64{}
	for _, s := range c.Streams {
		had[s] = c.Stats(c.Cluster.Leader(s.Name), s).NextOffset
	}
	begin := time.Now()
	ready := make(chan error, 1)
	go func() { ready <- victim.TryRestart() }()
	for counting := 0; counting < len(c.Streams); {
		if time.Since(begin) > rig.FollowWithin {
			c.T.Fatalf("%s does not count again after %v", victim.Name, rig.FollowWithin)
		}
		counting = 0
		for _, s := range c.Streams {
			list := c.Replicas(asked, s)
			at := slices.IndexFunc(list, func(r admin.Replica) bool { return r.Node == victim.Name })
			r := list[at]
			if r.State == "down" || !r.Voter || r.NextOffset == nil {
				continue
			}
			if *r.NextOffset < had[s] {
				c.T.Fatalf("I27: %s: the emptied replica on %s counts with %d of %d messages", s.Name, victim.Name, *r.NextOffset, had[s])
			}
			counting++
		}
	}
	took := time.Since(begin)
	if err := <-ready; err != nil {
		c.T.Fatalf("start %s: %v", victim.Name, err)
	}
	for _, s := range c.Streams {
		c.Level(s)
	}
	return took
}

// One node's disk is emptied, and another node stops. The third node must not count the emptied one
// as a voter, for the metadata or for a stream. When the stopped node returns, the cluster
// continues and has lost nothing.
func TestRefill_isNoMajority(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	c := rig.NewLoadedCluster(t)
	c.Start()
	victim := c.Cluster.Nodes[1]
	others := c.Cluster.Others(victim)
	away, third := others[0], others[1]
	c.KillMajority(victim, away)
	if err := os.RemoveAll(victim.DataDir); err != nil {
		t.Fatal(err)
	}
	sent, _ := countMessages(c)
	ready, err := victim.Launch()
	if err != nil {
		t.Fatal(err)
	}
	// The node reports this after five seconds of asking. That is time for several elections.
	rig.Eventually(t, "the emptied node is not taken in", func() bool {
		return strings.Contains(victim.LogSinceStart(), "does not take this node in yet")
	})
	if _, confirmed := countMessages(c); confirmed > sent {
		t.Errorf("I27: %d new messages were confirmed by one node and an empty one", confirmed-sent)
	}
	if conn, err := c.DialWithin(third, time.Second); err == nil {
		if err := conn.Create(t.Context(), "made-by-a-minority", nil); err == nil {
			t.Error("a stream was created by one node and an empty one")
		}
		conn.Abort()
	}
	c.Cluster.Restart(away)
	if err := ready(); err != nil {
		t.Fatalf("start %s: %v", victim.Name, err)
	}
	c.Flows()
	for _, s := range c.Streams {
		c.Await("the emptied replica counts again", s, rig.Counts(victim))
		c.Level(s)
	}
	c.Finish()
}

// countMessages counts what the publishers have sent, and how much of it is confirmed.
func countMessages(c *rig.LoadedCluster) (sent, confirmed uint64) {
	for _, s := range c.Streams {
		all, of := s.Ledger.Counts()
		sent += all
		confirmed += of
	}
	return sent, confirmed
}

const mendedLine = "a damaged segment was fetched"

// readDamaged reads a whole stream on a node with damaged files. It must get correct messages or an
// error.
func readDamaged(c *rig.LoadedCluster, n *harness.Node, s *rig.LoadedStream) {
	c.T.Helper()
	f := c.Stats(n, s)
	got := n.ReadCopyWithin(s.Name, f.FirstOffset, f.NextOffset, time.Second)
	want := c.Cluster.Others(n)[0].ReadCopy(s.Name, f.FirstOffset, f.NextOffset)
	if want.Problem != nil {
		c.T.Fatalf("a replica without damage: %v", want.Problem)
	}
	right := map[chunk.Offset]harness.Line{}
	for _, l := range want.Chunks {
		right[l.Base] = l
	}
	for _, l := range got.Chunks {
		if right[l.Base] != l && l.Base < want.Next {
			c.T.Fatalf("V6: a reader on %s got %+v where %+v is", n.Name, l, right[l.Base])
		}
	}
}
