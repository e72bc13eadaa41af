package membership

import (
	"testing"

	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/replication/protocol"
)

// TestIdentity_judge: which of two data directories is a node's newest.
func TestIdentity_judge(t *testing.T) {
	t.Parallel()
	says := func(disk string, version uint64, entered bool) record {
		return record{Peer: identity.Peer{Disk: disk, Version: version}, entered: entered}
	}
	for _, row := range []struct {
		name    string
		since   uint64
		records []record
		of      int // nodes
		want    dirFreshness
	}{
		{"nobody answers", 5, nil, 3, unsure},
		{"one of two agrees", 5, []record{says("mine", 5, false)}, 3, current},
		{"one of four is too few", 5, []record{says("mine", 5, true)}, 5, unsure},
		{"older releases do not say", 5, []record{says("", 0, false)}, 3, current},
		{"another came later", 5, []record{says("other", 9, false), says("other", 9, false)}, 3, replaced},
		{"another came later, as one of two says", 5, []record{says("other", 9, false)}, 3, unsure},
		{"another came later, as the only other node says", 5, []record{says("other", 9, false)}, 2, replaced},
		{"one knows of it, one does not yet", 5, []record{says("mine", 5, false), says("other", 9, false)}, 3, replaced},
		{"two of four are no majority's witness", 5, []record{says("mine", 5, false), says("other", 9, false)}, 5, unsure},
		{"that node is behind", 5, []record{says("other", 3, true)}, 3, unsure},
		{"one is behind, another is not", 5, []record{says("other", 3, false), says("mine", 5, false)}, 3, current},
		{"an old directory, and nodes that are up to date", 0, []record{says("other", 9, true), says("other", 9, true)}, 3, replaced},
		{"an old directory, and one node that may be behind", 0, []record{says("other", 9, true)}, 3, unsure},
		{"an old directory, and one node that is behind another", 0, []record{says("other", 3, true), says("mine", 9, true)}, 3, current},
		{"an old directory, and one that has not started", 0, []record{says("other", 9, false), says("", 0, false)}, 3, unsure},
		{"an old list of nodes", 5, []record{says("other", 0, false), says("mine", 5, false)}, 3, unsure},
	} {
		records := map[protocol.NodeID]record{}
		for i, w := range row.records {
			records[protocol.NodeID(rune('a'+i))] = w
		}
		if got := judge(identity.Identity{Disk: "mine", Since: row.since, Together: true}, records, row.of-1); got != row.want {
			t.Errorf("%s: %v, want %v", row.name, got, row.want)
		}
	}
}
