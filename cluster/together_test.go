package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/cluster/membership"
	"github.com/millrace/millrace/cluster/metaraft"
)

// Three empty nodes that start at the same moment are one cluster; each takes
// every call and sees what it did. The leader is killed, another leads, and the
// first comes back.
func TestTogether_threeNodes(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		for _, s := range sites {
			if s.ID() == "" || s.ID() != sites[0].ID() {
				t.Errorf("%s is of cluster %q, %s of %q", s.name, s.ID(), sites[0].name, sites[0].ID())
			}
		}
		voting(t, sites, 3, 0)
		for _, s := range sites {
			name := "by-" + string(s.name)
			create(t, s.Cluster, name)
			if _, ok := s.View().Stream("/", name); !ok {
				t.Errorf("%s does not see the stream that it created", s.name)
			}
			if err := s.CreateStream(within(t), CreateStream{VHost: "/", Name: name}); !errors.Is(err, catalog.ErrStreamExists) {
				t.Errorf("%s creates a stream twice: %v", s.name, err)
			}
		}
		first := leaderOf(t, sites)
		first.stop()
		rest := others(sites, first)
		create(t, rest[0].Cluster, "without-the-first")
		made, _ := rest[0].View().Stream("/", "without-the-first")
		for _, s := range rest { // those that are there hold it, whoever else does
			if _, ok := made.Replica(s.name); !ok {
				t.Errorf("the stream made while %s is down is on %v, not on %s", first.name, made.Voters(), s.name)
			}
		}
		single, err := catalog.ParseArguments(map[string]string{"initial-cluster-size": "1", "queue-leader-locator": "balanced"})
		if err != nil {
			t.Fatal(err)
		}
		for i := range 6 {
			name := fmt.Sprint("single-", i)
			if err := rest[0].CreateStream(within(t), CreateStream{VHost: "/", Name: name, Arguments: single}); err != nil {
				t.Fatal(err)
			}
			if made, _ := rest[0].View().Stream("/", name); made == nil || len(made.Voters()) != 1 || made.Voters()[0] == first.name {
				t.Errorf("the stream %s of one replica, made while %s is down: %+v", name, first.name, made)
			}
		}
		if err := rest[1].DeleteStream(within(t), "/", "by-n1", ForGood); err != nil {
			t.Fatal(err)
		}
		eventually(t, rest[0].Cluster, "the deletion is seen", func(v *catalog.State) bool { _, there := v.Stream("/", "by-n1"); return !there })
		if err := rest[0].DeleteStream(within(t), "/", "by-n1", ForGood); !errors.Is(err, catalog.ErrStreamMissing) {
			t.Errorf("deleted twice: %v", err)
		}
		create(t, rest[0].Cluster, "by-n1")
		first.start(Joins{}) // another port, and nobody to ask but those it knows
		if _, ok := first.View().Stream("/", "without-the-first"); !ok {
			t.Error("back, the first does not see what it missed")
		}
		create(t, first.Cluster, "back")
		for _, s := range sites {
			eventually(t, s.Cluster, "all see the new address", func(v *catalog.State) bool {
				n, _ := v.Node(first.name)
				_, back := v.Stream("/", "back")
				return n.Endpoints.Node == first.addr && back
			})
		}
	})
}

// The founder gets no list of members from a join. It must still have saved their
// addresses by the time it needs them to start.
func TestTogether_founderStopsAtOnce(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		first := sites[slices.IndexFunc(sites, func(s *site) bool { return s.lines.has("cluster founded") })]
		b, err := identity.OpenAddressBook(first.dir) // what a crash here would leave
		if err != nil {
			t.Fatal(err)
		}
		if !slices.ContainsFunc(others(sites, first), func(s *site) bool { return b.Address(s.name) == s.addr }) {
			t.Errorf("three nodes vote, and %s has written down where none of the others is: %v", first.name, b.Peers())
		}
		first.stop()
		first.start(Joins{}) // another port, and nobody to ask but those it knows
		create(t, first.Cluster, "back")
	})
}

