package replication

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/packed"
	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/plan"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// settleTime is enough for a round, and for the next one that purges its tombstones.
const settleTime = 10 * time.Second

// inCompactCluster runs a test with three replicas of a compact topic, which n1 leads. A short age limit keeps their units apart.
func inCompactCluster(t *testing.T, test func(c *cluster, leader *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, func(f *fixture) {
			f.config.RetainEvery = 500 * time.Millisecond
			f.stream.Settings.Log.MaxAge = 4 * time.Second
			f.stream.Settings.Log.Cleaning = plan.CleanerConfig{On: true, UnitMillis: 1000, TombstoneMillis: 2000}
		})
		test(c, c.lead(1, "n1", "n2", "n3"))
	})
}

// put publishes each unit, such as "a=1 b=", with one chunk for each of its records. An empty value is a tombstone.
func (f *fixture) put(units ...string) {
	f.t.Helper()
	p := f.declare("")
	defer p.Close()
	for _, unit := range units {
		for pair := range strings.FieldsSeq(unit) {
			key, value, _ := strings.Cut(pair, "=")
			record := packedtest.Record{Key: []byte(key)}
			if value != "" {
				record.Value = []byte(value)
			}
			plain, err := packed.Plain(nil, new(packedtest.Content(0, 0, packedtest.Entry(chunk.CompressionNone, record))))
			f.must(err)
			entry, err := chunk.ParseEntry(plain.Data)
			f.must(err)
			f.publish(p, message{body: string(entry.Body)})
		}
		time.Sleep(2 * time.Second)
	}
}

// wantOffsets compares the offsets of the messages that the replica holds.
func (f *fixture) wantOffsets(want ...chunk.Offset) {
	f.t.Helper()
	commit, _ := f.replica.Committed()
	reader := f.replica.log.Load().AttachLSN(1)
	defer reader.Close()
	var got []chunk.Offset
	for {
		v, ok, err := reader.Next(commit)
		f.must(err)
		if !ok {
			break
		}
		if v.Header.Messages() > 0 {
			got = append(got, v.Header.BaseOffset)
		}
		v.Release()
	}
	if !slices.Equal(got, want) {
		f.t.Fatalf("T1: %s has the offsets %v, want %v", f.config.ID, got, want)
	}
}

func (f *fixture) configureLog(change func(*segstore.Config)) {
	change(&f.stream.Settings.Log)
	f.replica.SetSettings(f.stream.Settings)
}

func (f *fixture) wantReadiness(want Readiness) {
	f.t.Helper()
	synctest.Wait()
	if got := f.replica.Readiness(); got != want {
		f.t.Fatalf("%s has the readiness %d, want %d", f.config.ID, got, want)
	}
}

func (c *cluster) drop(drops func(*protocol.Message) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.drops = drops
}

// missTombstone keeps n3 away with the value of b, until the others have purged its tombstone.
func (c *cluster) missTombstone(leader *fixture) {
	leader.put("a=1 b=1 c=1")
	c.link("n3", false)
	leader.put("b= d=1", "a=2")
	time.Sleep(time.Minute + settleTime)
	leader.wantOffsets(2, 4, 5)
}

// A follower that has missed a tombstone copies the log anew. Meanwhile it takes no readers, but it votes (C6, C8).
func TestRefill(t *testing.T) {
	inCompactCluster(t, func(c *cluster, leader *fixture) {
		late := c.nodes["n3"]
		c.missTombstone(leader)
		late.wantReadiness(Stale)
		c.drop(func(m *protocol.Message) bool { return m.Kind == protocol.MsgChunk && m.Chunk.Next() > 5 })
		c.link("n3", true)
		time.Sleep(time.Second)
		late.wantReadiness(Incomplete)
		if _, err := late.replica.Attach(segstore.Spec{Kind: segstore.First}); !errors.Is(err, chunk.ErrInconsistent) {
			t.Errorf("T3: a reader of a log without the key a gets %v", err)
		}
		if remains, err := late.replica.Remains(context.Background()); !errors.Is(err, ErrTrackingUnknown) || remains.Next != 5 || remains.Consistent() {
			t.Errorf("a recovery would find %+v, %v", remains, err)
		}
		if _, next := late.replica.Committed(); next != 0 {
			t.Errorf("T3: earlier readers may go up to offset %d", next)
		}

		c.link("n1", false)
		c.drop(nil)
		next := c.lead(2, "n3", "n2")
		next.put("e=1")
		late.wantReadiness(Ready)
		late.wantOffsets(2, 4, 5, 6)
		if next == late || len(late.lost) > 0 {
			t.Errorf("%s leads, and n3 has reported %d failures", next.config.ID, len(late.lost))
		}
	})
}

