package admin

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// withOffset publishes two messages to s and stores the offset 2 for "app".
func withOffset(t *testing.T) (n1, n3 *fixture) {
	n1, _, n3 = newCluster(t)
	n1.place("t", 8, "n1") // a list of several streams asks the leaders in another way
	n3.must(n3.Cluster.Current(t.Context()))
	conn, _ := n1.connect("plain", "/", "")
	n1.publish(conn, "s", "", 2, 1)
	ask[MovedOffset](n1, "PUT", ofS+"/tracking/app", SetOffset{Offset: new(uint64(2))})
	n1.until("the follower knows the commit", func() bool { return ask[Stream](n1, "GET", ofS+"?node=n1", nil).Messages == 2 })
	return n1, n3
}

// TestPeers runs its parts on one cluster.
func TestPeers(t *testing.T) {
	t.Parallel()
	n1, n3 := withOffset(t)
	for name, part := range map[string]func(*testing.T, *fixture, *fixture){
		"oneAnswer": oneAnswer, "rights": rightsAreCheckedFirst, "failuresComeBack": failuresComeBack,
		"stats": statsOfTheLeader, "limitsAreSet": limitsAreSet, "everyReplica": everyReplica,
		"limitsWait": limitsWaitForTheLeader,
	} {
		t.Run(name, func(t *testing.T) { part(t, n1, n3) })
	}
}

const ofS = "/api/v1/streams/%2F/s"

// oneAnswer: every request that is for the leader, or for a named
// replica, is answered by it, in the name of the user who asked, though he asked
// another node.
func oneAnswer(t *testing.T, p, _ *fixture) {
	for _, row := range []struct {
		method, path string
		body         any
		by           string // the node that was asked for it; empty: none
		holds        string // in the answer
	}{
		{"GET", "", nil, "n2", `"leads":true`},
		{"GET", "?node=n2", nil, "n2", `"leads":true`},
		{"GET", "?node=n1", nil, "", `"leads":false`},
		{"GET", "/segments", nil, "n2", `"file"`},
		{"GET", "/segments?node=n1", nil, "", `"file"`},
		{"GET", "/segments/00000000000000000001.0.seg/chunks", nil, "n2", `"lsn":1`},
		{"GET", "/tracking", nil, "n2", `"value":2`},
		{"GET", "/tracking/app", nil, "n2", `"value":2`},
		{"PUT", "/tracking/app", SetOffset{Offset: new(uint64)}, "n2", `"value":0`},
		{"POST", "/tracking/copy", CopyOffset{From: "app", To: "b"}, "n2", `"reference":"b"`},
		{"POST", "/tracking/expire", ExpireOffsets{OlderThanMS: 3_600_000}, "n2", `[]`},
		{"DELETE", "/tracking/app", nil, "n2", ""},
		{"GET", "/retention?max-age=1h", nil, "n2", `"max_age_ms":3600000`},
		{"PUT", "/retention", map[string]string{"max-age": "1h"}, "n2", `"max_age_ms":3600000`},
		{"POST", "/retention/run", nil, "n2", `"leads":true`},
		{"POST", "/verify?node=n2", nil, "n2", `"node":"n2"`},
		{"POST", "/verify?node=n1", nil, "", `"node":"n1"`},
		{"POST", "/repair?node=n2", nil, "n2", `"repaired":[]`},
	} {
		p.reset()
		res, body := call(t, p.server().Handler(), "root", row.method, ofS+row.path, row.body)
		if res.StatusCode >= 300 || !strings.Contains(body, row.holds) {
			t.Errorf("%s %s: %d %s, want %s", row.method, row.path, res.StatusCode, body, row.holds)
		}
		if row.by == "" && len(p.asked) == 0 {
			continue
		}
		if row.method == "PUT" && row.path == "/retention" { // it also polls until the leader has the limits
			p.asked = slices.DeleteFunc(p.asked, func(asked string) bool { return asked == "n2 GET "+ofS+"/retention by root" })
		}
		if row.method != "GET" && strings.HasPrefix(row.path, "/tracking") { // the guards ask questions of their own
			p.asked = slices.DeleteFunc(p.asked, func(asked string) bool { return strings.Contains(asked, " GET ") })
		}
		if len(p.asked) != 1 || !strings.HasPrefix(p.asked[0], row.by+" ") || !strings.HasSuffix(p.asked[0], " by root") {
			t.Errorf("%s %s: asked %q, want node %q for root", row.method, row.path, p.asked, row.by)
		}
	}
}

