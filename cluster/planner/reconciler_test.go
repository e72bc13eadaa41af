package planner

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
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
		{"no room", after, func(n protocol.NodeID, _ protocol.Tick) bool { return n == "n3" }, "n4", 0},
		{"returns now and then", after, func(n protocol.NodeID, now protocol.Tick) bool { return n == "n3" && now%after != 0 }, "", 0},
		{"the spare comes late", after, func(n protocol.NodeID, now protocol.Tick) bool { return n == "n3" || n == "n4" && now < 2*after }, "", 2*after + SteadyAfter},
	} {
		c := newTrio(t, "0.3.0")
		c.create(1, "")
		c.must(&catalog.PutNode{ID: "n4", Disk: "d", Version: "0.3.0"})
		r, got := Reconciler{ReplaceAfter: row.replaceAfter, SteadyAfter: SteadyAfter}, protocol.Tick(0)
		for now := protocol.Tick(0); now < 5*after && got == 0; now += ReconcileEvery {
			up := func(n protocol.NodeID) bool { return !row.down(n, now) }
			if steps := r.Next(c.view, up, map[protocol.NodeID]bool{row.full: true}, now); !steps.Empty() {
				got = now
			}
		}
		if got != row.want {
			t.Errorf("%s: the copy starts at %d, want %d", row.name, got, row.want)
		}
	}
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
