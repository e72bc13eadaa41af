//go:build cases

package cluster

import (
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// Three real processes. After every test here the replicas must be the same on
// all nodes (harness.Cluster.SameReplicas).

// overtakeFollower kills a follower of a new stream, and waits until retention has deleted all
// the offsets that it had.
func overtakeFollower(c *rig.LoadedCluster) (s *rig.LoadedStream, away *harness.Node, had uint64) {
	c.T.Helper()
	conn := c.Dial(c.Cluster.Nodes[0])
	s = &rig.LoadedStream{Name: "short", Ledger: harness.NewLedger()}
	err := conn.Create(c.T.Context(), s.Name, map[string]string{"stream-max-segment-size-bytes": "100000", "max-length-bytes": "300000"})
	conn.Close()
	if err != nil {
		c.T.Fatal(err)
	}
	c.Streams = []*rig.LoadedStream{s}
	c.Start()
	away = c.Cluster.Others(c.Cluster.Leader(s.Name))[0]
	rig.Eventually(c.T, "the replica has something", func() bool { return c.Stats(away, s).NextOffset > 100 })
	had = c.Stats(away, s).NextOffset
	away.Kill()
	leader := c.Cluster.Leader(s.Name)
	rig.Eventually(c.T, "the leader has given up all that it had", func() bool { return c.Stats(leader, s).FirstOffset > had+1000 })
	return s, away, had
}

// A follower that retention has overtaken drops its log and begins at its leader's log start.
func TestCluster_behindRetention(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	c := rig.NewLoadedCluster(t)
	s, away, had := overtakeFollower(c)
	c.Cluster.Restart(away)
	c.Level(s)
	if first := c.Stats(away, s).FirstOffset; first <= had {
		t.Errorf("it begins at %d still, and had up to %d", first, had)
	}
	if err := s.Traffic.Stop(); err != nil {
		t.Error(err)
	}
	if err := c.Cluster.SameReplicas(); err != nil {
		t.Error(err)
	}
}

// The leader of an idle stream moves several times, with restarts between the moves. Epochs without
// messages must not keep the replicas apart.
func TestCluster_movesWithoutData(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	c := rig.NewLoadedCluster(t)
	s := c.Streams[0]
	c.Streams = c.Streams[:1]
	for i := range 6 {
		from := c.Cluster.Leader(s.Name)
		to := c.Cluster.Others(from)[i%2]
		rig.Eventually(c.T, "the leader moves", func() bool {
			return c.Cluster.Nodes[i%3].Request("PUT", "/api/v1/streams/%2F/"+s.Name+"/leader", admin.LeaderRequest{Node: to.Name}).Status == 200
		})
		if i%3 == 2 {
			from.Kill()
			c.Cluster.Restart(from)
		}
		c.Level(s)
	}
	begin := time.Now()
	c.Start()
	c.Level(s)
	t.Logf("FIGURE cluster idle moves: all replicas follow %d ms after the first message", time.Since(begin).Milliseconds())
	c.Finish()
}

// TestCluster_transferToHungNode asks a leader to move to a node that hangs. The leader
// goes on serving, and the move ends once the node continues.
func TestCluster_transferToHungNode(t *testing.T) {
	harness.LongCase(t)
	c := rig.NewLoadedCluster(t)
	c.Start()
	s := c.Streams[0]
	from := c.Cluster.Leader(s.Name)
	to := c.Cluster.Others(from)[0]
	if to == c.Cluster.MetaLeader() {
		to = c.Cluster.Others(from)[1]
	}
	s.Traffic.LongestConfirmWait()
	to.Pause()
	var move sync.WaitGroup
	move.Go(func() {
		from.Request("PUT", "/api/v1/streams/%2F/"+s.Name+"/leader", admin.LeaderRequest{Node: to.Name}).Want(t, 200)
	})
	pass(7 * time.Second) // a transfer waits five seconds for its target
	if leader, confirmWait := c.Cluster.Leader(s.Name), s.Traffic.LongestConfirmWait(); leader != from || confirmWait > rig.ConfirmWaitMax {
		t.Errorf("%s leads after a gap of %v, and %s led before", leader.Name, confirmWait, from.Name)
	}
	to.Continue()
	move.Wait()
	c.Finish()
}
