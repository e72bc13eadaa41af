package admin

import (
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/millrace/millrace/admin/router"
	"github.com/millrace/millrace/cluster/catalog"
)

// recordedBy says who records the change of each call that is no GET. A new call must be entered
// here, by whoever has decided that. The rows leave out /api/v1/ and the places for names.
var recordedBy = map[string][]string{
	"the catalog": {
		"POST streams", "DELETE streams", "PUT streams/retention", "POST streams/trim", "PUT streams/leader", "DELETE streams/pin",
		"PUT streams/replicas", "DELETE streams/replicas", "POST streams/groups/activate", "POST super-streams", "POST super-streams/grow", "DELETE super-streams",
		"POST deleted-streams/undelete", "POST deleted-streams/purge", "POST definitions", "POST policies/set", "POST policies/delete",
		"POST exchanges", "POST exchanges/delete", "POST bindings", "POST bindings/delete",
		"POST vhosts", "DELETE vhosts", "PUT vhosts/protection", "DELETE vhosts/protection", "PUT vhosts/limits", "DELETE vhosts/limits",
		"POST users", "DELETE users", "PUT users/password", "PUT users/tags", "PUT users/limits", "DELETE users/limits",
		"PUT permissions", "DELETE permissions", "PUT topic-permissions", "DELETE topic-permissions",
		"POST cluster/balance", "POST cluster/compaction", "POST cluster/replicas", "POST cluster/recover-streams", "DELETE cluster/members",
		"PUT cluster/members/drain", "DELETE cluster/members/drain", "POST bucket/off", "POST bucket/resume",
		"POST mirrors/create", "POST mirrors/delete", "POST mirrors/resume", "POST mirrors/promote", "POST mirrors/switch", "POST mirrors/demote", "POST mirrors/password",
	},
	"Request.Record": {
		"PUT streams/tracking", "DELETE streams/tracking", "POST streams/tracking/copy", "POST streams/tracking/expire",
		"POST streams/retention/run", "POST streams/repair", "DELETE connections", "POST cluster/transfer",
	},
	"nobody, because nothing changes":                        {"POST streams/verify", "POST cluster/join", "POST bucket/check", "POST bucket/verify"},
	"nobody, because a restore repeats it at every interval": {"POST bucket/hold"},
}

func TestEvents_everyCallHasADecision(t *testing.T) {
	var description struct {
		Paths map[string]map[string]any `yaml:"paths"`
	}
	if err := yaml.Unmarshal(openAPI, &description); err != nil {
		t.Fatal(err)
	}
	undecided := map[string]bool{}
	for path, methods := range description.Paths {
		parts := slices.DeleteFunc(strings.Split(strings.TrimPrefix(path, "/api/v1/"), "/"), func(part string) bool { return strings.HasPrefix(part, "{") })
		for method := range methods {
			if method != "get" && method != "parameters" && !inQueryForm(description.Paths, path) {
				undecided[strings.ToUpper(method)+" "+strings.Join(parts, "/")] = true
			}
		}
	}
	for _, calls := range recordedBy {
		for _, call := range calls {
			if !undecided[call] {
				t.Errorf("%s is no call", call)
			}
			delete(undecided, call)
		}
	}
	for call := range undecided {
		t.Errorf("nobody has decided who records %s: see recordedBy", call)
	}
}

// inQueryForm reports whether a path is another one with its names in the query.
func inQueryForm(paths map[string]map[string]any, path string) bool {
	for other := range paths {
		if strings.Contains(other, "{") && router.QueryPath(other) == path {
			return true
		}
	}
	return false
}

// changes returns what a user is told, one event on a line.
func (h *fixture) changes(user, query string) (lines string) {
	h.t.Helper()
	_, text := call(h.t, h.server().Handler(), user, "GET", EventsPath+query, nil)
	for _, e := range decode[EventList](h.t, text).Events {
		lines += strings.TrimSpace(e.User+" "+e.Change()+" "+e.Details) + "\n"
	}
	return lines
}

// A tenant sees the changes in its virtual hosts, but none from before it has got their names.
func TestEvents_whoSeesWhat(t *testing.T) {
	h := newFixture(t)
	h.addUser("tenant", managementTag)
	handler := h.server().Handler()
	for _, q := range []struct {
		method, path string
		body         any
	}{
		{"POST", "vhosts", NewVHost{Name: "own"}},
		{"POST", "exchanges", Exchange{VHost: "own", Name: "former", Type: "topic"}},
		{"DELETE", "vhosts/own", nil},
		{"POST", "vhosts", NewVHost{Name: "own"}},
		{"PUT", "permissions/own/tenant", Patterns{Read: ".*"}},
		{"POST", "exchanges", Exchange{VHost: "own", Name: "mine", Type: "topic"}},
		{"POST", "exchanges", Exchange{VHost: "/", Name: "theirs", Type: "topic"}},
		{"PUT", "cluster/members/n1/drain", nil},
	} {
		if res, text := call(t, handler, "root", q.method, "/api/v1/"+q.path, q.body); res.StatusCode >= 300 {
			t.Fatal(q.path, text)
		}
	}
	const own, mine, theirs = "root created virtual host “own”\n", "root created exchange “mine” topic\n", "root created exchange “theirs” topic\n"
	for _, row := range []struct{ user, query, want string }{
		{"tenant", "", own + mine},
		{"tenant", "?vhost=/", ""},
		{"watcher", "?limit=3", own + mine + theirs},
		{"root", "?limit=2", theirs + "root drained node “n1”\n"},
		{"root", "?name=tenant", "root set the permission of user “tenant” configure “”, write “”, read “.*”, groups “^tenant$”\n"},
		{"root", "?vhost=/&user=root", theirs},
		{"root", "?user=tenant", ""},
		{"root", "?since_ms=99999999999999", ""},
	} {
		if got := h.changes(row.user, row.query); got != row.want {
			t.Errorf("%s gets for %q:\n%swant:\n%s", row.user, row.query, got, row.want)
		}
	}
	if res, _ := call(t, handler, "root", "GET", EventsPath+"?limit=-1", nil); res.StatusCode != 400 {
		t.Errorf("a negative limit gets %d", res.StatusCode)
	}
}

