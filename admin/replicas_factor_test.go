package admin

import (
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/membership"
	"github.com/millrace/millrace/replication/protocol"
)

// Nodes are numbered from 1. racks has a letter for each node, or - for none.
func TestCluster_copiesAndRacks(t *testing.T) {
	for _, row := range []struct {
		name, racks, voters, replicas string
		older                         bool
		underReplicated               int
		advice, names                 string
	}{
		{"all is well", "abc", "123", "123", false, 0, "", ""},
		{"a single node", "-", "1", "1", false, 0, "", ""},
		{"a copy is missing", "---", "123", "12", false, 1, "", ""},
		{"an older stream", "---", "123", "1", true, 0, "few_replicas", "orders"},
		{"two nodes", "--", "12", "12", false, 0, "few_nodes", "2 nodes"},
		{"one rack", "aaa", "123", "123", false, 0, "", ""},
		{"two racks", "aab", "123", "123", false, 0, "rack_needed", "rack a .*cluster"},
		{"two copies in a rack", "aabc", "134", "123", true, 0, "rack_needed", "rack a .*orders"},
	} {
		view := catalog.New()
		do := func(body catalog.Body) { view, _, _ = view.Do(catalog.Command{Body: body}) }
		o := membership.Overview{Seen: true}
		stream := catalog.NewStream{VHost: "/", Name: "orders", Incarnation: 1}
		for i, rack := range row.racks {
			id := string(rune('1' + i))
			do(&catalog.PutNode{ID: protocol.NodeID(id), Rack: strings.Trim(string(rack), "-"), Version: "0.3.0"})
			n, _ := view.Node(protocol.NodeID(id))
			o.Members = append(o.Members, membership.Member{Node: *n, Up: true, Voter: strings.Contains(row.voters, id)})
			if strings.Contains(row.replicas, id) {
				stream.Replicas = append(stream.Replicas, n.ID)
			}
		}
		if !row.older {
			do(view.Raise())
		}
		do(&catalog.CreateVHost{Name: "/"})
		do(&catalog.CreateStreams{Streams: []catalog.NewStream{stream}})
		do(&catalog.RaiseVersion{To: catalog.Release03})
		seen := Seen{Cluster: clusterOf(o, "1", nil, nil, view)}
		var advice []string
		for _, p := range Advice(&seen) {
			advice = append(advice, p.Kind)
			if !regexp.MustCompile(row.names).MatchString(p.Text) {
				t.Errorf("%s: %q does not name %q", row.name, p.Text, row.names)
			}
		}
		if got := strings.Join(advice, "\n"); got != row.advice || seen.Cluster.UnderReplicated != row.underReplicated {
			t.Errorf("%s: %d under-replicated and advice %q, want %d and %q", row.name, seen.Cluster.UnderReplicated, got, row.underReplicated, row.advice)
		}
	}
}

func TestRecount_refusesAmbiguousRequests(t *testing.T) {
	handler := newFixture(t).server().Handler()
	for _, body := range []Recount{
		{}, {Wanted: 3}, {All: true}, {All: true, Wanted: -1}, {All: true, Wanted: catalog.CopiesMax + 1},
		{All: true, Stream: "orders", Wanted: 3}, {All: true, Wanted: 3, Declared: true},
	} {
		if res, text := call(t, handler, "root", "POST", "/api/v1/cluster/replicas", body); res.StatusCode != 400 {
			t.Errorf("%+v: %d %s", body, res.StatusCode, text)
		}
	}
}