// rightsAreCheckedFirst: what a user may not do here he may not have done
// elsewhere.
func rightsAreCheckedFirst(t *testing.T, p, _ *fixture) {
	p.reset()
	if res, body := call(t, p.server().Handler(), "watcher", "DELETE", ofS+"/tracking/app", nil); res.StatusCode != http.StatusForbidden || len(p.asked) > 0 {
		t.Errorf("%d %s, asked %q", res.StatusCode, body, p.asked)
	}
}

// failuresComeBack: a refusal of the other node is the answer, as
// it is.
func failuresComeBack(t *testing.T, _, n3 *fixture) {
	for _, row := range []struct {
		name, method, path string
		break_             func(*fixture)
		status             int
		code               string
	}{
		{"the leader lost its office", "GET", "/tracking", func(p *fixture) { p.pretendLeader("n1") }, 503, "not_led"},
		{"retention runs on a follower", "POST", "/retention/run", func(p *fixture) { p.pretendLeader("n1") }, 409, "elsewhere"},
		{"no such reference", "GET", "/tracking/none", func(*fixture) {}, 404, "reference_missing"},
		{"no such segment", "GET", "/segments/x.seg/chunks", func(*fixture) {}, 404, "no_segment"},
		{"the leader is silent", "GET", "/tracking", func(p *fixture) { p.silent = []string{"n2"} }, 504, "node_silent"},
		{"the named node is silent", "GET", "?node=n2", func(p *fixture) { p.silent = []string{"n2"} }, 504, "node_silent"},
		{"no leader", "GET", "/tracking", func(p *fixture) { p.pretendLeader("") }, 503, "not_led"},
		{"a node without a replica", "GET", "/segments?node=n3", func(*fixture) {}, 404, "no_replica"},
		{"no such node", "GET", "/segments?node=n9", func(*fixture) {}, 404, "node_missing"},
	} {
		p := n3
		p.reset()
		row.break_(p)
		res, body := call(t, p.server().Handler(), "root", row.method, ofS+row.path, nil)
		if got := decode[Failure](t, body); res.StatusCode != row.status || got.Code != row.code || got.Message == "" {
			t.Errorf("%s: %d %s, want %d %s", row.name, res.StatusCode, body, row.status, row.code)
		}
	}
}

// statsOfTheLeader: the leader's where it answers; else those of the replica
// here; else it is said that they are unknown, and why.
func statsOfTheLeader(t *testing.T, n1, n3 *fixture) {
	for _, row := range []struct {
		name     string
		change   func(*fixture)
		messages uint64
		of       string
		why      string
	}{
		{"the leader answers", func(*fixture) {}, 2, "n2", ""},
		{"the leader is down", func(p *fixture) { p.down = []string{"n2"} }, 2, "n1", ""},
		{"the leader is silent", func(p *fixture) { p.silent = []string{"n2"} }, 2, "n1", ""},
		{"no leader", func(p *fixture) { p.pretendLeader("") }, 2, "n1", ""},
		{"the leader is down, no replica here", func(p *fixture) { p.down = []string{"n2"} }, 0, "", "n2 is down"},
		{"the leader is silent, no replica here", func(p *fixture) { p.silent = []string{"n2"} }, 0, "", "does not answer"},
		{"no leader, no replica here", func(p *fixture) { p.pretendLeader("") }, 0, "", "no leader"},
	} {
		p := n1
		if row.of == "" {
			p = n3 // it has no replica
		}
		p.reset()
		row.change(p)
		for _, path := range []string{"/api/v1/streams", ofS} {
			res, body := call(t, p.server().Handler(), "watcher", "GET", path, nil)
			if res.StatusCode != 200 {
				t.Fatalf("%s: %s: %d %s", row.name, path, res.StatusCode, body)
			}
			if path == ofS {
				body = "[" + body + "]"
			}
			s := decode[[]Stream](t, body)[0]
			if s.Messages != row.messages || s.Leads != (row.of == "n2") || s.StatsOf != row.of || !strings.Contains(s.Unknown, row.why) || (s.Unknown != "") != (row.of == "") {
				t.Errorf("%s: %s: %d messages of %q, unknown %q", row.name, path, s.Messages, s.StatsOf, s.Unknown)
			}
		}
	}
}

