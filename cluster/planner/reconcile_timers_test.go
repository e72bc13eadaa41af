package planner

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/disks"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

func TestReconciler_timesTheNodes(t *testing.T) {
	const after = 100 * ReconcileEvery
	for _, row := range []struct {
		name         string
		replaceAfter protocol.Tick
		down         func(node protocol.NodeID, now protocol.Tick) bool
		full         protocol.NodeID
		want         protocol.Tick // when the copy starts; 0 is never
	}{
		{"dead", after, func(n protocol.NodeID, _ protocol.Tick) bool { return n == "n3" }, "", after},
		{"switched off", 0, func(n protocol.NodeID, _ protocol.Tick) bool { return n == "n3" }, "", 0},
		{"no free space", after, func(n protocol.NodeID, _ protocol.Tick) bool { return n == "n3" }, "n4", 0},
		{"returns now and then", after, func(n protocol.NodeID, now protocol.Tick) bool { return n == "n3" && now%after != 0 }, "", 0},
		{"the spare comes late", after, func(n protocol.NodeID, now protocol.Tick) bool { return n == "n3" || n == "n4" && now < 2*after }, "", 2*after + SteadyAfter},
	} {
		c := newTrio(t, "0.3.0")
		c.create(1, "")
		c.must(&catalog.PutNode{ID: "n4", Disk: "d", Version: "0.3.0"})
		r, got := Reconciler{ReplaceAfter: row.replaceAfter, SteadyAfter: SteadyAfter}, protocol.Tick(0)
		r.SeeDisks(map[protocol.NodeID]disks.State{row.full: disks.Tight})
		for now := protocol.Tick(0); now < 5*after && got == 0; now += ReconcileEvery {
			up := func(n protocol.NodeID) bool { return !row.down(n, now) }
			if steps := r.Next(c.view, up, now); !steps.Empty() {
				got = now
			}
		}
		if got != row.want {
			t.Errorf("%s: the copy starts at %d, want %d", row.name, got, row.want)
		}
	}
}

// newShortTrio has a stream that wants a fourth replica, and a node for it.
func newShortTrio(t *testing.T) *trio {
	c := newTrio(t, "0.3.0")
	c.create(1, "")
	c.must(&catalog.PutNode{ID: "n4", Disk: "d", Version: "0.3.0"})
	c.must(&catalog.WantCopies{Streams: []catalog.Count{{Stream: 1, Wanted: 4}}})
	return c
}

func allAreUp(protocol.NodeID) bool { return true }

func TestReconciler_passesOverSickDisks(t *testing.T) {
	c := newShortTrio(t)
	for disk, copies := range map[disks.State]int{
		disks.Sound: 1, disks.Late: 1, disks.Full: 0, disks.Tight: 0, disks.Slow: 0, disks.Stalled: 0, disks.Recovering: 0,
	} {
		var r Reconciler
		r.SeeDisks(map[protocol.NodeID]disks.State{"n4": disk})
		if added := r.Next(c.view, allAreUp, 0).Added; len(added) != copies {
			t.Errorf("a disk that is %s gets %d copies, want %d", disk, len(added), copies)
		}
	}
}

// Another program may have filled the disk for a moment, so the first rest is short.
func TestReconciler_restsAfterACopyThatDidNotFit(t *testing.T) {
	const second, minute = 1000, 60_000
	c := newShortTrio(t)
	var r Reconciler
	now := protocol.Tick(0)
	beginCopy := func() {
		t.Helper()
		added := r.Next(c.view, allAreUp, now).Added
		if len(added) != 1 {
			t.Fatalf("no copy starts at %d", now)
		}
		c.must(&catalog.AddReplicas{Replicas: added})
		r.Next(c.view, allAreUp, now)
	}
	dropLearner := func() {
		s, _ := c.view.Incarnation(1)
		if x, ok := s.Replica("n4"); ok {
			if !x.Leaving {
				t.Fatal("the copy goes on")
			}
			c.must(&catalog.RemoveReplicas{Replicas: []catalog.Removed{{Stream: 1, Node: "n4", Registration: x.Registration}}})
		}
	}
	overflow := func(wait protocol.Tick) {
		t.Helper()
		beginCopy()
		r.SeeDisks(map[protocol.NodeID]disks.State{"n4": disks.Tight})
		c.must(&catalog.RetireReplicas{Replicas: r.Next(c.view, allAreUp, now).Retired})
		dropLearner()
		if got := r.Rest("n4", now); got != wait {
			t.Errorf("the node rests for %d ms, want %d", got, wait)
		}
		r.SeeDisks(nil)
		now += wait
		if steps := r.Next(c.view, allAreUp, now-1); !steps.Empty() {
			t.Fatalf("the copy starts again in less than %d ms", wait)
		}
	}
	for _, wait := range []protocol.Tick{15 * second, minute, 4 * minute, 16 * minute, 64 * minute, 256 * minute, 256 * minute} {
		overflow(wait)
	}

	// A copy that ends while the disk has free space shows that the trouble is over.
	beginCopy()
	c.must(&catalog.RetireReplicas{Replicas: []catalog.Retired{{Stream: 1, Node: "n4", Automatic: true}}})
	dropLearner()
	overflow(15 * second)
}

// The nodes lead four streams each, but n1 leads four of six partitions.
func TestBalance_superStream(t *testing.T) {
	c := newTrio(t, "0.3.0")
	c.create(12, "")
	c.must(&catalog.CreateSuperStream{VHost: "/", Name: "sales"})
	for i, leader := range []protocol.NodeID{"n1", "n1", "n1", "n1", "n2", "n3", "n2", "n2", "n2", "n3", "n3", "n3"} {
		stream := chunk.Incarnation(i + 1)
		c.must(&catalog.TransferLeaders{Transfers: []catalog.Transfer{{Stream: stream, To: leader}}})
		if i < 6 {
			c.must(&catalog.BindPartition{VHost: "/", Name: "sales", Partition: catalog.Partition{Stream: stream.String()}})
		}
	}
	c.rounds()
	c.pass(10 * testDelay)
	c.want("4 4 4", 4)
	partitions := map[protocol.NodeID]int{}
	for i := range chunk.Incarnation(6) {
		s, _ := c.view.Incarnation(i + 1)
		partitions[s.Leader.Node]++
	}
	if got := fmt.Sprint(partitions); got != "map[n1:2 n2:2 n3:2]" {
		t.Errorf("the partitions' leaders are %s", got)
	}
}
