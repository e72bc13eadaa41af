package membership

import (
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
)

// A removed node leaves raft, unless the remaining voters would have no majority.
func TestNextVoterChange_dismissesNobodyWhoIsNeeded(t *testing.T) {
	view := catalog.New()
	for _, n := range []protocol.NodeID{"n1", "n2"} {
		command := catalog.Command{Request: string(n), Body: &catalog.PutNode{ID: n, Disk: "d"}}
		next, result, _, err := view.Apply(command.Encode())
		if err != nil || result.Err() != nil {
			t.Fatal(err, result.Err())
		}
		view = next
	}
	for _, row := range []struct {
		name   string
		third  raft.ServerSuffrage
		linked []protocol.NodeID
		want   voterChange
	}{
		{"all are there", raft.Voter, []protocol.NodeID{"n2", "n3"}, voterChange{dismiss, "n3"}},
		{"it is gone itself", raft.Voter, []protocol.NodeID{"n2"}, voterChange{dismiss, "n3"}},
		{"another is gone", raft.Voter, []protocol.NodeID{"n3"}, voterChange{}},
		{"it has no vote", raft.Nonvoter, nil, voterChange{dismiss, "n3"}},
	} {
		servers := []raft.Server{{ID: "n1"}, {ID: "n2"}, {ID: "n3", Suffrage: row.third}}
		up := func(n protocol.NodeID) bool { return slices.Contains(row.linked, n) }
		if got := nextVoterChange(servers, view, "n1", up, func(protocol.NodeID) bool { return false }); got != row.want {
			t.Errorf("%s: %v %s, want %v %s", row.name, got.kind, got.node, row.want.kind, row.want.node)
		}
	}
}