// limitsAreSet: whatever becomes of the leader's answer.
func limitsAreSet(t *testing.T, p, _ *fixture) {
	p.reset()
	p.silent = []string{"n2"}
	res, body := call(t, p.server().Handler(), "root", "PUT", ofS+"/retention", map[string]string{"max-age": "2h"})
	r := decode[Retention](t, body)
	if stream, _ := p.view().Stream("/", "s"); res.StatusCode != 200 || r.MaxAgeMS != 7_200_000 || r.Unknown == "" || stream.Arguments.Map()["max-age"] != "2h" {
		t.Errorf("%d %s: %v", res.StatusCode, body, stream.Arguments.Map())
	}
}

// A leader that never shows the new limits must not count as having them.
func limitsWaitForTheLeader(t *testing.T, p, _ *fixture) {
	p.reset()
	p.canned = map[string]Reply{"n2": {200, Retention{MaxAgeMS: 1}}}
	if r := ask[Retention](p, "PUT", ofS+"/retention", map[string]string{"max-age": "3h"}); !strings.Contains(r.Unknown, "not applied") {
		t.Errorf("the answer hides that the leader lags: %+v", r)
	}
}

func TestDelete_catchesUpBeforeItAnswersNotFound(t *testing.T) {
	h := newFixture(t)
	stale := h.view()
	h.create("/", "s", nil)
	h.addUser("new")
	ask[any](h, "POST", "/api/v1/super-streams", map[string]any{"name": "super", "partitions": 1})
	s := h.server()
	s.catchUp = func(context.Context) error { h.reset(); return nil }
	for _, path := range []string{ofS, "/api/v1/super-streams/%2F/super", "/api/v1/users/new"} {
		for _, want := range []int{204, 404} {
			h.pretended = stale
			if res, body := call(t, s.Handler(), "root", "DELETE", path, nil); res.StatusCode != want {
				t.Errorf("%s: %d, want %d: %s", path, res.StatusCode, want, body)
			}
		}
	}
}

// everyReplica: verify and repair go to all replicas, and say which
// are not known to be whole.
func everyReplica(t *testing.T, p, _ *fixture) {
	p.reset()
	handler := p.server().Handler()
	verdicts := func() (list []string) {
		_, body := call(t, handler, "root", "POST", ofS+"/verify", nil)
		for _, v := range decode[[]VerifyResult](t, body) {
			list = append(list, fmt.Sprint(v.Node, " ", len(v.Problems), v.Unknown))
		}
		return list
	}
	if got := verdicts(); !slices.Equal(got, []string{"n1 0 false", "n2 0 false"}) {
		t.Errorf("verdicts are %v", got)
	}
	p.canned = map[string]Reply{"n2": {412, Failure{Code: "no_peer", Message: "no other replica has it"}}}
	_, body := call(t, handler, "root", "POST", ofS+"/repair", nil)
	if r := decode[Repair](t, body); len(r.Damaged) != 1 || !strings.HasPrefix(r.Damaged[0], "n2: ") || len(r.Unknown) != 0 {
		t.Errorf("damage on n2: %+v", r)
	}
	p.asked = nil
	p.down = []string{"n2"}
	if got := verdicts(); !slices.Equal(got, []string{"n1 0 false", "n2 1 true"}) || len(p.asked) > 0 {
		t.Errorf("verdicts are %v where n2 is down, and asked was %q", got, p.asked)
	}
	p.silent = []string{"n2"}
	p.down = nil
	if got := verdicts(); !slices.Equal(got, []string{"n1 0 false", "n2 1 true"}) {
		t.Errorf("verdicts are %v where n2 is silent", got)
	}
	_, body = call(t, handler, "root", "POST", ofS+"/repair", nil)
	if r := decode[Repair](t, body); len(r.Damaged) != 0 || len(r.Unknown) != 1 || !strings.HasPrefix(r.Unknown[0], "n2: ") {
		t.Errorf("n2 is silent: %+v", r)
	}
}
