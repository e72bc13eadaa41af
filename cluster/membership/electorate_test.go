package membership

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/metaraft"
	"github.com/millrace/millrace/replication/protocol"
)

// Nodes are numbered from 1, and node 1 leads. racks has a letter for each node, or - for none.
func TestNextVoterChange_racksAndLostNodes(t *testing.T) {
	for _, row := range []struct{ name, racks, voters, down, lost, want string }{
		{"grows to five", "------", "1", "", "", "12345"},
		{"a node is only down", "------", "12345", "2", "", "12345"},
		{"a lost vote moves", "------", "12345", "", "2", "13456"},
		{"a lost vote is dropped", "----", "1234", "", "4", "123"},
		{"two are dropped", "-----", "12345", "", "24", "135"},
		{"three voters remain", "---", "123", "", "3", "123"},
		{"the third vote moves", "----", "123", "", "3", "124"},
		{"the lost node returns", "----", "123", "", "", "1234"},
		{"three racks", "aaabbbccc", "12345", "", "", "12457"},
		{"spread voters stay", "aaabbbccc", "15689", "", "", "15689"},
		{"a lost rack", "aaabbbccc", "12478", "", "78", "12459"},
		{"two racks", "aaaaab", "12345", "", "", "12346"},
		{"fewer voters survive a rack", "aaabc", "12345", "", "", "145"},
		{"not while one of them is down", "aaabc", "12345", "5", "", "12345"},
	} {
		view := catalog.New()
		var servers []raft.Server
		for i, rack := range row.racks {
			id := fmt.Sprint(i + 1)
			view, _, _ = view.Do(catalog.Command{Body: &catalog.PutNode{ID: protocol.NodeID(id), Rack: strings.Trim(string(rack), "-"), Version: catalog.Announce("")}})
			servers = append(servers, raft.Server{ID: raft.ServerID(id), Suffrage: raft.Nonvoter})
			if strings.Contains(row.voters, id) {
				servers[i].Suffrage = raft.Voter
			}
		}
		view, _, _ = view.Do(catalog.Command{Body: view.Raise()})
		lost := func(n protocol.NodeID) bool { return strings.Contains(row.lost, string(n)) }
		up := func(n protocol.NodeID) bool { return !lost(n) && !strings.Contains(row.down, string(n)) }
		for changes := 0; ; changes++ {
			change := nextVoterChange(servers, view, "1", up, lost)
			if change.kind == keep {
				break
			}
			at := slices.IndexFunc(servers, func(s raft.Server) bool { return string(s.ID) == string(change.node) })
			servers[at].Suffrage = map[voterKind]raft.ServerSuffrage{promote: raft.Voter, demote: raft.Nonvoter}[change.kind]
			if err := catalog.MajorityWithout(metaraft.VotersOf(servers), "", up); err != nil || changes > 10 {
				t.Fatalf("%s: change %d, %v %s: %v", row.name, changes, change.kind, change.node, err)
			}
		}
		if got := strings.ReplaceAll(commaList(metaraft.VotersOf(servers)), ", ", ""); got != row.want {
			t.Errorf("%s: %s vote, want %s", row.name, got, row.want)
		}
	}
}
