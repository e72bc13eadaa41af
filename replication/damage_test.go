package replication

import (
	"bytes"
	"errors"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// publishSealed publishes without waiting until a segment is sealed whose chunks
// are not committed, and returns its file's path.
func (f *fixture) publishSealed(p *Publisher, from uint64) string {
	f.t.Helper()
	before := len(f.replica.log.Load().Segments())
	for i := range uint64(30) {
		tail := f.replica.Stats().Log.Tail
		f.replica.Publish(batchOf(p, newCollector(), numbered(from+10*i, 10, 1000)...))
		until(f.t, "it is durable", func() bool { // so that each has its chunk
			st := f.replica.Stats().Log
			return st.Durable.LSN > tail.LSN && st.Durable == st.Tail
		})
	}
	if n := len(f.replica.log.Load().Segments()); n < before+2 {
		f.t.Fatalf("%d segments, %d before", n, before)
	}
	return f.sealedFile(before)
}

func (f *fixture) rot(file string) {
	f.t.Helper()
	f.must(f.fs.(*vfstest.Mem).Edit(file, func(b []byte) []byte { b[len(b)/2] ^= 8; return b }))
	if d, err := f.replica.Check(path.Base(file)); d == nil || err != nil {
		f.t.Fatalf("check: %v, %v", d, err)
	}
}

// hearLost waits for the end of a run, and returns why.
func (f *fixture) hearLost() error {
	f.t.Helper()
	until(f.t, "the run ends", func() bool { return len(f.lost) > 0 })
	return <-f.lost
}

// publishUnsealed publishes without waiting until there are a few chunks that are
// not committed, and returns the path of the file that the log ends in and the
// position of the chunk in their middle.
func (f *fixture) publishUnsealed(p *Publisher, from uint64) (file string, middle int) {
	f.t.Helper()
	log := f.replica.log.Load()
	size := func() int { s := log.Segments(); return int(s[len(s)-1].Size) }
	for i := range uint64(6) {
		if i == 3 {
			middle = size()
		}
		tail := f.replica.Stats().Log.Tail
		f.replica.Publish(batchOf(p, newCollector(), numbered(from+i, 1, 1000)...))
		until(f.t, "it is durable", func() bool {
			st := f.replica.Stats().Log
			return st.Durable.LSN > tail.LSN && st.Durable == st.Tail
		})
	}
	segments := log.Segments()
	return f.segmentFile(segments[len(segments)-1]), middle
}

// rotAt damages the chunk at a position. It can also damage the file's last chunk, which
// invalidates the checkpoint that closing the log writes.
func (f *fixture) rotAt(file string, at int, last bool) {
	f.t.Helper()
	f.must(f.fs.(*vfstest.Mem).Edit(file, func(b []byte) []byte {
		b[at+100] ^= 8
		if last {
			b[len(b)-100] ^= 8
		}
		return b
	}))
}

func smallSegments(f *fixture) {
	f.stream.Settings.Log.SegmentBytes = 64 << 10
	f.config.Limits.UncommittedBytes = 64 << 20
}

// A leader finds damage in a segment that no follower has yet. It reports that and steps
// down, and a follower is elected without it.
func TestDamage_leaderAboveCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, smallSegments)
		l := c.lead(1, "n1", "n2", "n3")
		p := l.declare("p")
		l.publish(p, message{id: 1, body: "common"})
		c.agree(l, "n2", "n3")
		c.link("n1", false)
		file := l.publishSealed(p, 2)
		tail := l.replica.Stats().Log.Durable
		l.rot(file)

		err := l.hearLost()
		if !errors.Is(err, segstore.ErrDamaged) || !strings.Contains(err.Error(), "orders") || !strings.Contains(err.Error(), "chunks") {
			t.Errorf("it is lost by %v", err)
		}
		until(t, "the epoch is over", func() bool { return l.replica.Stats().Role == RoleFollowing })
		reports := []protocol.Report{l.fence(2), c.nodes["n2"].fence(2), c.nodes["n3"].fence(2)}
		if r := reports[0]; !r.Damaged || !r.NonVoting || r.Mark != tail {
			t.Errorf("it reports %+v, durable was %v", r, tail)
		}
		if d := protocol.SelectLeader(2, reports, c.config); d.Kind != protocol.Elected || d.Node == "n1" {
			t.Errorf("election: %v %s", d.Kind, d.Node)
		}
		if l.replica.Stats().Log.Tail != tail {
			t.Error("something was truncated")
		}
	})
}

