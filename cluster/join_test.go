package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/cluster/metaraft"
	"github.com/millrace/millrace/replication/protocol"
)

// A node that was removed and comes back with its old data is told so and
// disturbs nobody; emptied, it may join again.
func TestRemove_comesBack(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		gone := others(sites, leaderOf(t, sites))[0]
		rest := others(sites, gone)
		gone.stop()
		until(t, "the node is missed", func() bool { return !leaderOf(t, rest).Up(gone.name) })
		if err := rest[0].Members().Remove(within(t), gone.name); err != nil {
			t.Fatal(err)
		}
		voting(t, rest, 2, 0)
		term := leaderOf(t, rest).raft.Instance().CurrentTerm()
		joins := Joins{Addresses: []string{rest[0].addr}}
		err := gone.open(within(t), gone.bind(), joins)
		if !errors.Is(err, ErrRemoved) || !strings.Contains(err.Error(), "move its data directory away") {
			t.Fatalf("back with old data: %v", err)
		}
		if now := leaderOf(t, rest).raft.Instance().CurrentTerm(); now != term {
			t.Errorf("the removed node moved the term from %d to %d", term, now)
		}
		gone.wipe()
		gone.start(joins)
		voting(t, sites, 3, 0)
		for _, s := range rest {
			until(t, "the new node counts as up on "+string(s.name), func() bool { return s.Up(gone.name) })
		}
	})
}

// What would leave the metadata without a majority is refused, and says who is
// missing.
func TestRemove_keepsTheMajority(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		leader := leaderOf(t, sites)
		rest := others(sites, leader)
		down, healthy := rest[0], rest[1]
		down.stop()
		until(t, "the node is missed", func() bool { return !leader.Up(down.name) })
		err := leader.Members().Remove(within(t), healthy.name)
		if !errors.Is(err, catalog.ErrUnsafe) || !strings.Contains(err.Error(), string(down.name)) {
			t.Errorf("remove a healthy node while another is down: %v", err)
		}
		if err := leader.Members().Remove(within(t), "n9"); !errors.Is(err, catalog.ErrNodeMissing) {
			t.Errorf("remove a stranger: %v", err)
		}
		if err := healthy.Members().Remove(within(t), down.name); err != nil {
			t.Errorf("remove the dead one: %v", err)
		}
	})
}

// A member that comes back with an empty disk is taken in again once the old one
// is gone, and its replicas are non-voting (D1). While the old one runs, it
// is refused.
func TestJoin_emptiedMember(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		create(t, sites[0].Cluster, "s")
		emptied := others(sites, leaderOf(t, sites))[0]
		rest := others(sites, emptied)
		joins := Joins{Addresses: []string{rest[0].addr, rest[1].addr}}

		twin := &site{testbed: emptied.testbed, name: emptied.name, dir: t.TempDir(), disk: newDisk(), lines: &lines{}, log: emptied.log}
		if err := twin.open(within(t), twin.bind(), joins); !errors.Is(err, ErrTwin) {
			t.Fatalf("a second node of the name: %v", err)
		}
		before, _ := rest[0].View().Stream("/", "s")
		lonely := CreateStream{VHost: "/", Name: "lonely", Arguments: catalog.Arguments{InitialClusterSize: catalog.Given(1)}}
		if err := emptied.CreateStream(within(t), lonely); err != nil {
			t.Fatal(err)
		}
		emptied.stop()
		emptied.wipe()
		emptied.start(joins)
		if s, _ := emptied.View().Stream("/", "lonely"); s.Led() || !s.Stranded(emptied.Up) {
			t.Errorf("the stream whose only replica was on the old disk must wait for an operator: %+v", s)
		}
		voting(t, sites, 3, 0)
		after, _ := rest[0].View().Stream("/", "s")
		was, _ := before.Replica(emptied.name)
		is, ok := after.Replica(emptied.name)
		if !ok || !is.NonVoting || is.Registration <= was.Registration {
			t.Errorf("the replica was %+v, is %+v", was, is)
		}
		create(t, emptied.Cluster, "after")
	})
}

// An empty node that is not invited waits for as long as it runs. A member of its name restarts beside it.
func TestJoin_besideAnEmptyNamesake(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		w := newTestbed(t)
		namesake := &site{testbed: w, name: "n2", dir: t.TempDir(), disk: newDisk(), log: hclog.NewNullLogger()}
		port := namesake.bind() // before the members, so that they ask it first
		sites := w.gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- namesake.open(ctx, port, Joins{Addresses: []string{"127.0.0.1:1"}}) }()
		defer func() {
			cancel()
			if err := <-ended; !errors.Is(err, context.Canceled) {
				t.Errorf("the namesake did not wait: %v", err)
			}
		}()

		member := sites[1]
		member.stop()
		member.start(Joins{Addresses: []string{namesake.addr, sites[0].addr}})
		create(t, member.Cluster, "after")
	})
}

