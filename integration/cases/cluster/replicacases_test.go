//go:build cases

package cluster

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// These tests run three real nodes through failures known from other systems (CASES.md).

// A leader does not resend the chunks that a restarted follower already has.
func TestReplicaCases_restartSendsLittle(t *testing.T) {
	t.Parallel()
	cluster, network := harness.StartPartitionable(t, 3)
	c := &rig.LoadedCluster{T: t, Cluster: cluster}
	c.Create()
	c.Streams = c.Streams[:1]
	s := c.Streams[0]
	const bytes = 16 << 20
	fill(c, s, bytes)
	c.Level(s)
	leader := c.Cluster.Leader(s.Name)
	for _, how := range []string{"SIGTERM", "kill -9"} {
		replica := c.Cluster.Others(leader)[0]
		if how == "SIGTERM" {
			replica.Stop()
		} else {
			replica.Kill()
		}
		before := network.Passed(leader, replica)
		c.Cluster.Restart(replica)
		fill(c, s, 1<<17) // 8 messages: it follows once it has them
		c.Level(s)
		sent := network.Passed(leader, replica) - before
		t.Logf("FIGURE replica restarted by %s: %d KiB were sent to it, of a stream of %d MiB", how, sent>>10, bytes>>20)
		if sent > bytes/20 {
			t.Errorf("%s: %d bytes were sent to a replica that had all but %d", how, sent, 1<<17)
		}
	}
	if err := c.Cluster.SameReplicas(); err != nil {
		t.Error(err)
	}
}

// The leader moves or is killed after each message and stored offset. The commit that clients
// see never decreases, and queries return the last sequence and offset.
func TestReplicaCases_registersFollowTheLeader(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	const rounds = 10
	c := rig.NewLoadedCluster(t)
	c.Streams = c.Streams[:1]
	s := c.Streams[0]
	random := rand.New(rand.NewPCG(1, 2))
	committed := int64(-1)
	for round := range uint64(rounds) {
		leader := c.Cluster.Leader(s.Name)
		conn := c.Dial(leader)
		confirmed := make(chan uint64, 10)
		p, err := conn.DeclarePublisher(t.Context(), client.PublisherConfig{
			Stream: s.Name, Reference: "p", Confirmed: func(ids []uint64) { confirmed <- ids[len(ids)-1] },
		})
		if err != nil {
			t.Fatal(err)
		}
		if last := p.Last(); last != round {
			t.Fatalf("V15: round %d: the sequence is %d on %s", round, last, leader.Name)
		}
		s.Ledger.Sent(1, round+1)
		if err := p.Send(round+1, harness.AppendMessage(nil, 1, round+1, 100)); err != nil {
			t.Fatal(err)
		}
		if err := p.Flush(); err != nil {
			t.Fatal(err)
		}
		select {
		case <-confirmed:
			s.Ledger.Confirmed(1, round+1)
		case <-time.After(rig.UsableWithin):
			t.Fatalf("round %d: no confirm", round)
		}
		value := 100 * (round + 1)
		if err := conn.StoreOffset("r", s.Name, value); err != nil {
			t.Fatal(err)
		}
		if got, err := conn.QueryOffset(t.Context(), "r", s.Name); err != nil || got != value {
			t.Fatalf("%sround %d: stored %d, answered %d (%v)", rig.IfAnswered("V13", err), round, value, got, err)
		}
		stats, err := conn.Stats(t.Context(), s.Name)
		if err != nil || stats["committed_offset"] < int64(round) || stats["committed_offset"] < committed {
			t.Fatalf("%sround %d: message %d is confirmed, stats say %v (%v), and said %d", rig.IfAnswered("V12", err), round, round, stats, err, committed)
		}
		committed = stats["committed_offset"]
		conn.Abort()

		to := c.Cluster.Others(leader)[random.IntN(2)]
		if random.IntN(3) == 0 {
			time.Sleep(2 * harness.StoreWindow) // within it a kill may cost the offset
			leader.Kill()
			to = c.Cluster.Leader(s.Name)
			checkRegisters(c, round, to, s, committed, value)
			c.Cluster.Restart(leader)
			c.Level(s)
		} else {
			c.MoveBy(leader, s, to)
		}
		for _, n := range c.Cluster.Nodes {
			if n == c.Cluster.Leader(s.Name) {
				checkRegisters(c, round, n, s, committed, value)
			} else {
				checkRegisters(c, round, n, s, -1, value)
			}
		}
	}
	judgeRead(c, s)
}