// A non-voting replica drops its damaged chunks only when a leader connects, and is then refilled.
// It registers twice, because truncating the log ends its run.
func TestDamage_filledAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, smallSegments)
		l := c.lead(1, "n1", "n2", "n3")
		p := l.declare("p")
		l.publish(p, message{id: 1, body: "common"})
		c.agree(l, "n2", "n3")
		c.link("n1", false)
		l.rot(l.publishSealed(p, 2))
		_ = l.hearLost()
		tail := l.replica.Stats().Log.Tail
		n2 := c.lead(2, "n2", "n3")
		q := n2.declare("p")
		n2.publish(q, numbered(2, 5, 10)...)
		register := func(as protocol.Registration) { l.must(c.register(l, 2, as)) }
		register(5)
		if l.replica.Stats().Log.Tail != tail {
			t.Error("something was truncated while no leader had come")
		}
		c.link("n1", true)
		if err := l.hearLost(); !errors.Is(err, segstore.ErrDamaged) {
			t.Errorf("the second run ends by %v", err)
		}
		until(t, "the next run is on", func() bool { return l.replica.Stats().Role == RoleFollowing })
		register(6)
		c.link("n1", false)
		c.link("n1", true)
		c.agree(n2, "n1", "n3")
		if damage := l.replica.Damage(); len(damage) != 0 {
			t.Errorf("still damaged: %v", damage)
		}
		if files, err := l.fs.(*vfstest.Mem).List("data/quarantine"); err != nil || len(files) == 0 {
			t.Errorf("no copy of the damaged file is kept: %v", err)
		}
	})
}

// Damage above the commit in the unsealed file is treated as in a sealed one, whether recovery
// meets it or starts at a later checkpoint. Nothing is truncated before a leader connects, and then
// the log is refilled.
func TestDamage_unsealed(t *testing.T) {
	for name, last := range map[string]bool{"met by the next start": true, "behind a checkpoint": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				l := c.lead(1, "n1", "n2", "n3")
				p := l.declare("p")
				l.publish(p, message{id: 1, body: "common"})
				c.agree(l, "n2", "n3")
				c.link("n1", false)
				file, middle := l.publishUnsealed(p, 2)
				tail := l.replica.Stats().Log.Durable
				l.rotAt(file, middle, last)
				damaged, err := vfs.ReadFile(l.fs, file)
				l.must(err)
				if d, err := l.replica.Check(path.Base(file)); d == nil || err != nil {
					t.Fatalf("check: %v, %v", d, err)
				}
				if err := l.hearLost(); !errors.Is(err, segstore.ErrDamaged) || !strings.Contains(err.Error(), "orders") {
					t.Errorf("it is lost by %v", err)
				}
				until(t, "the next run is on", func() bool { return l.replica.Stats().Role == RoleFollowing && l.replica.log.Load() != nil })
				reports := []protocol.Report{l.fence(2), c.nodes["n2"].fence(2), c.nodes["n3"].fence(2)}
				if r := reports[0]; !r.Damaged || !r.NonVoting || r.Mark != tail {
					t.Errorf("it reports %+v, durable was %v", r, tail)
				}
				if d := protocol.SelectLeader(2, reports, c.config); d.Kind != protocol.Elected || d.Node == "n1" {
					t.Errorf("election: %v %s", d.Kind, d.Node)
				}
				register := func(as protocol.Registration) {
					t.Helper()
					until(t, "it is entered anew", func() bool { // the replica backs off after a short run
						return c.register(l, 2, as) == nil
					})
				}
				register(5)
				l.must(l.node.Configure(l.context(), streamUnderTest, c.config))
				if b, err := vfs.ReadFile(l.fs, file); err != nil || !bytes.Equal(b, damaged) {
					t.Errorf("the file was changed before a leader came: %v", err)
				}
				n2 := c.lead(3, "n2", "n3")
				q := n2.declare("p")
				n2.publish(q, numbered(2, 5, 10)...)
				c.link("n1", true)
				until(t, "what is damaged is gone", func() bool {
					select {
					case err := <-l.lost: // a run that has truncated its log is over
						if !errors.Is(err, segstore.ErrDamaged) {
							t.Fatalf("a run ends by %v", err)
						}
						register(6)
						c.link("n1", false)
						c.link("n1", true)
					default:
					}
					return len(l.replica.Damage()) == 0 && l.replica.Stats().Log.Tail == n2.replica.Stats().Log.Tail
				})
				c.agree(n2, "n1", "n3")
				if files, err := l.fs.(*vfstest.Mem).List("data/quarantine"); err != nil || len(files) == 0 {
					t.Errorf("no copy of the damaged file is kept: %v", err)
				}
			})
		})
	}
}

