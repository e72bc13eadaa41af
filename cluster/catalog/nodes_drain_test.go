package catalog

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/replication/protocol"
)

func TestDrainNodes(t *testing.T) {
	type nodes = []protocol.NodeID
	all := nodes{"n1", "n2", "n3"}
	if err := newWorld(t, all...).state.CheckCommand(Command{Body: &DrainNodes{}}); !errors.Is(err, ErrOldMember) {
		t.Errorf("beside an old node: %v", err)
	}
	for _, row := range []struct {
		name             string
		members, drained nodes
		command          DrainNodes
		want             error
	}{
		{"another node serves", all, nodes{"n1"}, DrainNodes{IDs: nodes{"n2"}, Running: all}, nil},
		{"the others are drained", all, nodes{"n1", "n2"}, DrainNodes{IDs: nodes{"n3"}, Running: all}, ErrLastServing},
		{"the other is down", all, nodes{"n1"}, DrainNodes{IDs: nodes{"n2"}, Running: nodes{"n1", "n2"}}, ErrLastServing},
		{"the other has left", nodes{"n1", "n2"}, nodes{"n1"}, DrainNodes{IDs: nodes{"n2"}, Running: all}, ErrLastServing},
		{"the last two leave together", all, nodes{"n1"}, DrainNodes{IDs: nodes{"n2", "n3"}, Leaving: true, Running: all}, ErrLastServing},
		{"it is down itself", all, nodes{"n1", "n2"}, DrainNodes{IDs: nodes{"n3"}, Running: nodes{"n1", "n2"}}, nil},
		{"it is drained already", all, all, DrainNodes{IDs: nodes{"n3"}, Running: all}, nil},
		{"a single node", nodes{"n1"}, nil, DrainNodes{IDs: nodes{"n1"}, Running: nodes{"n1"}}, nil},
		{"one is no member", all, nil, DrainNodes{IDs: nodes{"n1", "n9"}, Running: all}, ErrNodeMissing},
	} {
		w := newWorld(t, row.members...)
		for _, id := range row.members {
			n, _ := w.state.Node(id)
			w.ok(&PutNode{ID: id, Disk: n.Disk, Version: ReleaseOf(Version)})
		}
		w.ok(w.state.Raise())
		for _, id := range row.drained {
			w.ok(&MarkNode{ID: id, Draining: true})
		}
		after, result, changes := w.state.Do(Command{Body: &row.command})
		n, _ := after.Node(row.command.IDs[0])
		if err := result.Err(); !errors.Is(err, row.want) || n.Draining != (err == nil) || err != nil && len(changes) > 0 {
			t.Errorf("%s: %v, %+v, %d changes", row.name, err, n, len(changes))
		}
	}
}
