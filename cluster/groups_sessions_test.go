package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
)

// The member's session timeout is 6 s, and its rebalance timeout 20 s. It joins through n2.
func TestSessionTimers(t *testing.T) {
	type moment struct {
		beat, rebalancing, joins, nodeGone bool
		suspended                          time.Duration
	}
	const never = 0
	for name, row := range map[string]struct {
		at      func(second int) moment
		timeout string
		second  int
	}{
		"a silent member":          {func(int) moment { return moment{} }, "session", 7},
		"heartbeats":               {func(s int) moment { return moment{beat: s%6 == 0} }, "", never},
		"heartbeats that end":      {func(s int) moment { return moment{beat: s <= 10} }, "session", 17},
		"joins alone":              {func(s int) moment { return moment{joins: s%6 == 0} }, "", never},
		"an ignored rebalance":     {func(s int) moment { return moment{beat: true, rebalancing: s >= 5} }, "rebalance", 26},
		"a rebalance that ends":    {func(s int) moment { return moment{beat: true, rebalancing: s%20 != 0} }, "", never},
		"one rebalance after each": {func(s int) moment { return moment{beat: true, rebalancing: true, joins: s%20 == 0} }, "", never},
		"its node goes away":       {func(s int) moment { return moment{nodeGone: s >= 5} }, "session", 12},
		"the leader is suspended":  {func(s int) moment { return moment{beat: s%3 == 0, suspended: time.Duration(s%2) * time.Hour} }, "", never},
	} {
		t.Run(name, func(t *testing.T) {
			view := catalog.New()
			do := func(body catalog.Body) {
				var result catalog.Result
				if view, result, _ = view.Do(catalog.Command{Body: body}); result.Err() != nil {
					t.Fatal(result.Err())
				}
			}
			consumer := catalog.KafkaConsumer{ID: "a", SessionMS: 6_000, RebalanceMS: 20_000, Node: "n2"}
			join := &catalog.JoinKafkaGroup{VHost: "/", Group: "app", Consumer: consumer, New: true}
			do(&catalog.CreateVHost{Name: "/"})
			do(join)
			var timers sessionTimers
			var timeout string
			var second int
			for s := 0; s < 100 && timeout == ""; s++ {
				m := row.at(s)
				var beats []heartbeat
				if m.beat {
					beats = append(beats, heartbeat{Member: catalog.KafkaMemberRef{VHost: "/", Group: "app", ID: "a"}, Rebalancing: m.rebalancing, Node: "n2"})
				}
				if m.joins {
					do(join)
				}
				for _, expired := range timers.tick(view, time.Second+m.suspended, beats, func(protocol.NodeID) bool { return !m.nodeGone }) {
					timeout = expired.members[0].timeout
					second = s
				}
			}
			if timeout != row.timeout || second != row.second {
				t.Errorf("the timeout %q is over after %d s, want %q after %d s", timeout, second, row.timeout, row.second)
			}
		})
	}
}

