package admin

import (
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// Two of three nodes are gone, and the bucket's parts end at offset 500.
func TestPlanRecovery_continuesAnEmptyCopyAfterTheParts(t *testing.T) {
	t.Parallel()
	s := &catalog.Stream{
		Epoch: 2, Stored: catalog.Stored{Since: 1, Next: 500},
		Replicas: []catalog.Replica{{Node: "a", Voter: true, NonVoting: true}, {Node: "b", Voter: true}, {Node: "c", Voter: true}},
	}
	for _, row := range []struct {
		tail              chunk.Tail
		next, first, want chunk.Offset
	}{{chunk.Tail{}, 0, 500, 500}, {chunk.Tail{Epoch: 1, LSN: 9}, 70, 0, 70}} {
		left := protocol.Remains{Report: protocol.Report{Node: "a", NonVoting: true, Tail: row.tail}, Next: row.next}
		out, step, _ := planRecovery(s, []remainsAnswer{{Remains: left}}, true, 0)
		if step.FirstOffset != row.first || out.ContinuesAt != uint64(row.want) {
			t.Errorf("a copy up to offset %d: %+v, %+v", row.next, out, step)
		}
	}
}
