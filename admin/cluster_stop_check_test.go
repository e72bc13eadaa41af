package admin

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
)

// TestStop_decisions: what stands against stopping a node is said of each stream
// and of the metadata.
func TestStop_decisions(t *testing.T) {
	stream := func(nonVoting string, nodes ...protocol.NodeID) *catalog.Stream {
		s := &catalog.Stream{}
		for _, n := range nodes {
			s.Replicas = append(s.Replicas, catalog.Replica{Node: n, Voter: true, NonVoting: string(n) == nonVoting})
		}
		return s
	}
	lags := func(s *syncSample) catalog.Findings {
		return catalog.Findings{"a": {Lag: s.outOfSync("a")}, "b": {Lag: s.outOfSync("b")}, "c": {Lag: s.outOfSync("c")}}
	}
	three := stream("", "a", "b", "c")
	level := []Follower{{"b", true, 0}, {"c", true, 0}}
	for _, row := range []struct {
		name      string
		stream    *catalog.Stream
		followers []Follower
		later     uint64 // chunks that are committed between the two looks
		unfit     map[string]string
		node      string
		why       string // empty: it may
	}{
		{"all in sync", three, level, 0, nil, "a", ""},
		{"a follower of them", three, level, 0, nil, "b", ""},
		{"one lacks a chunk, and nothing moves", three, []Follower{{"b", true, 0}, {"c", true, 1}}, 0, nil, "b", "only a would be (c: it is 1 chunk behind)"},
		{"the one that lacks it", three, []Follower{{"b", true, 0}, {"c", true, 1}}, 0, nil, "c", ""},
		{"one is behind, and keeps up", three, []Follower{{"b", true, 0}, {"c", true, 300}}, 300, nil, "b", ""},
		{"one is behind, and does not keep up", three, []Follower{{"b", true, 0}, {"c", true, 300}}, 299, nil, "b", "only a would be"},
		{"one not linked", three, []Follower{{"b", false, 0}, {"c", true, 0}}, 0, nil, "a", "only c would be (b: it does not follow the leader)"},
		{"one that the leader does not know", three, level[:1], 0, nil, "b", "only a would be"},
		{"one on an unfit node", three, level, 0, map[string]string{"c": "it is down"}, "b", "only a would be (c: it is down)"},
		{"one non-voting", stream("c", "a", "b", "c"), level, 0, nil, "b", "only a would be"},
		{"the only replica", stream("", "a"), nil, 0, nil, "a", "none is"},
		{"one of two", stream("", "a", "b"), level, 0, nil, "b", "2 of 2"},
	} {
		first := Stream{Leader: "a", StatsOf: "a", LogStats: LogStats{CommittedLSN: 1000, Followers: row.followers}}
		last := first
		last.CommittedLSN += row.later
		f := syncSample{first.CommittedLSN, last}
		why := streamWithout(row.stream, row.node, row.unfit, lags(&f))
		if (why == "") != (row.why == "") || !strings.Contains(why, row.why) {
			t.Errorf("%s: %q, want %q", row.name, why, row.why)
		}
	}
	if why := streamWithout(three, "c", nil, catalog.Findings{"b": {Damaged: true}}); !strings.Contains(why, "b: damaged") {
		t.Errorf("beside a damaged copy: %q", why)
	}
	silent := syncSample{last: Stream{Leader: "a", StatsOf: "b"}}
	if streamWithout(three, "c", nil, lags(&silent)) == "" {
		t.Error("a stream whose leader is silent is no reason")
	}
}

// TestStop_unfitNodes: a node counts only if it is known to be well.
func TestStop_unfitNodes(t *testing.T) {
	up := func(m Member) Member {
		m.Node = "b"
		m.State = memberUp
		return m
	}
	for _, row := range []struct {
		name   string
		member Member
		health *Health
		fit    bool
	}{
		{"well", up(Member{}), &Health{}, true},
		{"low on disk", up(Member{}), &Health{DiskLevel: "alarm"}, true}, // for the metadata
		{"down", Member{Node: "b", State: memberDown}, &Health{}, false},
		{"drained", up(Member{Draining: true}), &Health{}, false},
		{"unknown", up(Member{}), nil, false},
		{"silent", up(Member{}), &Health{Silent: "no answer"}, false},
		{"starting", up(Member{}), &Health{Waiting: "it opens its data directory"}, false},
		{"with a failed disk", up(Member{}), &Health{DiskFailure: "I/O error"}, false},
	} {
		seen := &Seen{Cluster: &Cluster{Members: []Member{row.member}}}
		if row.health != nil {
			row.health.Node = "b"
			seen.Nodes = append(seen.Nodes, *row.health)
		}
		if why := unfitNodes(seen)["b"]; (why == "") != row.fit {
			t.Errorf("%s: %q", row.name, why)
		}
	}
}

func TestStop_metadata(t *testing.T) {
	for _, row := range []struct {
		states string
		seen   bool
		safe   bool
	}{{"uuu", true, true}, {"uud", true, false}, {"uuuud", true, true}, {"uuudd", true, false}, {"uuu", false, false}, {"u", true, false}} {
		c, unfit := Cluster{Seen: row.seen}, map[string]string{}
		for i, s := range row.states {
			node := string(rune('a' + i))
			c.Members = append(c.Members, Member{Node: node, Voter: true})
			unfit[node] = when(s == 'd', "it is down")
		}
		if why := metadataWithout(&c, "a", unfit); (why == "") != row.safe {
			t.Errorf("metadata of %s, seen %v: %q", row.states, row.seen, why)
		}
		c.Members = append(c.Members, Member{Node: "x"})
		if why := metadataWithout(&c, "x", unfit); row.seen && why != "" {
			t.Errorf("metadata of %s without one that has no vote: %q", row.states, why)
		}
	}
}

func TestStop_keysThatPreventARestart(t *testing.T) {
	nodes := []Health{{Node: "a", Keys: Keys{Unloadable: "no such file"}}, {Node: "b", Keys: Keys{Mismatched: []string{"c"}}}, {Node: "c"}, {Node: "d"}}
	for node, refused := range map[string]bool{"a": true, "b": true, "c": true, "d": false} {
		if why := restartObstacle(nodes, node); (why != "") != refused {
			t.Errorf("%s: %q", node, why)
		}
	}
}

func TestStop_allowsRestartsWhileAllDisksAreFull(t *testing.T) {
	for level, want := range map[string]int{"ok": 2, levelAlarm: 0} {
		unfit := map[string]string{}
		addFullDisks(unfit, []Health{{Node: "a", DiskLevel: level}, {Node: "b", DiskLevel: levelAlarm}, {Node: "c", DiskLevel: levelAlarm}})
		if len(unfit) != want {
			t.Errorf("with a third disk that is %s: %v", level, unfit)
		}
	}
}