// A change keeps its user and address on the way to the stream's leader, or to that of the metadata.
func TestEvents_ofForwardedCalls(t *testing.T) {
	n1, n2, n3 := newCluster(t)
	for _, h := range []*fixture{n1, n2, n3} {
		name := h.Config.NodeName
		path := "/api/v1/streams/%2F/s/tracking/" + name
		ask[Stream](h, "POST", "/api/v1/streams", CreateStream{Name: name})
		for _, offset := range []uint64{7, 7, 9} {
			ask[MovedOffset](h, "PUT", path, SetOffset{Offset: &offset})
		}
		for range 2 { // the second one fails
			call(t, h.server().Handler(), "root", "DELETE", path, nil)
		}
		h.must(n1.Cluster.Current(t.Context()))
		want := strings.ReplaceAll(`root created stream “NAME”
root set a stored offset of stream “s” reference “NAME” to 7
root set a stored offset of stream “s” reference “NAME” from 7 to 9
root deleted a stored offset of stream “s” reference “NAME” at 9, next offset 10
`, "NAME", name)
		if got := n1.changes("root", "?name="+name); got != want {
			t.Errorf("through %s:\n%s", name, got)
		}
		for e := range n1.Cluster.View().Events() {
			if e.Concerns(name) && e.By != (catalog.Actor{User: "root", Address: "192.0.2.1:1234", Port: mainPort, Node: name}) {
				t.Errorf("through %s: %+v", name, e)
			}
		}
	}
}

func TestEvents_outsideTheCatalog(t *testing.T) {
	h := newFixture(t)
	h.create("/", "s", nil)
	_, first := h.connect("plain", "/", "")
	for range 2 {
		h.connect("plain", "/", "")
	}
	server, stream := h.server(), "/api/v1/streams/%2F/s"
	server.Extend(NewRoute("DELETE", "/all", Tenant, func(r *Request) (any, error) { return nil, server.Clients.CloseAllOf(r, "plain") }))
	do := func(method, path string, body any) {
		t.Helper()
		if res, text := call(t, server.Handler(), "root", method, path, body); res.StatusCode >= 300 {
			t.Fatal(path, text)
		}
	}
	do("PUT", stream+"/tracking/a", SetOffset{Offset: new(uint64(7))})
	do("POST", stream+"/tracking/copy", CopyOffset{From: "a", To: "b", DryRun: true})
	do("POST", stream+"/tracking/copy", CopyOffset{From: "a", To: "b"})
	h.until("both offsets are old", func() bool {
		return len(ask[[]TrackingEntry](h, "POST", stream+"/tracking/expire", ExpireOffsets{OlderThanMS: 1, DryRun: true})) == 2
	})
	do("POST", stream+"/tracking/expire", ExpireOffsets{OlderThanMS: 1})
	do("POST", stream+"/retention/run", nil)
	do("POST", "/api/v1/cluster/transfer?to=n1", nil)
	do("DELETE", connectionsPath+"/"+router.Escape(first), nil)
	h.until("the connection has ended", func() bool { return len(ask[Across[Connection]](h, "GET", connectionsPath, nil).Items) == 2 })
	do("DELETE", "/all", nil)
	if got := h.changes("root", ""); got != `root created stream “s”
root set a stored offset of stream “s” reference “a” to 7
root set a stored offset of stream “s” reference “b” to 7
root deleted old stored offsets of stream “s” 2 in all: “a”, “b”
root ran the retention of stream “s”
root moved the leadership of the metadata to n1
root closed the connection “`+first+`” on n1
root closed the connections of user “plain” 2 in all
` {
		t.Error(got)
	}
}

func TestEvents_addressBehindAProxy(t *testing.T) {
	for _, row := range []struct{ remote, forwarded, want string }{
		{"127.0.0.1:4100", "10.0.0.7", "10.0.0.7"},
		{"127.0.0.1:4100", "nonsense", "127.0.0.1:4100"},
		{"10.0.0.9:4100", "10.0.0.7", "10.0.0.9:4100"}, // anybody can send the header
	} {
		r := &Request{Request: httptest.NewRequest("GET", "/", nil)}
		r.RemoteAddr = row.remote
		r.Header.Set("X-Forwarded-For", row.forwarded)
		if got := r.clientAddress(); got != row.want {
			t.Errorf("%+v gives %s", row, got)
		}
	}
}
