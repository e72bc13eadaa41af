package cli

import (
	"testing"

	"github.com/millrace/millrace/admin"
)

func TestStillLeaving(t *testing.T) {
	n1 := admin.Member{Node: "n1"}
	n4 := admin.Member{Node: "n4", Leaving: true}
	n5 := admin.Member{Node: "n5", Leaving: true, Replicas: 2}
	for _, row := range []struct {
		name  string
		seen  admin.Cluster
		left  int
		fails bool
	}{
		{name: "both are leaving", seen: admin.Cluster{Node: "n1", Seen: true, Members: []admin.Member{n1, n4, n5}}, left: 2},
		{name: "both have left", seen: admin.Cluster{Node: "n1", Seen: true, Members: []admin.Member{n1}}},
		{name: "one was undrained", seen: admin.Cluster{Node: "n1", Seen: true, Members: []admin.Member{n1, {Node: "n4"}, n5}}, fails: true},
		{name: "the asked node is behind", seen: admin.Cluster{Node: "n1", Members: []admin.Member{n1, {Node: "n4"}}}, left: 1},
		{name: "the asked node has left last", seen: admin.Cluster{Node: "n4", Removed: true, Members: []admin.Member{n1, n4}}},
		{name: "the asked node has left first", seen: admin.Cluster{Node: "n4", Removed: true, Members: []admin.Member{n1, n5}}, left: 1},
	} {
		if left, err := stillLeaving(row.seen, []string{"n4", "n5"}); len(left) != row.left || (err != nil) != row.fails {
			t.Errorf("%s: %q, %v", row.name, left, err)
		}
	}
}