// A power loss at any moment of a refill leaves a replica that has its promise and its vote, and no damage (C6).
func TestRefill_powerLoss(t *testing.T) {
	inCompactCluster(t, func(c *cluster, leader *fixture) {
		c.missTombstone(leader)
		mem := c.nodes["n3"].fs.(*vfstest.Mem)
		var mu sync.Mutex // guards states
		var states []*vfstest.Mem
		mem.Observe(func(vfstest.Op, string) {
			mu.Lock()
			defer mu.Unlock()
			for _, keep := range []vfstest.Keep{vfstest.KeepNone, vfstest.KeepAny, vfstest.KeepAll} {
				states = append(states, mem.Crash(vfstest.Policy{Writes: keep, Names: keep}, vfstest.Seeded(uint64(len(states)))))
			}
		})
		c.link("n3", true)
		time.Sleep(time.Second)
		mem.Observe(nil)
		empty := 0
		for i, state := range states {
			store, err := segstore.NewStore(segstore.Options{FS: state, Dir: "data"})
			leader.must(err)
			log, found, err := store.Open(streamUnderTest, segstore.Config{})
			leader.must(err)
			if kept, _ := store.Journal().State(streamUnderTest); kept.Promise != 1 || found.NonVoting != journal.Voting || len(found.Damage) > 0 || log.Commit() > log.Tail().LSN {
				t.Errorf("state %d: the journal has %+v, and recovery finds %+v with the commit %d", i, kept, found, log.Commit())
			}
			if log.Tail().LSN == 0 {
				empty++
			}
			leader.must(errors.Join(log.Close(), store.Close()))
		}
		if empty == 0 || empty == len(states) {
			t.Errorf("%d of %d states are empty", empty, len(states))
		}
	})
}

// A leader keeps a tombstone while a follower or a feed that lacks it advances, and a minute longer (C7).
func TestKeepTombstones(t *testing.T) {
	for name, advance := range map[string]func(c *cluster, leader *fixture, to chunk.Offset){
		"a feed": func(_ *cluster, leader *fixture, to chunk.Offset) { leader.replica.KeepTombstones("standby", to) },
		"a follower": func(c *cluster, _ *fixture, to chunk.Offset) {
			c.drop(func(m *protocol.Message) bool { return m.Kind == protocol.MsgChunk && m.Chunk.Next() > to })
			c.link("n3", false)
			c.link("n3", true)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inCompactCluster(t, func(c *cluster, leader *fixture) {
				c.link("n3", false)
				leader.configureLog(func(log *segstore.Config) { log.Cleaning.Paused = true })
				leader.put("a=1 b=1 c=1 d=1 e= f=1")
				for _, to := range []chunk.Offset{1, 2, 3} {
					advance(c, leader, to)
					time.Sleep(time.Second)
					leader.configureLog(func(log *segstore.Config) { log.Cleaning.Paused = false })
					time.Sleep(50 * time.Second)
					leader.wantOffsets(0, 1, 2, 3, 4, 5)
				}
				for range 3 { // it is there, but stands still
					advance(c, leader, 3)
					time.Sleep(settleTime)
				}
				leader.wantOffsets(0, 1, 2, 3, 5)
			})
		})
	}
}

// A repair takes a peer's chunks however they are thinned, and with them the sound segments that they need (C6).
func TestRepair_thinned(t *testing.T) {
	pause := func(log *segstore.Config) { log.Cleaning.Paused = true }
	merge := func(log *segstore.Config) { log.MaxAge = 0 }
	for _, row := range []struct {
		name       string
		here, peer func(*segstore.Config)
		damaged    chunk.Offset
		want       []chunk.Offset
	}{
		{"the peer has removed a value", pause, nil, 0, []chunk.Offset{0, 2, 3, 4, 5, 6}},
		{"the peer has purged the tombstone of an earlier value", pause, nil, 3, []chunk.Offset{0, 4, 5, 6}},
		{"the peer has a value whose tombstone is purged here", nil, pause, 0, []chunk.Offset{0, 1, 2, 3, 4, 5, 6}},
		{"the peer has merged the segment's end into a hole", pause, merge, 0, []chunk.Offset{0, 4, 5, 6}},
		{"the peer has more segments", merge, nil, 0, []chunk.Offset{0, 4, 5, 6}},
	} {
		t.Run(row.name, func(t *testing.T) {
			inCompactCluster(t, func(c *cluster, leader *fixture) {
				here, peer := c.nodes["n2"], c.nodes["n3"]
				for f, change := range map[*fixture]func(*segstore.Config){here: row.here, peer: row.peer} {
					if change != nil {
						f.configureLog(change)
					}
				}
				leader.put("a=1 b=1", "c=1 b= c=2", "d=1", "e=1")
				time.Sleep(settleTime)
				here.configureLog(pause)
				segments := here.replica.log.Load().Segments()
				file := here.sealedFile(slices.IndexFunc(segments, func(s segstore.SegmentInfo) bool { return s.NextOffset > row.damaged }))
				here.must(here.fs.(*vfstest.Mem).Edit(file, func(b []byte) []byte { b[20] ^= 1; return b }))
				if damage, err := here.replica.Check(path.Base(file)); damage == nil {
					t.Fatalf("no damage is found: %v", err)
				}
				_, err := here.replica.Repair(context.Background(), peerSource{peer.replica})
				here.must(err)
				here.wantOffsets(row.want...)
			})
		})
	}
}