// The leader a has a rebalance timeout of 10 s, and the newcomer b one of 20 s. Their sessions last 30 minutes.
func TestSessionTimers_ledGroup(t *testing.T) {
	for name, row := range map[string]struct {
		joinsAt, assignsAt int // the leader's seconds, or 0 for never
		want               string
	}{
		"the leader is away":         {want: "a at 21"},
		"the leader does not assign": {joinsAt: 15, want: "a at 36"},
		"both come late":             {joinsAt: 20, assignsAt: 40, want: ""},
	} {
		view := catalog.New()
		do := func(body catalog.Body) {
			var result catalog.Result
			if view, result, _ = view.Do(catalog.Command{Body: body}); result.Err() != nil {
				t.Fatal(result.Err())
			}
		}
		join := func(id string, rebalanceMS int32) {
			consumer := catalog.KafkaConsumer{ID: id, SessionMS: 1_800_000, RebalanceMS: rebalanceMS}
			do(&catalog.JoinLedGroup{
				Join: catalog.JoinKafkaGroup{VHost: "/", Group: "app", Consumer: consumer, New: true}, Type: "sr", Protocols: []catalog.LedProtocol{{Name: "v0"}},
			})
		}
		leader := catalog.KafkaMemberRef{VHost: "/", Group: "app", ID: "a"}
		do(&catalog.CreateVHost{Name: "/"})
		join("a", 10_000)
		join("b", 20_000)
		var timers sessionTimers
		var removed []string
		for s := 0; s < 100 && removed == nil; s++ {
			if s > 0 && s == row.joinsAt {
				join("a", 10_000)
			}
			if g, _ := view.KafkaGroup("/", "app"); s > 0 && s == row.assignsAt {
				do(&catalog.AssignLedGroup{Leader: leader, Generation: g.Led.Generation})
			}
			beats := []heartbeat{{Member: leader, Rebalancing: true}}
			for _, expired := range timers.tick(view, time.Second, beats, func(protocol.NodeID) bool { return true }) {
				for _, m := range expired.members {
					removed = append(removed, fmt.Sprint(m.ID, " at ", s))
				}
			}
		}
		if got := strings.Join(removed, ", "); got != row.want {
			t.Errorf("%s: it removes %q, want %q", name, got, row.want)
		}
	}
}

// The static members a and b have rebalance timeouts of 10 s, and sessions of 60 s. They send no heartbeats, and a
// rebalance begins at 0.
func TestSessionTimers_staticMembersOfALedGroup(t *testing.T) {
	for name, row := range map[string]struct {
		agreed, joinsAt int // b's second, or 0 for never
		want            string
	}{
		"one is away":           {agreed: catalog.Version, joinsAt: 1, want: "the joins end at 11"},
		"one returns late":      {agreed: catalog.Version, joinsAt: 30, want: "the joins end at 40"},
		"both stay away":        {agreed: catalog.Version, want: "a is removed at 61"},
		"beside a node of 0.10": {agreed: catalog.Release010, joinsAt: 1, want: "a is removed at 11"},
	} {
		view := catalog.New()
		do := func(body catalog.Body) {
			var result catalog.Result
			if view, result, _ = view.Do(catalog.Command{Body: body}); result.Err() != nil {
				t.Fatal(result.Err())
			}
		}
		join := func(id string) {
			consumer := catalog.KafkaConsumer{ID: id, InstanceID: id, SessionMS: 60_000, RebalanceMS: 10_000}
			do(&catalog.JoinLedGroup{
				Join: catalog.JoinKafkaGroup{VHost: "/", Group: "app", Consumer: consumer, New: true}, Type: "sr", Protocols: []catalog.LedProtocol{{Name: "v0"}},
			})
		}
		do(&catalog.CreateVHost{Name: "/"})
		do(&catalog.PutNode{ID: "n1", Disk: "d", Version: catalog.ReleaseOf(row.agreed)})
		do(view.Raise())
		for _, id := range []string{"a", "b", "c", "a"} {
			join(id)
		}
		c, _ := view.KafkaMember(catalog.KafkaMemberRef{VHost: "/", Group: "app", ID: "c"})
		do(&catalog.LeaveKafkaGroup{VHost: "/", Group: "app", Members: []catalog.KafkaGeneration{{ID: "c", Generation: c.Generation}}})
		var timers sessionTimers
		got := ""
		for s := 0; s < 100 && got == ""; s++ {
			if s > 0 && s == row.joinsAt {
				join("b")
			}
			for _, expired := range timers.tick(view, time.Second, nil, func(protocol.NodeID) bool { return true }) {
				if got = fmt.Sprint("the joins end at ", s); len(expired.members) > 0 {
					got = fmt.Sprint(expired.members[0].ID, " is removed at ", s)
				}
			}
		}
		if got != row.want {
			t.Errorf("%s: %s, want %q", name, got, row.want)
		}
	}
}