// What is known of the others at a clean stop is known at the next start,
// however new it is.
func TestClose_keepsAddresses(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		s := newTestbed(t).site("n1")
		s.start(Joins{})
		s.addresses.Put("n2", identity.Peer{Address: "there:1", Disk: "disk"})
		s.stop()
		b, err := identity.OpenAddressBook(s.dir)
		if err != nil {
			t.Fatal(err)
		}
		if got := b.Address("n2"); got != "there:1" {
			t.Errorf("after the stop n2 is at %q", got)
		}
	})
}

// All nodes stop, and come back one after the other, each under another address
// than the others remember but for the first.
func TestTogether_allComeBack(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		create(t, sites[1].Cluster, "kept")
		id := sites[0].ID()
		for _, s := range sites {
			s.stop()
		}
		var work sync.WaitGroup
		meet := sites[0].bind() // what the others are configured with
		for i, s := range sites {
			l := meet
			if i > 0 {
				l = s.bind()
			}
			work.Go(func() {
				if err := s.open(within(t), l, Joins{Addresses: []string{sites[0].addr}, Expect: 3}); err != nil {
					t.Errorf("%s: %v", s.name, err)
				}
			})
		}
		work.Wait()
		for _, s := range sites {
			if s.Cluster == nil {
				t.FailNow()
			}
			if _, ok := s.View().Stream("/", "kept"); !ok || s.ID() != id {
				t.Errorf("%s came back to cluster %s without its stream", s.name, s.ID())
			}
		}
		create(t, sites[2].Cluster, "more")
	})
}

// Each node pledges only once, so there is at most one cluster, whichever nodes see each
// other.
func TestFound_oneAtMostInEveryHalf(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		w := newTestbed(t)
		sites := []*site{w.site("a"), w.site("b"), w.site("c"), w.site("d")}
		var listeners []net.Listener
		for _, s := range sites {
			listeners = append(listeners, s.bind())
		}
		// a knows all; b and c each other alone; d knows c: four nodes that expect
		// three.
		know := [][]int{{0, 1, 2, 3}, {1, 2}, {1, 2}, {2, 3}}
		ctx := within(t)
		var work sync.WaitGroup
		for i, s := range sites {
			joins := Joins{Expect: 3}
			for _, k := range know[i] {
				joins.Addresses = append(joins.Addresses, sites[k].addr)
			}
			work.Go(func() {
				if err := s.open(ctx, listeners[i], joins); err != nil {
					t.Errorf("%s: %v", s.name, err)
				}
			})
		}
		work.Wait()
		for _, s := range sites {
			if s.Cluster != nil && s.ID() != sites[0].ID() {
				t.Errorf("%s is of cluster %s, a of %s", s.name, s.ID(), sites[0].ID())
			}
		}
	})
}

// A member's restart behind a network partition founds nothing and changes nothing; an emptied
// one neither.
func TestTogether_cutOffNodeIsNoCluster(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		for _, s := range sites {
			s.stop()
		}
		for _, empty := range []bool{false, true} {
			s := sites[2]
			if empty {
				s.wipe()
			}
			ctx, cancel := context.WithTimeout(t.Context(), 1500*time.Millisecond)
			err := s.open(ctx, s.bind(), Joins{Addresses: []string{sites[0].addr, sites[1].addr}, Expect: 3})
			cancel()
			if !errors.Is(err, ErrUnavailable) {
				t.Errorf("emptied %v: a node alone opened: %v", empty, err)
			}
		}
	})
}

// Reads go on without a majority; what would change the metadata ends with its
// deadline, and says why.
func TestTogether_readsWithoutAMajority(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		create(t, sites[0].Cluster, "s")
		last := sites[2]
		eventually(t, last.Cluster, "the stream is seen", func(v *catalog.State) bool { _, ok := v.Stream("/", "s"); return ok })
		sites[0].stop()
		sites[1].stop()
		ctx, cancel := context.WithTimeout(t.Context(), 1500*time.Millisecond)
		defer cancel()
		if err := last.CreateVHost(ctx, "", "v"); !errors.Is(err, ErrUnavailable) {
			t.Errorf("a change without a majority: %v", err)
		}
		late, end := context.WithTimeout(t.Context(), time.Second)
		defer end()
		if err := last.CreateStream(late, CreateStream{VHost: "/", Name: "late"}); !errors.Is(err, ErrUnavailable) {
			t.Errorf("a create without a majority: %v", err)
		}
		if _, ok := last.View().Stream("/", "s"); !ok {
			t.Error("the stream can't be read any more")
		}
		if o := last.Members().Overview(ctx); o.Seen || len(o.Members) != 3 {
			t.Errorf("overview: %+v", o)
		}
	})
}