// A follower that has just started does not know its commit. If the end of its log is
// damaged, it drops the chunks from there on and gets them back from the leader, although
// their logs never diverged.
func TestDamage_unsealedFollower(t *testing.T) {
	for name, last := range map[string]bool{"met by the next start": true, "behind a checkpoint": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				before := newCluster(t)
				l := before.lead(1, "n1", "n2", "n3")
				p := l.declare("p")
				l.publish(p, message{id: 1, body: "common"})
				file, middle := l.publishUnsealed(p, 2)
				before.agree(l, "n2", "n3")
				forgotten := make(chan error, 1) // as if what was committed had not been noted yet
				before.nodes["n3"].store.Journal().Change(streamUnderTest, func(s *journal.StreamState) { s.Commit = 1 }, func(err error) { forgotten <- err })
				l.must(<-forgotten)
				disks := map[protocol.NodeID]*vfstest.Mem{}
				for id, f := range before.nodes {
					disks[id] = f.fs.(*vfstest.Mem).Crash(vfstest.Policy{Writes: vfstest.KeepAll, Names: vfstest.KeepAll}, vfstest.Seeded(1))
				}
				c := newClusterOn(t, disks)
				n3 := c.nodes["n3"]
				n3.rotAt(file, middle, last)
				if d, err := n3.replica.Check(path.Base(file)); d == nil || err != nil {
					t.Fatalf("check: %v, %v", d, err)
				}
				if err := n3.hearLost(); !errors.Is(err, segstore.ErrDamaged) {
					t.Errorf("it is lost by %v", err)
				}
				l = c.lead(2, "n1", "n2")
				for as := protocol.Registration(5); n3.replica.Stats().Log.Tail != l.replica.Stats().Log.Tail || len(n3.replica.Damage()) > 0; as++ {
					if as > 8 {
						t.Fatalf("n3 is at %+v", n3.replica.Stats().Log)
					}
					until(t, "it is entered anew", func() bool { return c.register(n3, 2, as) == nil })
					c.link("n3", false)
					c.link("n3", true)
					until(t, "it is level, or its run over", func() bool {
						return len(n3.lost) > 0 || n3.replica.Stats().Log.Tail == l.replica.Stats().Log.Tail
					})
					for len(n3.lost) > 0 {
						<-n3.lost
					}
				}
				c.agree(l, "n2", "n3")
				if files, err := disks["n3"].List("data/quarantine"); err != nil || len(files) == 0 {
					t.Errorf("no copy of the damaged file is kept: %v", err)
				}
			})
		})
	}
}

// A majority has the chunks below the commit. If one is damaged in the leader's unsealed
// file, the leader seals the file, fetches it from a peer and keeps leading.
func TestDamage_unsealedBelowCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		l := c.lead(1, "n1", "n2", "n3")
		p := l.declare("p")
		l.publish(p, message{id: 1, body: "common"})
		file, middle := l.publishUnsealed(p, 2)
		c.agree(l, "n2", "n3")
		want := l.records()
		l.rotAt(file, middle, false)
		if d, err := l.replica.Check(path.Base(file)); d == nil || err != nil {
			t.Fatalf("check: %v, %v", d, err)
		}
		until(t, "it is sealed", func() bool { return len(l.replica.log.Load().Segments()) == 2 })
		c.agree(l, "n2", "n3")
		repaired, err := l.replica.Repair(t.Context(), peerSource{c.nodes["n2"].replica})
		if err != nil || !slices.Equal(repaired, []string{path.Base(file)}) {
			t.Fatalf("repaired %v, %v", repaired, err)
		}
		if damage := l.replica.Damage(); len(damage) != 0 || l.replica.Stats().Role != RoleLeading || len(l.lost) != 0 {
			t.Errorf("damaged: %v; %v", damage, l.replica.Stats().Role)
		}
		if got := l.records(); !slices.Equal(got, want) {
			t.Errorf("%d records, want %d", len(got), len(want))
		}
	})
}

