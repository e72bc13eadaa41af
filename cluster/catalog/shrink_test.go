package catalog

import (
	"errors"
	"strings"
	"testing"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

func TestCanShrink(t *testing.T) {
	lagging := Finding{Lag: "it is 9 chunks behind"}
	rotten := Finding{Damaged: true}
	type command func(chunk.Incarnation) Body
	remove := func(n protocol.NodeID) command {
		return func(i chunk.Incarnation) Body { return &RetireReplicas{[]Retired{{Stream: i, Node: n}}} }
	}
	move := func(from, to protocol.NodeID) command {
		return func(i chunk.Incarnation) Body { return &AddReplicas{[]Added{{Stream: i, Node: to, Instead: from}}} }
	}
	count := func(n int) command { return func(i chunk.Incarnation) Body { return &WantCopies{[]Count{{i, n}}} } }
	dismiss := func(n protocol.NodeID) command {
		return func(chunk.Incarnation) Body { return &MarkNode{ID: n, Draining: true, Leaving: true} }
	}
	for _, row := range []struct {
		name, nodes, on string
		do              command
		found           Findings
		refusal         string
		verified        int
	}{
		{"a good one of three", "n1 n2 n3", "n1 n2 n3", remove("n2"), nil, "", 0},
		{"beside one that lags", "n1 n2 n3", "n1 n2 n3", remove("n2"), Findings{"n3": lagging}, "n3 (it is 9 chunks behind)", 0},
		{"beside a damaged one", "n1 n2 n3", "n1 n2 n3", remove("n2"), Findings{"n1": rotten}, "n1 (damaged)", 0},
		{"the bad one", "n1 n2 n3", "n1 n2 n3", remove("n3"), Findings{"n3": rotten}, "", 0},
		{"one of two", "n1 n2", "n1 n2", remove("n2"), nil, "", 1},
		{"a move beside one that lags", "n1 n2 n3 n4", "n1 n2 n3", move("n2", "n4"), Findings{"n3": lagging}, "", 0},
		{"a move beside two bad ones", "n1 n2 n3 n4", "n1 n2 n3", move("n2", "n4"), Findings{"n1": rotten, "n3": lagging}, "n1 (damaged), n3", 0},
		{"a move that nothing can fill", "n1 n2", "n1", move("n1", "n2"), Findings{"n1": rotten}, "n1 (damaged)", 0},
		{"a count that drops the bad one", "n1 n2 n3", "n1 n2 n3", count(2), Findings{"n1": rotten}, "", 0},
		{"a count that keeps a bad one", "n1 n2 n3", "n1 n2 n3", count(2), Findings{"n1": rotten, "n2": rotten}, "n2 (damaged)", 0},
		{"a count of one", "n1 n2 n3", "n1 n2 n3", count(1), nil, "", 3},
		{"a node without a successor", "n1 n2 n3", "n1 n2 n3", dismiss("n2"), Findings{"n3": lagging}, "n3 (it is", 0},
		{"a node with a successor", "n1 n2 n3 n4", "n1 n2 n3", dismiss("n2"), Findings{"n3": lagging}, "", 0},
		{"a node whose only copy waits for a place", "n1 n2~drain", "n1", dismiss("n1"), nil, "", 0},
		{"a node beside the last copy", "n1 n2", "n1 n2", dismiss("n2"), nil, "", 1},
	} {
		t.Run(row.name, func(t *testing.T) {
			w := newWorld(t)
			for node := range strings.FieldsSeq(row.nodes) {
				id, drains := strings.CutSuffix(node, "~drain")
				w.ok(&PutNode{ID: protocol.NodeID(id), Disk: "d", Version: "0.3.0"})
				w.ok(&MarkNode{ID: protocol.NodeID(id), Draining: drains})
			}
			w.ok(w.state.Raise())
			var on []protocol.NodeID
			for node := range strings.FieldsSeq(row.on) {
				on = append(on, protocol.NodeID(node))
			}
			w.ok(count(len(on))(w.led("s", on...).Incarnation))
			after, streams := w.state.Shrinking(row.do(w.get("s").Incarnation))
			if len(streams) != 1 {
				t.Fatalf("%d streams shrink", len(streams))
			}
			err := after.CanShrink(streams[0], Survey{everyone, row.found})
			if (row.refusal != "") != errors.Is(err, ErrUnsafe) || err != nil && !strings.Contains(err.Error(), row.refusal) {
				t.Errorf("refusal %v, want %q", err, row.refusal)
			}
			if last := after.LastCopies(streams[0]); len(last) != row.verified {
				t.Errorf("%v must be verified, want %d", last, row.verified)
			}
		})
	}
}
