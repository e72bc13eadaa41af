package membership

import (
	"testing"

	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/replication/protocol"
)

func TestForgotten(t *testing.T) {
	known := record{Peer: identity.Peer{Disk: "d"}, entered: true}
	for name, row := range map[string]struct {
		other record
		want  bool
	}{
		"all know the node":                {known, false},
		"a starting node does not know it": {record{}, false},
		"a member does not know it":        {record{entered: true}, true},
	} {
		if got := forgotten(map[protocol.NodeID]record{"n2": known, "n3": row.other}); got != row.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
