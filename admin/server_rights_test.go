package admin

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin/router"
	"github.com/millrace/millrace/cluster/catalog"
)

// needs is the least tag that each route needs, "" where no login is needed. A new
// route must be entered here, by whoever has decided who may call it.
var needs = map[string]string{
	"GET /healthz": "", "GET /readyz": "", "GET /metrics": "", "GET /metrics/streams": "",
	"GET /api/v1/openapi.yaml": "", "GET /{$}": "", "GET /page/{file...}": "",

	"GET /api/v1/vhosts":                                           "management",
	"GET /api/v1/streams":                                          "management",
	"GET /api/v1/streams/{vhost}/{stream}":                         "management",
	"GET /api/v1/streams/{vhost}/{stream}/retention":               "management",
	"GET /api/v1/streams/{vhost}/{stream}/segments":                "management",
	"GET /api/v1/streams/{vhost}/{stream}/segments/{file}/chunks":  "management",
	"GET /api/v1/streams/{vhost}/{stream}/tracking":                "management",
	"GET /api/v1/streams/{vhost}/{stream}/tracking/{reference}":    "management",
	"GET /api/v1/streams/{vhost}/{stream}/replicas":                "management",
	"GET /api/v1/events":                                           "management",
	"GET /api/v1/exchanges":                                        "management",
	"GET /api/v1/bindings":                                         "management",
	"GET /api/v1/streams/{vhost}/{stream}/lag/{reference}":         "management",
	"GET /api/v1/super-streams":                                    "management",
	"GET /api/v1/super-streams/{vhost}/{super}":                    "management",
	"GET /api/v1/super-streams/{vhost}/{super}/route":              "management",
	"GET /api/v1/groups":                                           "management",
	"GET /api/v1/connections":                                      "management",
	"GET /api/v1/publishers":                                       "management",
	"GET /api/v1/consumers":                                        "management",
	"DELETE /api/v1/connections/{name}":                            "management",
	"PUT /api/v1/streams/{vhost}/{stream}/retention":               "policymaker",
	"POST /api/v1/streams/{vhost}/{stream}/retention/run":          "policymaker",
	"GET /api/v1/policies":                                         "management",
	"POST /api/v1/policies/set":                                    "policymaker",
	"POST /api/v1/policies/delete":                                 "policymaker",
	"PUT /api/v1/vhosts/{vhost}/protection":                        "administrator",
	"DELETE /api/v1/vhosts/{vhost}/protection":                     "administrator",
	"GET /api/v1/status":                                           "monitoring",
	"GET /api/v1/replicas":                                         "monitoring",
	"GET /api/v1/cluster":                                          "monitoring",
	"GET /api/v1/cluster/members/{node}/stop":                      "monitoring",
	"POST /api/v1/streams/{vhost}/{stream}/verify":                 "monitoring",
	"GET /api/v1/diagnosis":                                        "administrator",
	"GET /api/v1/users":                                            "administrator",
	"GET /api/v1/permissions":                                      "administrator",
	"GET /debug/pprof":                                             "administrator",
	"GET /debug/pprof/{profile...}":                                "administrator",
	"POST /api/v1/streams":                                         "administrator",
	"DELETE /api/v1/streams/{vhost}/{stream}":                      "administrator",
	"PUT /api/v1/streams/{vhost}/{stream}/leader":                  "administrator",
	"DELETE /api/v1/streams/{vhost}/{stream}/pin":                  "administrator",
	"POST /api/v1/streams/{vhost}/{stream}/trim":                   "administrator",
	"PUT /api/v1/streams/{vhost}/{stream}/tracking/{reference}":    "administrator",
	"DELETE /api/v1/streams/{vhost}/{stream}/tracking/{reference}": "administrator",
	"POST /api/v1/streams/{vhost}/{stream}/tracking/copy":          "administrator",
	"POST /api/v1/streams/{vhost}/{stream}/tracking/expire":        "administrator",
	"POST /api/v1/streams/{vhost}/{stream}/repair":                 "administrator",
	"POST /api/v1/streams/{vhost}/{stream}/groups/activate":        "administrator",
	"PUT /api/v1/streams/{vhost}/{stream}/replicas/{node}":         "administrator",
	"DELETE /api/v1/streams/{vhost}/{stream}/replicas/{node}":      "administrator",
	"POST /api/v1/super-streams/{vhost}/{super}/grow":              "administrator",
	"POST /api/v1/super-streams":                                   "administrator",
	"DELETE /api/v1/super-streams/{vhost}/{super}":                 "administrator",
	"POST /api/v1/exchanges":                                       "administrator",
	"POST /api/v1/exchanges/delete":                                "administrator",
	"POST /api/v1/bindings":                                        "administrator",
	"POST /api/v1/bindings/delete":                                 "administrator",
	"POST /api/v1/vhosts":                                          "administrator",
	"DELETE /api/v1/vhosts/{vhost}":                                "administrator",
	"POST /api/v1/users":                                           "administrator",
	"DELETE /api/v1/users/{user}":                                  "administrator",
	"PUT /api/v1/users/{user}/password":                            "administrator",
	"PUT /api/v1/users/{user}/tags":                                "administrator",
	"GET /api/v1/topic-permissions":                                "administrator",
	"PUT /api/v1/topic-permissions/{vhost}/{user}":                 "administrator",
	"DELETE /api/v1/topic-permissions/{vhost}/{user}":              "administrator",
	"PUT /api/v1/permissions/{vhost}/{user}":                       "administrator",
	"DELETE /api/v1/permissions/{vhost}/{user}":                    "administrator",
	"GET /api/v1/vhosts/{vhost}/limits":                            "management",
	"PUT /api/v1/vhosts/{vhost}/limits":                            "administrator",
	"DELETE /api/v1/vhosts/{vhost}/limits":                         "administrator",
	"GET /api/v1/users/{user}/limits":                              "administrator",
	"PUT /api/v1/users/{user}/limits":                              "administrator",
	"DELETE /api/v1/users/{user}/limits":                           "administrator",
	"POST /api/v1/cluster/transfer":                                "administrator",
	"POST /api/v1/cluster/recover-streams":                         "administrator",
	"POST /api/v1/cluster/compaction":                              "administrator",
	"POST /api/v1/cluster/replicas":                                "administrator",
	"POST /api/v1/cluster/join":                                    "administrator",
	"POST /api/v1/cluster/balance":                                 "administrator",
	"DELETE /api/v1/cluster/members/{node}":                        "administrator",
	"PUT /api/v1/cluster/members/{node}/drain":                     "administrator",
	"DELETE /api/v1/cluster/members/{node}/drain":                  "administrator",
}

