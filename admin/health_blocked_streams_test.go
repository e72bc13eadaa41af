package admin

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// ledByN1 returns a catalog with the nodes n1 to n4, and so many streams on the first three. The
// commands follow.
func ledByN1(streams int, commands ...catalog.Body) *catalog.State {
	view := catalog.New()
	do := func(body catalog.Body) { view, _, _ = view.Do(catalog.Command{Body: body}) }
	nodes := []protocol.NodeID{"n1", "n2", "n3", "n4"}
	for _, id := range nodes {
		do(&catalog.PutNode{ID: id, Version: "0.3.0"})
	}
	do(view.Raise())
	do(&catalog.CreateVHost{Name: "/"})
	for i := range chunk.Incarnation(streams) {
		do(&catalog.CreateStreams{Streams: []catalog.NewStream{{VHost: "/", Name: fmt.Sprint("s", int(i)), Incarnation: i + 1, Replicas: nodes[:3]}}})
		s, _ := view.Incarnation(i + 1)
		do(&catalog.AssignLeaders{Leaders: []catalog.Assign{{Stream: i + 1, Epoch: s.Epoch, Node: "n1", Run: 1, ConfigVersion: s.ConfigVersion}}})
	}
	for _, body := range commands {
		do(body)
	}
	return view
}

// For each cause that makes publishers wait, status names the stream and the node.
func TestBlocked_causes(t *testing.T) {
	full := func(node string) Health { return Health{Node: node, DiskLevel: levelAlarm} }
	drain := func(node protocol.NodeID) catalog.Body { return &catalog.MarkNode{ID: node, Draining: true} }
	for _, row := range []struct {
		name      string
		nodes     []Health // the first is asked
		down      string
		obstacles broker.Obstacles
		commands  []catalog.Body
		want      string
		problem   bool // only stream_blocked names it
	}{
		{name: "all is well"},
		{name: "a follower is dead", nodes: []Health{{Node: "n1", Unreached: []string{"n3"}}}, down: "n3"},
		{name: "a follower is full", nodes: []Health{full("n2"), full("n4")}},
		{name: "a follower has withdrawn", nodes: []Health{{Node: "n1"}, {Node: "n2", Withdrawn: true}}},
		{name: "the leader drains", commands: []catalog.Body{drain("n1")}},
		{name: "the leader is down", down: "n1", want: "no_leader"},
		{name: "an election", commands: []catalog.Body{&catalog.GrantEpochs{Streams: []catalog.Grant{{Stream: 1, Epoch: 2}}}}, want: "no_leader"},
		{name: "stuck", obstacles: broker.Obstacles{Stuck: []chunk.Incarnation{1}}, want: "stuck n1"},
		{name: "slow", obstacles: broker.Obstacles{Slow: []chunk.Incarnation{1}}, want: "stuck n1"},
		{name: "the asked node has withdrawn", nodes: []Health{{Node: "n2", Withdrawn: true}}, want: "withdrawn n2"},
		{name: "one link is cut", nodes: []Health{{Node: "n2"}, {Node: "n4", Unreached: []string{"n1"}}}, want: "leader_unreachable n4", problem: true},
		{name: "no memory", nodes: []Health{{Node: "n2"}, {Node: "n4", Memory: "90 %"}}, want: "memory_alarm n4", problem: true},
		{name: "the leader is full", nodes: []Health{{Node: "n2"}, full("n1")}, want: "disk_alarm n1", problem: true},
		{name: "both followers are full", nodes: []Health{full("n4"), full("n2"), full("n3")}, want: "disk_alarm n2", problem: true},
		{name: "one is full and one dead", nodes: []Health{full("n2")}, down: "n3", want: "disk_alarm n2", problem: true},
		{name: "behind another stream", obstacles: broker.Obstacles{Held: map[string][]chunk.Incarnation{"n5": {1}}}, want: "connection_blocked n5", problem: true},
		{name: "all drain", commands: []catalog.Body{drain("n1"), drain("n2"), drain("n3")}, want: "drained n1", problem: true},
	} {
		seen := Seen{Nodes: append(row.nodes, Health{Node: "n5"}), Cluster: &Cluster{Seen: true}}
		if row.down != "" {
			seen.Cluster.Members = []Member{{Node: row.down, State: memberDown}}
		}
		seen.findBlocked(ledByN1(1, row.commands...), &row.obstacles)
		got := ""
		for _, b := range seen.Cluster.Blocked {
			got += strings.TrimSpace(b.Cause + " " + b.Node)
		}
		named := slices.ContainsFunc(Problems(&seen), func(p Problem) bool { return p.Kind == "stream_blocked" && strings.Contains(p.Text, "s0") })
		if got != row.want || named != row.problem {
			t.Errorf("%s: got %q, want %q; a problem names it: %v", row.name, got, row.want, named)
		}
	}
}

// Status lists a bounded number of blocked streams, and counts all of them.
func TestBlocked_namesManyStreams(t *testing.T) {
	seen := Seen{Nodes: []Health{{Node: "n1", Memory: "90 %"}}, Cluster: &Cluster{Seen: true}}
	seen.findBlocked(ledByN1(blockedMax+1), &broker.Obstacles{})
	c := seen.withProblems()
	if c.BlockedStreams != blockedMax+1 || len(c.Blocked) != blockedMax || !strings.HasSuffix(c.Problems[1], "and 9996 more") {
		t.Errorf("%d of %d are listed: %q", len(c.Blocked), c.BlockedStreams, c.Problems)
	}
}
