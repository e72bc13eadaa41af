package admin

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin/router"
)

// awkwardNames mean something else to a path, to a query or to JSON.
var awkwardNames = []string{
	".", "..", "...", "/", "//", "a/b", "a/..", "../a", "%2F", "%2E%2E", "a b", "a+b", "a?b=c", "a#b", "a;b", "a&b", "a=b", `a"b|c`, "größe",
	"\xff\xfe", "a\x00b", "{stream}", "{$}", "tracking", strings.Repeat("x", 255),
}

// spread gives each place for a name another of the awkward ones.
func assignNames(places []string, from int) map[string]string {
	names := map[string]string{}
	for i, place := range places {
		names[place] = awkwardNames[(from+7*i)%len(awkwardNames)]
		if place != "reference" {
			names[place] = strings.ToValidUTF8(names[place], "\ufffd") // others are refused
		}
	}
	return names
}

// TestRouter_names calls each route under each awkward name, in its path and in its
// query, from a client and from another node: the handler always gets that name and
// the other parameters.
func TestRouter_names(t *testing.T) {
	var got map[string]string
	var called string
	record := func(r Route) http.Handler {
		return http.HandlerFunc(func(_ http.ResponseWriter, req *http.Request) {
			called = r.Method + " " + r.Path
			got = map[string]string{"other": req.URL.RawQuery, "uri": req.RequestURI}
			for _, place := range router.Placeholders(r.Path) {
				got[place] = req.PathValue(place)
			}
		})
	}
	s := newFixture(t).server()
	recording := func(routes []Route) *router.Router {
		ro := &router.Router{Missing: noSuchCall, Refuse: writeFailure}
		for _, r := range routes {
			ro.Add(router.Route{Method: r.Method, Path: r.Path, Handler: record(r)})
		}
		return ro
	}
	ro, count := recording(s.routes), 0
	ro.AcceptNamesInQuery()
	for _, r := range s.routes {
		places := router.Placeholders(r.Path)
		if len(places) == 0 {
			continue
		}
		count++
		for i := range awkwardNames {
			names := assignNames(places, i)
			address := router.Fill(r.Path, func(place string) string { return names[place] }) + "?other=a%3Bb"
			ways := []string{address, InQuery(r.Method, address)}
			for _, way := range ways {
				called = ""
				rec := httptest.NewRecorder()
				ro.ServeHTTP(rec, httptest.NewRequest(r.Method, way, nil))
				if called != r.Method+" "+r.Path || got["other"] != "other=a%3Bb" || got["uri"] != address {
					t.Fatalf("%s %s: called %q with %q (%d %s)", r.Method, way, called, got, rec.Code, rec.Body)
				}
				for place, name := range names {
					if got[place] != name {
						t.Errorf("%s %s: %s is %q, want %q", r.Method, way, place, got[place], name)
					}
				}
			}
		}
	}
	if count < 30 {
		t.Errorf("only %d routes have names", count)
	}
}

// TestRouter_uncleanPaths: a path that somebody could shorten reaches no handler and
// leads nowhere, on any port.
func TestRouter_uncleanPaths(t *testing.T) {
	h := newFixture(t)
	s := h.server()
	before := h.view()
	ports := []struct {
		name   string
		routes []Route
		ask    func(method, path string) (int, http.Header, string)
	}{
		{"main", s.routes, func(method, path string) (int, http.Header, string) {
			res, body := call(t, s.Handler(), "root", method, path, nil)
			return res.StatusCode, res.Header, body
		}},
		{"a mounted API", s.routes, func(method, path string) (int, http.Header, string) {
			res, body := call(t, s.Mount(s.routes, nil, nil), "root", method, path, nil)
			return res.StatusCode, res.Header, body
		}},
		{"other nodes", s.routes, func(method, path string) (int, http.Header, string) {
			answer := s.Peers.Serve(t.Context(), &PeerRequest{Method: method, Target: path, User: "root"})
			return answer.Status, nil, string(answer.Body)
		}},
	}
	for _, port := range ports {
		for _, r := range port.routes {
			for _, bad := range []string{"..", ".", "", "x/..", "x/../.."} {
				for _, place := range router.Placeholders(r.Path) {
					path := strings.Replace(r.Path, "{"+place+"}", bad, 1)
					path = strings.NewReplacer("{", "", "}", "").Replace(path)
					if bad == "" && strings.HasSuffix(path, "/") {
						continue // that names nothing
					}
					status, header, body := port.ask(r.Method, path)
					if status != http.StatusBadRequest || header.Get("Location") != "" || decode[Failure](t, body).Code != "unclean_path" {
						t.Errorf("%s: %s %s answers %d %s %s", port.name, r.Method, path, status, header.Get("Location"), body)
					}
				}
			}
		}
	}
	if h.view() != before {
		t.Error("a refused call has changed something")
	}
}

// TestRouter_badQueries: a call that says its names twice, not at all or so that they
// can't be read is refused.
func TestRouter_badQueries(t *testing.T) {
	h := newFixture(t)
	h.must(h.Cluster.CreateVHost(t.Context(), "root", "a"))
	h.must(h.Cluster.CreateVHost(t.Context(), "root", "\ufffd"))
	handler := h.server().Handler()
	for _, query := range []string{"", "?vhost=%FF", "s/", "s/%FF", "?vhost=", "?vhost=a&vhost=b", "?vhost=a;b", "?vhost=%zz", "?vhost=a&node=%", "?Vhost=a"} {
		res, body := call(t, handler, "root", "DELETE", "/api/v1/vhost"+query, nil)
		if f := decode[Failure](t, body); res.StatusCode != 400 || f.Code != "bad_argument" {
			t.Errorf("%s answers %d %s", query, res.StatusCode, body)
		}
	}
	for _, name := range []string{"a", "\ufffd"} {
		if _, ok := h.view().VHost(name); !ok {
			t.Errorf("a refused call has deleted the virtual host %q", name)
		}
	}
	if res, _ := call(t, handler, "root", "DELETE", "/api/v1/vhost?vhost="+url.QueryEscape("a"), nil); res.StatusCode != 204 {
		t.Errorf("a good one answers %d", res.StatusCode)
	}
}