// checkRegisters asks one node.
func checkRegisters(c *rig.LoadedCluster, round uint64, n *harness.Node, s *rig.LoadedStream, committed int64, stored uint64) {
	c.T.Helper()
	conn := c.Dial(n)
	defer conn.Abort()
	stats, err := conn.Stats(c.T.Context(), s.Name)
	if err != nil || stats["committed_offset"] < committed {
		c.T.Fatalf("%sround %d: %s says of the commit %v (%v); clients were told %d", rig.IfAnswered("V12", err), round, n.Name, stats, err, committed)
	}
	var got uint64
	rig.Eventually(c.T, "the query is answered", func() bool { // while an epoch begins it is not
		got, err = conn.QueryOffset(c.T.Context(), "r", s.Name)
		return err == nil || client.Code(err) == wire.CodeNoOffset
	})
	if err != nil || got != stored {
		c.T.Fatalf("%sround %d: %s answers offset %d (%v), and %d was stored last", rig.IfAnswered("V13", err), round, n.Name, got, err, stored)
	}
}

// judgeRead reads a stream everywhere and compares the disks.
func judgeRead(c *rig.LoadedCluster, s *rig.LoadedStream) {
	c.T.Helper()
	if err := c.Cluster.AwaitLevel(s.Name); err != nil {
		c.T.Fatal(err)
	}
	for _, n := range c.Cluster.Nodes {
		c.Read(n, s)
	}
	if err := c.Cluster.SameReplicas(); err != nil {
		c.T.Error(err)
	}
}

// Twenty consumers read from followers while chunks of nearly a megabyte arrive. Each gets all
// chunks intact and in order, without reconnecting.
func TestReplicaCases_readersOfWholeChunks(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	c := rig.NewLoadedCluster(t)
	c.Streams = c.Streams[:1]
	s := c.Streams[0]
	const readers, messages, size = 20, 60, 900_000
	followers := c.Cluster.Others(c.Cluster.Leader(s.Name))
	copies := make([]harness.Copy, readers)
	var reading sync.WaitGroup
	for i := range copies {
		reading.Go(func() { copies[i] = followers[i%2].ReadCopy(s.Name, 0, messages) })
	}
	conn := c.Dial(c.Cluster.Leader(s.Name))
	defer conn.Close()
	p, err := conn.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: s.Name, Window: 4})
	if err != nil {
		t.Fatal(err)
	}
	for id := range uint64(messages) {
		if err := p.Send(id+1, bytes.Repeat([]byte{byte(id)}, size)); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Drain(t.Context()); err != nil {
		t.Fatal(err)
	}
	reading.Wait()
	for i := range copies {
		if copies[i].Problem != nil || len(copies[i].Chunks) != messages {
			t.Errorf("%sreader %d got %d chunks: %v", rig.IfAnswered("V10", copies[i].Problem), i, len(copies[i].Chunks), copies[i].Problem)
		} else if err := copies[0].SameMessages(&copies[i]); err != nil {
			t.Error(err)
		}
	}
	if err := c.Cluster.SameReplicas(); err != nil {
		t.Error(err)
	}
}

// A replica with flipped bits in data, header and trailer becomes the leader. Its readers get
// correct messages or an error, and it repairs all three segments.
func TestReplicaCases_damagedReplicaLeads(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	c := rig.NewLoadedCluster(t)
	c.Streams = c.Streams[:1]
	s := c.Streams[0]
	c.Start()
	victim := c.Cluster.Others(c.Cluster.Leader(s.Name))[0]
	rig.Eventually(c.T, "segments are sealed", func() bool { return c.Stats(victim, s).Segments > 4 })
	victim.Stop()
	files, err := filepath.Glob(filepath.Join(victim.DataDir, "streams", "*-"+c.Stats(c.Cluster.Others(victim)[0], s).Incarnation, "*.seg"))
	if err != nil || len(files) < 5 {
		t.Fatalf("segments %v, %v", files, err)
	}
	slices.Sort(files)
	// The first chunk's head: 33 bytes in is the length of its data, 50 its
	// trailer or payload; far behind is data.
	for i, at := range []int64{100_000, 33, 50} {
		if err := harness.Flip(files[i+1], 8*at); err != nil {
			t.Fatal(err)
		}
	}
	c.Cluster.Restart(victim)
	c.Level(s)
	rig.Eventually(c.T, "the damaged replica leads", func() bool {
		return victim.Request("PUT", "/api/v1/streams/%2F/"+s.Name+"/leader", admin.LeaderRequest{Node: victim.Name}).Status == 200
	})
	readDamaged(c, victim, s)
	victim.Request("POST", "/api/v1/streams/%2F/"+s.Name+"/verify", nil).Want(t, 200)
	rig.Eventually(c.T, "all three are fetched", func() bool {
		return strings.Count(victim.Log(), mendedLine) == 3 && c.Stats(victim, s).DamagedSegments == 0
	})
	c.Flows()
	c.Finish()
}

