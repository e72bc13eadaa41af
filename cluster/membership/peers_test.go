package membership

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/cluster/metaraft"
)

// A node that is no running member answers a caller with its own name. ErrTwin stops that caller.
func TestCheckCaller_namesake(t *testing.T) {
	successor := introduction{Node: "m", Disk: "newer", Cluster: "c"}
	clone := introduction{Node: "m", Disk: "mine", Cluster: "c"}
	empty := introduction{Node: "m", Disk: "newer"}
	for _, c := range []struct {
		name    string
		id      identity.Identity
		removed bool
		caller  introduction
		want    error
	}{
		{name: "a starting node and its successor", id: usedDisk, caller: successor, want: metaraft.ErrUnavailable},
		{name: "a starting node and its clone", id: usedDisk, caller: clone, want: metaraft.ErrTwin},
		{name: "a starting node and an empty one", id: usedDisk, caller: empty, want: metaraft.ErrTwin},
		{name: "a removed node and its successor", id: usedDisk, removed: true, caller: successor, want: metaraft.ErrUnavailable},
		{name: "a removed node and its clone", id: usedDisk, removed: true, caller: clone, want: metaraft.ErrTwin},
		{name: "a removed node and an empty one", id: usedDisk, removed: true, caller: empty, want: metaraft.ErrUnavailable},
		{name: "an empty node and a member", id: emptyDisk, caller: successor, want: metaraft.ErrUnavailable},
		{name: "two empty nodes", id: emptyDisk, caller: empty, want: metaraft.ErrTwin},
	} {
		l := startCase{id: c.id}.prepare(t)
		l.peers.entered.Store(c.removed) // its catalog has no members
		if err := l.peers.checkCaller(t.Context(), c.caller); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
	}
}
