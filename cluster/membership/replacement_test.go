package membership

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/replication/protocol"
)

func TestForgottenBy(t *testing.T) {
	view := catalog.New()
	apply := func(body catalog.Body) *catalog.State {
		next, result, _, err := view.Apply(catalog.Command{Request: fmt.Sprint(view.Version()), Body: body}.Encode())
		if err != nil || result.Err() != nil {
			t.Fatal(err, result.Err())
		}
		view = next
		return next
	}
	apply(&catalog.RaiseVersion{To: catalog.Version})
	release := catalog.ReleaseOf(catalog.Version)
	apply(&catalog.PutNode{ID: "n2", Disk: "d", Version: release})
	staying := apply(&catalog.PutNode{ID: "n1", Disk: "d", Version: release})
	leaving := apply(&catalog.MarkNode{ID: "n1", Leaving: true})
	quorum := func(version uint64, nodes ...protocol.NodeID) record {
		return record{entered: true, roster: roster{Nodes: nodes, Version: version}}
	}
	known := record{Peer: identity.Peer{Disk: "d"}, entered: true}
	for _, row := range []struct {
		name  string
		view  *catalog.State
		other record
		want  bool
	}{
		{"all know the node", leaving, known, false},
		{"a starting node does not know it", leaving, record{}, false},
		{"a member without a quorum does not know a leaving node", leaving, record{entered: true}, false},
		{"an earlier catalog lacks a leaving node", leaving, quorum(1, "n3"), false},
		{"a later catalog lacks a leaving node", leaving, quorum(99, "n3"), true},
		{"a member does not know a staying node", staying, record{entered: true}, false},
		{"an earlier catalog lacks it", staying, quorum(1, "n3"), false},
		{"a later catalog lacks it", staying, quorum(99, "n3"), true},
		{"only an address book lacks it", staying, quorum(99, "n1", "n3"), false},
	} {
		if _, got := forgottenBy("n1", row.view, map[protocol.NodeID]record{"n2": known, "n3": row.other}); got != row.want {
			t.Errorf("%s: %v", row.name, got)
		}
	}
}