// Of three nodes two are lost for good: the third goes on alone with what it
// has. Nobody else may run meanwhile, and the lost ones are strangers afterwards.
func TestRecover_oneGoesOnAlone(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		create(t, sites[0].Cluster, "everywhere")
		left := sites[2]
		if err := membership.Recover(left.dir, nil); err == nil || !strings.Contains(err.Error(), "in use") {
			t.Errorf("beside the running node: %v", err)
		}
		eventually(t, left.Cluster, "the last sees the stream", func(v *catalog.State) bool { _, ok := v.Stream("/", "everywhere"); return ok })
		id := left.ID()
		for _, s := range sites {
			s.stop()
		}
		plan, err := membership.PlanRecovery(left.dir)
		if err != nil || plan.Node != "n3" || plan.Kept != 1 || len(plan.GivenUp) != 2 || len(plan.Lost) != 0 {
			t.Fatalf("plan %+v, %v", plan, err)
		}
		for range 2 { // it may be interrupted and repeated
			time.Sleep(time.Millisecond) // raft names a snapshot by the millisecond
			if err := membership.Recover(left.dir, nil); err != nil {
				t.Fatal(err)
			}
		}
		left.start(Joins{Addresses: []string{sites[0].addr}, Expect: 3})
		s, ok := left.View().Stream("/", "everywhere")
		if !ok || left.ID() != id || len(s.Replicas) != 1 || s.Replicas[0].Node != "n3" {
			t.Fatalf("cluster %s, stream %+v", left.ID(), s)
		}
		create(t, left.Cluster, "goes-on")
		voting(t, sites[2:], 1, 0)

		// One that comes back with what it had is turned away.
		if err := sites[0].refused(Joins{Addresses: []string{left.addr}}); !errors.Is(err, ErrRemoved) {
			t.Errorf("a lost node comes back: %v", err)
		}
		sites[1].wipe()
		sites[1].start(Joins{Addresses: []string{left.addr}})
		voting(t, sites[1:], 2, 0)
	})
}

// A create by way of a follower does not wait for raft's idle round.
func TestTogether_followersSeeAtOnce(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		leader := leaderOf(t, sites)
		follower := others(sites, leader)[0]
		const creates = 20
		begin := time.Now()
		for i := range creates {
			create(t, follower.Cluster, fmt.Sprintf("s%d", i))
		}
		if took := time.Since(begin); took >= metaraft.Timeout {
			t.Errorf("%d creates have waited for timers for %s", creates, took)
		}
		until(t, "the leader appends a barrier after the last command", func() bool {
			var last raft.Log
			err := leader.raft.Store().Logs.GetLog(leader.raft.Instance().LastIndex(), &last)
			return err == nil && last.Type == raft.LogBarrier
		})
	})
}

// Two halves that don't see each other found no cluster, because each lacks a pledge.
func TestFound_noneInAHalf(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		w := newTestbed(t)
		sites := []*site{w.site("a"), w.site("b"), w.site("c"), w.site("d")}
		var listeners []net.Listener
		for _, s := range sites {
			listeners = append(listeners, s.bind())
		}
		ctx, cancel := context.WithTimeout(t.Context(), 1500*time.Millisecond)
		defer cancel()
		var work sync.WaitGroup
		for i, s := range sites {
			joins := Joins{Addresses: []string{sites[i/2*2].addr, sites[i/2*2+1].addr}, Expect: 3}
			work.Go(func() {
				if err := s.open(ctx, listeners[i], joins); !errors.Is(err, ErrUnavailable) {
					t.Errorf("%s: %v", s.name, err)
				}
			})
		}
		work.Wait()
	})
}