// The registration of a killed process may commit after that of its successor, which then registers again.
func TestJoin_lateRegistrationOfAnEarlierProcess(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		for setting, change := range map[string]func(*catalog.PutNode){
			"node address":   func(p *catalog.PutNode) { p.Endpoints.Node = "127.0.0.1:1" },
			"stream address": func(p *catalog.PutNode) { p.Endpoints.Stream = "127.0.0.1:1" },
			"rack":           func(p *catalog.PutNode) { p.Rack = "mistyped" },
			"version":        func(p *catalog.PutNode) { p.Version = "99.0.0" },
		} {
			for _, s := range sites {
				leader := leaderOf(t, sites)
				want, _ := leader.View().Node(s.name)
				late := &catalog.PutNode{ID: want.ID, Disk: want.Disk, Endpoints: want.Endpoints, Rack: want.Rack, Version: want.Version}
				change(late)
				if err := leader.raft.Do(within(t), late); err != nil {
					t.Fatal(err)
				}
				until(t, string(s.name)+" has corrected its "+setting, func() bool {
					n, _ := leader.View().Node(s.name)
					return *n == *want
				})
			}
		}
	})
}

// node.json copied to a second node is refused while the first runs; the first
// goes on undisturbed.
func TestJoin_copiedIdentity(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		first := others(sites, leaderOf(t, sites))[0]
		twin := &site{testbed: first.testbed, name: first.name, dir: t.TempDir(), disk: newDisk(), lines: &lines{}, log: first.log}
		if err := os.CopyFS(twin.dir, os.DirFS(first.dir)); err != nil {
			t.Fatal(err)
		}
		err := twin.open(within(t), twin.bind(), Joins{Addresses: []string{sites[0].addr}})
		if !errors.Is(err, ErrTwin) {
			t.Fatalf("a copy of the data directory: %v", err)
		}
		create(t, first.Cluster, "undisturbed")
	})
}

// A node of one cluster that is given an address of another one stays in its
// own, and a node half way into one is not taken into the other.
func TestJoin_anotherCluster(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		w := newTestbed(t)
		a, b := w.site("a"), w.site("b")
		a.start(Joins{Expect: 1})
		b.start(Joins{Expect: 1})
		if a.ID() == b.ID() {
			t.Fatal("two clusters of one id")
		}
		id := b.ID()
		b.stop()
		b.start(Joins{Addresses: []string{a.addr}})
		if b.ID() != id || !b.lines.has("another cluster's node is at an address") {
			t.Errorf("b is of cluster %s, was of %s", b.ID(), id)
		}
		if _, stranger := a.View().Node("b"); stranger {
			t.Error("a knows b")
		}
		time.Sleep(time.Minute)
		if a.Members().Split() == "" || b.Members().Split() == "" {
			t.Errorf("the split is reported as %q and %q", a.Members().Split(), b.Members().Split())
		}
		b.stop()
		time.Sleep(time.Minute)
		if split := a.Members().Split(); split != "" {
			t.Errorf("the report outlasts the other node: %s", split)
		}
		half := w.site("half")
		text, _ := json.Marshal(identity.Identity{Format: 1, Node: "half", Disk: "d", Cluster: id, Joining: true, Together: true})
		if err := os.WriteFile(filepath.Join(half.dir, identity.File), text, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := half.open(within(t), half.bind(), Joins{Addresses: []string{a.addr}}); !errors.Is(err, ErrOtherCluster) {
			t.Errorf("half way into %s, asked to join %s: %v", id, a.ID(), err)
		}
	})
}

// The leader that drains makes another one lead the metadata.
func TestDrain_movesTheMetadata(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		leader := leaderOf(t, sites)
		if err := leader.Members().Drain(within(t), leader.name, true); err != nil {
			t.Fatal(err)
		}
		until(t, "another node leads", func() bool { return !leader.raft.Leads() && leaderOf(t, others(sites, leader)) != nil })
		other := others(sites, leader)[0]
		if err := other.Members().Drain(within(t), leader.name, false); err != nil {
			t.Fatal(err)
		}
		if err := other.Members().Transfer(within(t), leader.name); err != nil {
			t.Fatal(err)
		}
		until(t, "it leads again where it was asked to", func() bool { return leader.raft.Leads() })
		until(t, "only who leads is as slow as a leader", func() bool {
			return !slices.ContainsFunc(sites, func(s *site) bool {
				pace := metaraft.Timeout
				if s.raft.Leads() {
					pace = metaraft.LeaderTimeout
				}
				return s.raft.Instance().ReloadableConfig().HeartbeatTimeout != pace
			})
		})
	})
}