// A follower with damage below its commit is elected. Its barrier lies behind the
// damaged chunk and is no longer in memory when the others want it. It can't serve
// them, so it must make way for another leader.
func TestDamage_unsealedBeforeItLeads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, func(f *fixture) { f.cache = 1 })
		l := c.lead(1, "n1", "n2", "n3")
		file, middle := l.publishUnsealed(l.declare("p"), 1)
		c.agree(l, "n2", "n3")
		n2 := c.nodes["n2"]
		n2.must(n2.fs.(*vfstest.Mem).Edit(file, func(b []byte) []byte { b[middle+10] ^= 8; return b }))
		if d, err := n2.replica.Check(path.Base(file)); d == nil || err != nil {
			t.Fatalf("check: %v, %v", d, err)
		}
		if got := c.elect(2, "n2", "n3"); got != n2 {
			t.Fatal("another one is elected")
		}
		if err := n2.hearLost(); !errors.Is(err, segstore.ErrDamaged) {
			t.Errorf("it is lost by %v", err)
		}
		c.agree(c.lead(3, "n3", "n1", "n2"), "n1")
	})
}

// If the unsealed file is deleted, later appends would be lost too. The replica becomes non-voting
// wherever its commit is.
func TestDamage_unsealedGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		l := c.lead(1, "n1", "n2", "n3")
		p := l.declare("p")
		l.publish(p, numbered(1, 10, 100)...)
		c.agree(l, "n2", "n3")
		n3 := c.nodes["n3"]
		segments := n3.replica.log.Load().Segments()
		file := n3.segmentFile(segments[len(segments)-1])
		n3.must(n3.fs.(*vfstest.Mem).Remove(file))
		if d, err := n3.replica.Check(path.Base(file)); d == nil || err != nil {
			t.Fatalf("check: %v, %v", d, err)
		}
		if err := n3.hearLost(); !errors.Is(err, segstore.ErrDamaged) {
			t.Errorf("it is lost by %v", err)
		}
		l.publish(p, numbered(11, 10, 100)...)
		until(t, "it is entered anew", func() bool {
			return c.register(n3, 1, 5) == nil
		})
		c.link("n3", false)
		c.link("n3", true)
		c.agree(l, "n3")
	})
}

// A start misses a sealed file that reaches above the known commit. Others may not have those
// chunks, so the replica becomes non-voting and refilled.
func TestDamage_sealedMissingAtStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := vfstest.NewMem()
		before := newFixture(t, m, "/data", smallSegments)
		before.lead(1)
		p := before.declare("p")
		for i := range uint64(20) {
			before.publish(p, numbered(1+10*i, 10, 1000)...)
		}
		tail := before.replica.Stats().Log.Tail
		segments := before.replica.log.Load().Segments()
		last := segments[len(segments)-2]
		kept := make(chan error, 1)
		before.store.Journal().Change(streamUnderTest, func(s *journal.StreamState) { s.Commit = last.FirstLSN }, func(err error) { kept <- err })
		before.must(<-kept)
		crashed := m.Crash(vfstest.Policy{Writes: vfstest.KeepAll, Names: vfstest.KeepAll}, vfstest.Seeded(1))
		before.must(crashed.Remove(before.segmentFile(last)))
		f := before.on(crashed)
		if r := f.fence(2); !r.NonVoting || !r.Damaged || r.Mark != tail {
			t.Errorf("it reports %+v, durable was %v", r, tail)
		}
		if st := f.replica.Stats(); st.Log.Tail != tail {
			t.Errorf("the tail is %v, and was %v", st.Log.Tail, tail)
		}
	})
}

