package cli

import (
	"errors"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
)

// Each check derives the right level from a node's response.
func TestChecks_levels(t *testing.T) {
	n := func(v uint64) *uint64 { return &v }
	ms := func(v int64) *int64 { return &v }
	whole := []admin.Replica{{Node: "n1", Voter: true, NextOffset: n(1)}, {Node: "n2", Voter: true, NextOffset: n(1)}}
	led := admin.Stream{Leader: "n1", StatsOf: "n1"}
	cluster := func(c admin.Cluster) func(*checkResult) {
		return func(f *checkResult) { judgeCluster(f, &c) }
	}
	stream := func(s admin.Stream, replicas ...admin.Replica) func(*checkResult) {
		return func(f *checkResult) { judgeStream(f, &s, replicas) }
	}
	disk := func(level string) func(*checkResult) {
		return func(f *checkResult) { _ = judgeDisk(f, &admin.Status{Node: "n1", Disk: admin.Disk{Level: level}}) }
	}
	lag := func(limits lagLimits) func(*checkResult) {
		list := []readerLag{{Stream: "s", TrackingEntry: admin.TrackingEntry{Name: "app", Lag: n(10), LagMS: ms(60_000)}}}
		return func(f *checkResult) { judgeLag(f, list, "", limits) }
	}
	ageless := func(limits lagLimits) func(*checkResult) {
		list := []readerLag{{Stream: "s", TrackingEntry: admin.TrackingEntry{Name: "app", Lag: n(10)}}}
		return func(f *checkResult) { judgeLag(f, list, "", limits) }
	}
	address := map[string]string{"stream": "n1:5552"}
	advertised := func(state string, err error) func(*checkResult) {
		return func(f *checkResult) {
			judgeAdvertised(f, plainPort, []admin.Member{{Node: "n1", State: state, Addresses: address}}, []error{err})
		}
	}
	for _, row := range []struct {
		name  string
		judge func(*checkResult)
		level int
		says  string
	}{
		{"a node down behind a load balancer", func(f *checkResult) {
			judgeAdvertised(f, plainPort, []admin.Member{{Node: "n1", State: "up", Addresses: address}, {Node: "n2", State: "down", Addresses: address}}, make([]error, 2))
		}, checkWarning, "n2 is down"},
		{"a whole cluster", cluster(admin.Cluster{Seen: true}), 0, ""},
		{"a node down", cluster(admin.Cluster{ProblemDetails: []admin.Problem{{Level: admin.LevelWarning, Text: "n2 is down"}}}), checkWarning, "n2 is down"},
		{"a stream without leader", cluster(admin.Cluster{ProblemDetails: []admin.Problem{{Level: admin.LevelCritical, Text: "x"}}}), checkCritical, "x"},
		{"a whole stream", stream(led, whole...), 0, ""},
		{"a missing replica", stream(admin.Stream{Leader: "n1", StatsOf: "n1", MissingReplicas: 1}, whole...), checkWarning, "lacks 1 replica"},
		{"no leader", stream(admin.Stream{}, whole...), checkCritical, "no leader"},
		{"a silent leader", stream(admin.Stream{Leader: "n1", StatsOf: "n2"}, whole...), checkCritical, "n1 does not answer"},
		{"publishers stopped", stream(admin.Stream{Leader: "n1", StatsOf: "n1", LogStats: admin.LogStats{PublishersStopped: true}}, whole...), checkCritical, "stopped"},
		{"a replica down", stream(led, whole[0], whole[1], admin.Replica{Node: "n3", Voter: true}), checkWarning, "n3 does not answer"},
		{"half of the voters down", stream(led, whole[0], admin.Replica{Node: "n2", Voter: true}), checkCritical, "lost quorum"},
		{"a non-voter down", stream(led, whole[0], admin.Replica{Node: "n2"}), checkWarning, "n2 does not answer"},
		{"a replica that catches up", stream(led, whole[0], admin.Replica{Node: "n2", State: "catching up", NextOffset: n(0)}), checkWarning, "catching up"},
		{"a replica that has stopped", stream(led, whole[0], admin.Replica{Node: "n2", Voter: true, State: "stopped", NextOffset: n(1), InSync: new(bool), Why: "input/output error"}), checkCritical, "n2 has stopped: input/output error"},
		{"a replica that does not follow", stream(led, whole[0], admin.Replica{Node: "n2", Voter: true, NextOffset: n(1), InSync: new(bool), Why: "it is 9 chunks behind"}), checkWarning, "n2 is not in sync: it is 9 chunks behind"},
		{"a disk alarm", stream(led, whole[0], admin.Replica{Node: "n2", Voter: true, NextOffset: n(1), DiskAlarm: true}), checkWarning, "n2 is nearly full"},
		{"damage", stream(led, whole[0], admin.Replica{Node: "n2", Voter: true, NextOffset: n(1), Damaged: n(2)}), checkWarning, "2 segments damaged"},
		{"enough space", disk("ok"), 0, ""},
		{"little space", disk("low"), checkWarning, "n1"},
		{"a failed disk", func(f *checkResult) {
			_ = judgeDisk(f, &admin.Status{Node: "n1", Health: admin.Health{DiskFailure: "input/output error"}})
		}, checkCritical, "n1 has failed: input/output error"},
		{"no space", disk("alarm"), checkCritical, "publishers are stopped"},
		{"no limit", lag(lagLimits{}), 0, ""},
		{"behind less", lag(lagLimits{warning: 11, critical: 20}), 0, ""},
		{"behind more", lag(lagLimits{warning: 10, critical: 20}), checkWarning, "app on s is 10 messages behind, 1m"},
		{"behind by far", lag(lagLimits{warning: 5, critical: 10}), checkCritical, "app on s"},
		{"behind in time", lag(lagLimits{critical: 100, criticalAge: 60_000_000_000}), checkCritical, "app on s"},
		{"no consumer", func(f *checkResult) { judgeLag(f, nil, "", lagLimits{}) }, checkUnknown, "no stored offset"},
		{"an unknown age without a limit", ageless(lagLimits{warning: 11}), 0, ""},
		{"an unknown age with a limit", ageless(lagLimits{warningAge: 1}), checkUnknown, "app has not read on s is unknown"},
		{"an unknown age, far behind", ageless(lagLimits{critical: 10, warningAge: 1}), checkCritical, "behind, age unknown"},
		{"reached", advertised("up", nil), 0, ""},
		{"not reached", advertised("up", errors.New("no")), checkCritical, "n1:5552: no"},
		{"not there", advertised("down", errors.New("no")), checkWarning, "n1 is down"},
	} {
		var f checkResult
		row.judge(&f)
		if got := strings.Join(f.Reasons, "; "); f.Level != row.level || (got == "") != (row.level == 0) || !strings.Contains(got, row.says) || f.Summary == "" || len(f.Measurements) == 0 {
			t.Errorf("%s: %+v, want level %d that says %q", row.name, f, row.level, row.says)
		}
	}
}

// An unknown result never hides a critical one.
func TestFinding_worstCounts(t *testing.T) {
	var f checkResult
	for _, step := range [][2]int{{checkWarning, checkWarning}, {checkUnknown, checkUnknown}, {checkWarning, checkUnknown}, {checkCritical, checkCritical}, {checkUnknown, checkCritical}} {
		f.because(step[0], "x")
		if f.Level != step[1] {
			t.Errorf("after %s it is %s, want %s", checkStates[step[0]], checkStates[f.Level], checkStates[step[1]])
		}
	}
}