// tenants is a node with two virtual hosts and a user for each tag. All have a
// permission in "own". Names of "other" begin with secret.
func tenants(t *testing.T) (h *fixture, connections map[string]string) {
	h = newFixture(t)
	connections = map[string]string{}
	h.must(h.do(&catalog.CreateVHost{Name: "own"}))
	h.must(h.do(&catalog.CreateVHost{Name: "secret-vhost"}))
	h.addUser("secret-user")
	h.must(h.do(&catalog.SetPermission{VHost: "secret-vhost", User: "secret-user", Read: ".*"}))
	for _, tag := range append([]string{"untagged"}, Tags...) {
		h.addUser(tag, tag)
		h.must(h.do(&catalog.SetPermission{VHost: "own", User: tag, Read: ".*"}))
	}
	h.must(h.do(&catalog.SetPermission{VHost: "own", User: "secret-user", Read: ".*"}))
	h.create("own", "mine", nil)
	h.create("secret-vhost", "secret-stream", nil)
	for _, c := range []struct{ user, vhost, stream string }{{"management", "own", "mine"}, {"secret-user", "own", "mine"}, {"secret-user", "secret-vhost", "secret-stream"}} {
		conn, name := h.connect(c.user, c.vhost, "")
		connections[c.user+" at "+c.vhost] = name
		h.publish(conn, c.stream, "", 1, 1)
		h.subscribe(conn, c.stream)
	}
	return h, connections
}

// nameIn fills a route's places for names.
func nameIn(vhost, stream string) func(string) string {
	return func(place string) string {
		return map[string]string{"vhost": vhost, "stream": stream, "super": stream, "file": "00000000000000000001.0.seg"}[place] + map[string]string{
			"node": "n9", "user": "nobody", "name": "nothing", "reference": "r", "limit": "l",
		}[place]
	}
}

// TestRights_ofEveryRoute calls every route as a user of each tag.
func TestRights_ofEveryRoute(t *testing.T) {
	above := map[string][]string{
		"management": {"management", "policymaker", "monitoring", "administrator"}, "policymaker": {"policymaker", "administrator"},
		"monitoring": {"monitoring", "administrator"}, "administrator": {"administrator"},
	}
	h, _ := tenants(t)
	s := h.server()
	met := map[string]bool{}
	handler := s.Handler()
	for _, r := range s.routes {
		name := r.Method + " " + r.Path
		met[name] = true
		least, stated := needs[name]
		if !stated {
			t.Errorf("nobody has decided who may call %s: see needs", name)
			continue
		}
		path := router.Fill(r.Path, nameIn("own", "none"))
		for _, tag := range append([]string{"", "untagged"}, Tags...) {
			want := least == "" || slices.Contains(above[least], tag)
			res, text := call(t, handler, tag, r.Method, path, map[string]any{})
			refused := res.StatusCode == http.StatusForbidden || res.StatusCode == http.StatusUnauthorized
			if refused == want {
				t.Errorf("%s as %q answers %d %s; it needs %q", name, tag, res.StatusCode, text, least)
			}
		}
	}
	for name := range needs {
		if !met[name] {
			t.Errorf("%s is no route", name)
		}
	}
}