// The journal holds a replica's promise, mark and commit. After any damage to it, the replica
// must register again before it counts. The other replicas keep serving.
func TestReplicaCases_journal(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	c := rig.NewLoadedCluster(t)
	all := c.Streams
	c.Streams = c.Streams[:1]
	s := c.Streams[0]
	c.Start()
	damaged := map[*harness.Node]int{}
	for i, damage := range []struct {
		name string
		do   func(path string) error
	}{
		{"removed", os.Remove},
		{"emptied", func(p string) error { return os.Truncate(p, 0) }},
		{"a bit flipped", func(p string) error { return harness.Flip(p, 8*12) }},
		{"garbage", func(p string) error { return os.WriteFile(p, bytes.Repeat([]byte("x"), 500), 0o600) }},
	} {
		victim := c.Cluster.Nodes[i%3]
		damaged[victim]++
		c.Kill(victim)
		files, err := filepath.Glob(filepath.Join(victim.DataDir, "journal", "*"))
		if err != nil || len(files) == 0 {
			t.Fatalf("journal %v, %v", files, err)
		}
		for _, f := range files {
			if err := damage.do(f); err != nil {
				t.Fatal(err)
			}
		}
		c.Flows()
		c.Cluster.Restart(victim)
		c.Level(s)
		// That it counts the catalog says before it has heard of the damage; to lead
		// it must have entered anew.
		rig.Eventually(c.T, "journal "+damage.name+": the replica leads", func() bool {
			answer := victim.Request("PUT", "/api/v1/streams/%2F/"+s.Name+"/leader", admin.LeaderRequest{Node: victim.Name})
			return answer.Status == 200 && c.Cluster.Leader(s.Name) == victim
		})
		for _, idle := range all[1:] { // it has lost what these promised too
			c.Level(idle)
		}
	}
	c.Finish()
	for _, n := range c.Cluster.Nodes { // which have ended
		disks, err := harness.ReadDisk(t, n.DataDir)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range disks {
			if d.Registration < uint64(damaged[n]) {
				t.Errorf("node %s has lost its journal %d times, and its replica is entered as number %d", n.Name, damaged[n], d.Registration)
			}
		}
	}
}

// A follower restarts its log at the leader's log start, and then the other nodes die. It must
// still serve all the offsets that it reports.
func TestReplicaCases_lastOneServes(t *testing.T) {
	t.Parallel()
	c := rig.NewLoadedCluster(t)
	s, away, had := overtakeFollower(c)
	c.Stop()
	c.Cluster.Restart(away)
	c.Level(s)
	for _, n := range c.Cluster.Others(away) {
		n.Kill()
	}
	f := c.Stats(away, s)
	if f.FirstOffset <= had || f.NextOffset < f.FirstOffset {
		t.Errorf("it had up to %d, and says that it has %d to %d", had, f.FirstOffset, f.NextOffset)
	}
	for _, from := range []uint64{f.FirstOffset, (f.FirstOffset + f.NextOffset) / 2, f.NextOffset - 1} {
		if got := away.ReadCopyWithin(s.Name, from, f.NextOffset, rig.UsableWithin); got.Problem != nil {
			t.Errorf("from %d: %v", from, got.Problem)
		}
	}
	c.Cluster.Restart(c.Cluster.Others(away)...)
	if err := c.Cluster.SameReplicas(); err != nil {
		t.Error(err)
	}
}
