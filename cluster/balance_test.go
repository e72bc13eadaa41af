package cluster

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/planner"
	"github.com/millrace/millrace/replication/protocol"
)

const (
	diskBytes  = 1 << 40
	smallBytes = 1 << 30
)

// yard is a testbed whose replicas have sizes, and catch up at once.
type yard struct {
	*testbed
	all     []*site
	view    atomic.Pointer[catalog.State]
	growing atomic.Uint64 // the bytes of the stream of that name; all others are small
}

// newYard has three nodes with so many small streams.
func newYard(t *testing.T, streams int) *yard {
	y := &yard{testbed: newTestbed(t)}
	y.view.Store(catalog.New())
	y.balancing = planner.Balancing{ByDefault: true, Delay: 2_000, Leaders: true}
	y.usage = y.usageOf
	y.all = y.gather("n1", "n2", "n3")
	for i := range streams {
		create(t, y.all[0].Cluster, fmt.Sprint("s", i))
	}
	return y
}

func (y *yard) join(names ...protocol.NodeID) {
	for _, name := range names {
		s := y.site(name)
		s.start(Joins{Addresses: []string{y.all[0].addr}})
		y.all = append(y.all, s)
	}
}

func (y *yard) usageOf(node protocol.NodeID) (planner.Usage, error) {
	u := planner.Usage{FreeSpace: diskBytes}
	for s := range y.view.Load().Streams() {
		size := planner.Size{Stream: s.Incarnation, Bytes: smallBytes}
		if s.Name == "growing" {
			size.Bytes = y.growing.Load()
		}
		if s.HasReplica(node) {
			u.Replicas = append(u.Replicas, size)
			u.FreeSpace -= int64(size.Bytes)
		}
	}
	return u, nil
}

// work lets a moment pass, in which the leaders report that their learners have caught up.
func (y *yard) work() {
	time.Sleep(200 * time.Millisecond)
	for _, at := range y.all {
		if at.Cluster == nil {
			continue
		}
		view := at.View()
		if view.Version() > y.view.Load().Version() {
			y.view.Store(view)
		}
		for s := range view.Streams() {
			if s.Leader.Node != at.name || s.Stable() {
				continue
			}
			at.Proposed(s.Incarnation, protocol.Proposal{Kind: protocol.ProposeSettled, Node: at.name, Epoch: s.Epoch, Config: s.ConfigVersion})
			for _, r := range s.Replicas {
				if !r.Voter && !r.Leaving {
					at.Proposed(s.Incarnation, protocol.Proposal{Kind: protocol.ProposePromote, Node: r.Node, Epoch: s.Epoch, Registration: r.Registration})
				}
			}
		}
	}
}

func (y *yard) workUntil(what string, ok func(*catalog.State) bool) {
	y.t.Helper()
	for end := time.Now().Add(waitTimeout); !ok(y.view.Load()); y.work() {
		if time.Now().After(end) {
			y.t.Fatalf("never: %s", what)
		}
	}
}

// eachHolds is the condition that so many nodes hold so many replicas each.
func eachHolds(nodes, replicas int) func(*catalog.State) bool {
	return func(view *catalog.State) bool {
		return view.NodeCount() == nodes && !slices.ContainsFunc(slices.Collect(view.Nodes()), func(n *catalog.Node) bool {
			return view.Load(n.ID).Replicas != replicas
		})
	}
}

// Three nodes become five, and the metadata's leader restarts in the middle of the moves. Then two
// nodes are removed at once, and both learn that.
func TestBalance_growsAndShrinks(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		y := newYard(t, 20)
		y.join("n4", "n5")
		y.workUntil("moves begin", func(view *catalog.State) bool { return view.Load("n5").Replicas > 0 })
		leader := leaderOf(t, y.all)
		leader.stop()
		leader.start(Joins{Addresses: []string{others(y.all, leader)[0].addr}})
		y.workUntil("the nodes are even", eachHolds(5, 12))

		first := y.all[0]
		if err := first.RemoveNodes(within(t), "n1", "n2", "n3", "n4", "n5"); !errors.Is(err, catalog.ErrUnsafe) || first.View().StayingNodes() != 5 {
			t.Errorf("removing all nodes: %v", err)
		}
		if err := first.RemoveNodes(within(t), "n4", "n9"); !errors.Is(err, catalog.ErrNodeMissing) || first.View().StayingNodes() != 5 {
			t.Errorf("removing a stranger too: %v", err)
		}
		follower := others(y.all, leaderOf(t, y.all))[0]
		if err := follower.Members().Remove(within(t), "n1", "n2", "n3", "n4", "n5"); !errors.Is(err, catalog.ErrUnsafe) {
			t.Errorf("the leader's own check of all nodes: %v", err)
		}
		if err := first.RemoveNodes(within(t), "n4", "n5"); err != nil {
			t.Fatal(err)
		}
		y.workUntil("three nodes are left", eachHolds(3, 20))
		for _, s := range y.all[3:] {
			until(t, string(s.name)+" knows that it was removed", s.Members().Removed)
			if why := s.Members().NoMajority(); why != "" {
				t.Errorf("%s misses a majority: %s", s.name, why)
			}
		}
	})
}

// One stream grows until it fills three of five disks. Every small stream has a majority on the
// other two by then.
func TestBalance_aGrowingStreamStopsNoSmallOne(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		y := newYard(t, 12)
		create(t, y.all[0].Cluster, "growing")
		y.join("n4", "n5")
		y.growing.Store(diskBytes / 2)
		for y.growing.Add(diskBytes/400) < diskBytes { // the last tenth takes 8 s
			y.work()
		}
		growing, _ := y.view.Load().Stream("/", "growing")
		for s := range y.view.Load().Streams() {
			if spacious := slices.DeleteFunc(s.Voters(), growing.HasReplica); s != growing && len(spacious) < 2 {
				t.Errorf("%s is on %v, and the full disks are %v", s.Name, s.Voters(), growing.Voters())
			}
		}
	})
}