// leadMetadata makes a site the leader of the metadata.
func leadMetadata(t *testing.T, sites []*site, s *site) {
	t.Helper()
	until(t, string(s.name)+" leads the metadata", func() bool {
		return s.raft.Leads() || leaderOf(t, sites).Members().Transfer(within(t), s.name) == nil && s.raft.Leads()
	})
}

// A node learns of new members from the leader. So it must accept a leader that joined in its absence.
func TestJoin_missedByAMember(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		bed := newTestbed(t)
		sites := bed.gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		absent := sites[2]
		absent.stop()
		rest := []*site{sites[0], sites[1], bed.site("n4"), bed.site("n5")}
		for _, s := range rest[2:] {
			s.start(Joins{Addresses: []string{rest[0].addr}})
		}
		leadMetadata(t, rest, rest[2])
		absent.start(Joins{})
		create(t, absent.Cluster, "back")
	})
}

// A new node replays the whole log. An old removal there must not make it drop today's leader, which
// has joined again under the same name.
func TestJoin_replaysTheRemovalOfTheLeader(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		bed := newTestbed(t)
		sites := bed.gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		again, joins := sites[2], Joins{Addresses: []string{sites[0].addr}}
		again.stop()
		until(t, "the node is missed", func() bool { return !leaderOf(t, sites).Up(again.name) })
		if err := sites[0].Members().Remove(within(t), again.name); err != nil {
			t.Fatal(err)
		}
		voting(t, sites[:2], 2, 0)
		filler := slices.Repeat([]catalog.Body{&catalog.MarkNode{ID: "n1"}}, 4_000) // takes many appends to replay
		if _, err := leaderOf(t, sites).raft.ProposeAll(within(t), filler); err != nil {
			t.Fatal(err)
		}
		again.wipe()
		again.start(joins)
		leadMetadata(t, sites, again)
		newcomer := bed.site("n4")
		newcomer.start(joins)
		if newcomer.lines.has("is not a member") {
			t.Error("the new node has refused a member")
		}
	})
}

// A node without a leader takes over the members that a linked member knows, but no outdated or
// incomplete entry.
func TestJoin_newcomersWithoutALeader(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		bed := newTestbed(t)
		sites := bed.gather("n1", "n2", "n3", "n4", "n5")
		voting(t, sites, 5, 0)
		informed, behind := sites[0], sites[1]
		for _, s := range sites[2:] {
			s.stop()
		}
		informed.addresses.Put("removed", identity.Peer{Address: informed.addr, Disk: "a", Version: 1})
		informed.addresses.Put("incomplete", identity.Peer{Disk: "b", Version: 1_000})
		informed.addresses.Put("new", identity.Peer{Address: informed.addr, Disk: "c", Version: 1_000})
		until(t, "the newcomer is accepted", func() bool { return behind.local.Member("new") == nil })
		for _, node := range []protocol.NodeID{"removed", "incomplete"} {
			if behind.local.Member(node) == nil {
				t.Errorf("the %s node is accepted", node)
			}
		}
	})
}

// A newcomer may be removed before this node catches up. If the node then gets a snapshot, no change
// names the newcomer. The node must refuse it all the same.
func TestJoin_newcomerThatWasRemoved(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		s := newTestbed(t).gather("n1", "n2", "n3")[0]
		version := s.raft.View().Version()
		s.addresses.Put("removed", identity.Peer{Address: s.addr, Disk: "a", Version: version + 1})
		s.addresses.Put("ahead", identity.Peer{Address: s.addr, Disk: "b", Version: version + 1_000})
		create(t, s.Cluster, "later")
		until(t, "the removed node is refused", func() bool { return s.local.Member("removed") != nil })
		for _, node := range []protocol.NodeID{"ahead", "n2", "n3"} {
			if err := s.local.Member(node); err != nil {
				t.Errorf("%s is refused: %v", node, err)
			}
		}
	})
}

// The removal of a node ends while the leader is still checking that node's request to enter.
func TestRemove_overtakesAnAdmission(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		leader := leaderOf(t, sites)
		gone := others(sites, leader)[0]
		put := &catalog.PutNode{ID: gone.name, Disk: gone.identity.Get().Disk, Version: catalog.Announce("")}
		setLink(leader, gone, broken) // both checks for a twin now take a second
		answer := make(chan response)
		go func() {
			answer <- oneShotRPC(t, leader.Cluster, gone.name, question{Ask: "join", Join: put, Me: introduction{Node: gone.name, Disk: put.Disk, Cluster: leader.ID()}})
		}()
		time.Sleep(1200 * time.Millisecond)
		if err := leader.raft.Do(within(t), &catalog.RemoveNode{ID: gone.name}); err != nil {
			t.Fatal(err)
		}
		r := <-answer
		if _, member := leader.View().Node(gone.name); member || r.Failure == nil || !errors.Is(r.Failure.Err(), ErrRemoved) {
			t.Errorf("member: %v; the answer is %+v", member, r.Failure)
		}
	})
}