// TestRights_tenantsSeeTheirOwn: whatever a user with the tag management asks for,
// no answer names what belongs to others.
func TestRights_tenantsSeeTheirOwn(t *testing.T) {
	h, connections := tenants(t)
	s := h.server()
	main := s.Handler()
	ask := func(handler http.Handler, method, path string) string {
		t.Helper()
		_, text := call(t, handler, "management", method, path, map[string]any{})
		return text
	}
	for _, r := range s.routes {
		if r.Right == Anyone {
			continue
		}
		own := ask(main, r.Method, router.Fill(r.Path, nameIn("own", "mine")))
		if strings.Contains(own, "secret") || strings.Contains(own, connections["secret-user at own"]) || strings.Contains(own, connections["secret-user at secret-vhost"]) {
			t.Errorf("%s %s tells of others: %s", r.Method, r.Path, own)
		}
		if !strings.Contains(r.Path, "{vhost}") {
			continue
		}
		// What others have is answered like what does not exist.
		theirs := ask(main, r.Method, router.Fill(r.Path, nameIn("secret-vhost", "secret-stream")))
		none := ask(main, r.Method, router.Fill(r.Path, nameIn("absent-vhost", "absent-stream")))
		if strings.ReplaceAll(theirs, "secret", "absent") != none {
			t.Errorf("%s %s tells others' from none: %s and %s", r.Method, r.Path, theirs, none)
		}
	}
	for _, path := range []string{"/api/v1/streams", "/api/v1/groups", "/api/v1/vhosts"} {
		theirs, none := ask(main, "GET", path+"?vhost=secret-vhost"), ask(main, "GET", path+"?vhost=absent-vhost")
		if strings.ReplaceAll(theirs, "secret", "absent") != none {
			t.Errorf("%s tells others' from none: %s and %s", path, theirs, none)
		}
	}
	for path, want := range map[string]string{
		"/api/v1/vhosts": `"name":"own"`, "/api/v1/streams": `"name":"mine"`, "/api/v1/connections": connections["management at own"],
		"/api/v1/publishers": connections["management at own"], "/api/v1/consumers": connections["management at own"], "/api/v1/groups": connections["management at own"],
	} {
		if text := ask(main, "GET", path); !strings.Contains(text, want) {
			t.Errorf("%s does not show one's own: %s", path, text)
		}
		if _, text := call(t, main, "monitoring", "GET", path, nil); !strings.Contains(text, "secret") {
			t.Errorf("monitoring does not see all at %s: %s", path, text)
		}
	}
}

// TestRights_closeOnesOwn: users close their own connections, administrators all.
func TestRights_closeOnesOwn(t *testing.T) {
	h, connections := tenants(t)
	s := h.server()
	for _, row := range []struct {
		user, connection string
		status           int
	}{
		{"management", "secret-user at own", 404},
		{"monitoring", "secret-user at own", 403},
		{"management", "management at own", 204},
		{"administrator", "secret-user at own", 204},
	} {
		if res, text := call(t, s.Handler(), row.user, "DELETE", "/api/v1/connections/"+router.Escape(connections[row.connection]), nil); res.StatusCode != row.status {
			t.Errorf("%s closes %q: %d %s, want %d", row.user, row.connection, res.StatusCode, text, row.status)
		}
	}
}

// TestRights_ofPolicies: a policymaker changes the ordinary policies of its own virtual hosts.
func TestRights_ofPolicies(t *testing.T) {
	h, _ := tenants(t)
	h.addUser("both", "policymaker", "monitoring")
	handler := h.server().Handler()
	for _, row := range []struct {
		user, vhost       string
		operator, shorten bool
		status            int
	}{
		{"policymaker", "secret-vhost", false, true, 404},
		{"both", "secret-vhost", false, true, 403},
		{"policymaker", "own", true, true, 403},
		{"policymaker", "own", false, false, 412},
		{"policymaker", "own", false, true, 200},
		{"administrator", "secret-vhost", true, true, 200},
	} {
		for _, verb := range []string{"set", "delete"} {
			body := map[string]any{
				"vhost": row.vhost, "name": "p", "operator": row.operator, "shorten_retention": row.shorten, "pattern": "", "definition": map[string]any{"max-age": "1D"},
			}
			if res, text := call(t, handler, row.user, "POST", PoliciesPath+"/"+verb, body); res.StatusCode != row.status && (verb == "set" || row.status != 412) {
				t.Errorf("%s %+v: %d %s", verb, row, res.StatusCode, text)
			}
		}
	}
	if res, text := call(t, handler, "both", "PUT", "/api/v1/streams/secret-vhost/secret-stream/retention", map[string]string{"max-age": "1s"}); res.StatusCode != 403 {
		t.Errorf("a stream's own limit: %d %s", res.StatusCode, text)
	}
}
