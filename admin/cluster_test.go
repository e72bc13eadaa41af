package admin

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/membership"
	"github.com/millrace/millrace/node/config"
	"github.com/millrace/millrace/replication/protocol"
)

func TestCluster_callsAndRefusals(t *testing.T) {
	t.Parallel()
	h, n2, _ := newCluster(t)
	h.must(h.do(&catalog.PutNode{ID: "down", Disk: "d"})) // a member that never runs
	h.until("it is down", func() bool { return !h.Cluster.Up("down") })
	h.down = []string{"down"}
	other := nodeConfig(t, config.Server(), "other")
	other.NodeAddr = "127.0.0.1:0"
	other.SecretFile = h.Config.SecretFile
	other.BootstrapExpect = 1
	alone := start(t, other)[0]
	stranger, _ := alone.view().Node("other")
	for _, row := range []struct {
		method, path, user string
		body               any
		status             int
		code               string
	}{
		{"GET", "/api/v1/cluster", "watcher", nil, 200, ""},
		{"GET", "/api/v1/cluster", "plain", nil, 403, "not_allowed"},
		{"POST", "/api/v1/cluster/transfer?to=n2", "watcher", nil, 403, "not_allowed"},
		{"POST", "/api/v1/cluster/transfer", "root", nil, 200, ""},
		{"POST", "/api/v1/cluster/transfer?to=down", "root", nil, 412, "unsafe"},
		{"POST", "/api/v1/cluster/join", "root", Joining{n2.Config.NodeAddr}, 200, ""},
		{"POST", "/api/v1/cluster/join", "root", Joining{stranger.Endpoints.Node}, 409, "other_cluster"},
		{"DELETE", "/api/v1/cluster/members/n9", "root", nil, 404, "node_missing"},
		{"DELETE", "/api/v1/cluster/members/n9", "watcher", nil, 403, "not_allowed"},
		{"PUT", "/api/v1/cluster/members/n1/drain", "root", nil, 200, ""},
		{"DELETE", "/api/v1/cluster/members/n1/drain", "root", nil, 200, ""},
	} {
		res, body := call(t, h.server().Handler(), row.user, row.method, row.path, row.body)
		if status := res.StatusCode; status != row.status || row.code != "" && !strings.Contains(body, `"`+row.code+`"`) {
			t.Errorf("%s %s by %s: %d %s, want %d %s", row.method, row.path, row.user, res.StatusCode, body, row.status, row.code)
		}
	}
	if res, body := call(t, alone.server().Handler(), "root", "DELETE", "/api/v1/cluster/members/other", nil); res.StatusCode != 412 || decode[Failure](t, body).Code != "unsafe" {
		t.Errorf("removing the only node: %d %s", res.StatusCode, body)
	}
	if status, body := FailureOf(fmt.Errorf("drain: %w", cluster.ErrUnavailable)); status != 503 || body.Code != "unavailable" {
		t.Errorf("without a majority: %d %s", status, body.Code)
	}
}

// The cluster says what is wrong with it, each thing once and by name.
func TestCluster_saysWhatIsWrong(t *testing.T) {
	h := newFixture(t)
	h.must(h.pretend(&catalog.PutNode{ID: "n2", Disk: "e"}))
	h.must(h.pretend(&catalog.CreateStreams{Streams: []catalog.NewStream{
		{VHost: "/", Name: "led", Incarnation: 1, Replicas: []protocol.NodeID{"n1"}, Preferred: "n1", Copies: 1},
		{VHost: "/", Name: "unled", Incarnation: 2, Replicas: []protocol.NodeID{"n1", "n2"}, Preferred: "n2"},
	}}))
	h.must(h.pretend(&catalog.AssignLeaders{Leaders: []catalog.Assign{{Stream: 1, Epoch: 1, Node: "n1", Run: 1, ConfigVersion: 1}}}))
	down, headless, removed := protocol.NodeID(""), false, false
	read := func() Cluster {
		o := membership.Overview{Seen: !headless, Removed: removed}
		for n := range h.view().Nodes() {
			o.Members = append(o.Members, membership.Member{Node: *n, Up: n.ID != down, Load: h.view().Load(n.ID)})
		}
		seen := Seen{Nodes: []Health{{Node: "n1", Removed: removed}}, Cluster: clusterOf(o, "n1", nil, nil, h.view())}
		return seen.withProblems()
	}
	if c := read(); c.Streams != 2 || c.WithoutLeader != 1 || c.UnderReplicated != 0 || !slices.Equal(c.Problems, []string{"streams without a leader: unled"}) {
		t.Errorf("one without a leader: %+v", c)
	}
	h.must(h.pretend(&catalog.AssignLeaders{Leaders: []catalog.Assign{{Stream: 2, Epoch: 1, Node: "n2", Run: 1, ConfigVersion: 1}}}))
	if c := read(); len(c.Problems) != 0 || c.Members[0].Leaders != 1 || c.Members[1].Replicas != 1 {
		t.Errorf("all is well: %+v", c)
	}
	down = "n2"
	headless = true
	c := read()
	if c.WithoutLeader != 1 || c.UnderReplicated != 1 || len(c.Problems) != 4 || !strings.Contains(strings.Join(c.Problems, "; "), "down: n2") {
		t.Errorf("a node down, no majority: %+v", c)
	}
	removed = true
	if c := read(); len(c.Problems) != 1 || c.ProblemDetails[0].Kind != "node_removed" {
		t.Errorf("a node that was removed: %q", c.Problems)
	}
}