// Damage above what a sole voter knows to be committed stops the stream: nobody guesses, nothing is
// truncated, and the error names what is lost.
func TestDamage_soleVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := vfstest.NewMem()
		before := newFixture(t, m, "/data", smallSegments)
		before.lead(1)
		p := before.declare("p")
		for i := range uint64(20) {
			before.publish(p, numbered(1+10*i, 10, 1000)...)
		}
		kept := make(chan error, 1) // as if what was committed had not been noted yet
		before.store.Journal().Change(streamUnderTest, func(s *journal.StreamState) { s.Commit = 1 }, func(err error) { kept <- err })
		before.must(<-kept)
		f := before.on(m.Crash(vfstest.Policy{Writes: vfstest.KeepAll, Names: vfstest.KeepAll}, vfstest.Seeded(1)))
		segments := f.replica.log.Load().Segments()
		last := segments[len(segments)-2]
		if commit, _ := f.replica.Committed(); commit >= last.LastLSN {
			t.Fatalf("all up to %d is known to be committed, the segment ends at %d", commit, last.LastLSN)
		}
		tail := f.replica.Stats().Log.Tail
		f.rot(f.sealedFile(len(segments) - 2))
		if err := f.hearLost(); !errors.Is(err, segstore.ErrDamaged) || !strings.Contains(err.Error(), "offsets") {
			t.Errorf("it is lost by %v", err)
		}
		until(t, "the next run is on", func() bool { return f.replica.Stats().Role == RoleFollowing })
		report := f.fence(2)
		if d := protocol.SelectLeader(2, []protocol.Report{report}, alone); d.Kind != protocol.Lost || d.Mark != tail {
			t.Errorf("election: %v up to %v, the tail was %v; %+v", d.Kind, d.Mark, tail, report)
		}
		if f.replica.Stats().Log.Tail != tail {
			t.Error("something was truncated")
		}
	})
}

// A node that starts may hear of its replica's new entry before it hears who
// else holds the stream. The damaged end of the only replica stays all the same.
func TestDamage_soleVotersEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := vfstest.NewMem()
		before := newFixture(t, m, "/data")
		before.lead(1)
		p := before.declare("p")
		for i := range uint64(20) {
			before.publish(p, numbered(1+10*i, 10, 1000)...)
		}
		file := before.segmentFile(before.replica.log.Load().Segments()[0])
		crashed := m.Crash(vfstest.Policy{Writes: vfstest.KeepAll, Names: vfstest.KeepAll}, vfstest.Seeded(1))
		before.must(crashed.Edit(file, func(b []byte) []byte { b[len(b)/2] ^= 8; return b }))
		f := before.on(crashed)
		size := func() int {
			b, err := vfs.ReadFile(crashed, file)
			f.must(err)
			return len(b)
		}
		whole := size()
		f.must(f.node.Configure(t.Context(), streamUnderTest, alone))
		f.must(f.node.Registered(t.Context(), streamUnderTest, 1, 5))
		if err := f.replica.log.Load().Err(); !errors.Is(err, segstore.ErrDamaged) {
			t.Errorf("the end is damaged, the log says %v", err)
		}
		if n := size(); n != whole {
			t.Errorf("its file was truncated from %d bytes to %d", whole, n)
		}
	})
}

// Damage entirely below the known commit affects only its segment.
func TestDamage_belowCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, vfstest.NewMem(), "/data", smallSegments)
		f.lead(1)
		p := f.declare("p")
		for i := range uint64(20) {
			f.publish(p, numbered(1+10*i, 10, 1000)...)
		}
		f.rot(f.sealedFile(1))
		f.publish(p, numbered(201, 10, 10)...)
		if st := f.replica.Stats(); st.Role != RoleLeading || st.Log.Damaged != 1 || len(f.lost) != 0 {
			t.Errorf("%v with %d damaged", st.Role, st.Log.Damaged)
		}
	})
}

// register gives a damaged replica a new registration. Its run needs a configuration first (D1).
func (c *cluster) register(f *fixture, epoch chunk.Epoch, as protocol.Registration) error {
	if err := f.node.Configure(f.context(), streamUnderTest, c.config); err != nil {
		return err
	}
	return f.node.Registered(f.context(), streamUnderTest, epoch, as)
}
