package admin

import (
	"net/url"
	"slices"
	"strings"
	"testing"
)

// crowd is a cluster with one client on n1 and two on n2. n3 does not answer n1.
func crowd(t *testing.T) (n1, n2 *fixture, names []string) {
	n1, n2, _ = newCluster(t)
	for _, h := range []*fixture{n1, n2, n2} {
		conn, name := h.connect("plain", "/", "")
		h.publish(conn, "s", "", 1, 1)
		h.subscribe(conn, "s")
		names = append(names, name)
	}
	slices.Sort(names[1:])
	n1.silent = []string{"n3"}
	return n1, n2, names
}

// TestClients_ofAllNodes: whichever node is asked, the list has the clients of
// all, says where each is, and names the nodes that did not answer.
func TestClients_ofAllNodes(t *testing.T) {
	t.Parallel()
	p, _, names := crowd(t)
	where := []string{"n1 " + names[0], "n2 " + names[1], "n2 " + names[2]}
	for _, row := range []struct {
		query   string
		want    []string
		unknown string
		asked   int
	}{
		{"", where, "n3: ", 2},
		{"?node=n1", where[:1], "", 0},
		{"?node=n2", where[1:], "", 1},
		{"?node=n3", nil, "n3: ", 1},
	} {
		for path, list := range map[string]func(string) ([]string, []string){
			"/api/v1/connections": func(body string) (list, unknown []string) {
				a := decode[Across[Connection]](t, body)
				for _, c := range a.Items {
					list = append(list, c.Node+" "+c.Name)
				}
				return list, a.Unknown
			},
			"/api/v1/publishers": func(body string) (list, unknown []string) {
				a := decode[Across[Publisher]](t, body)
				for _, c := range a.Items {
					list = append(list, c.Node+" "+c.Connection)
				}
				return list, a.Unknown
			},
			"/api/v1/consumers": func(body string) (list, unknown []string) {
				a := decode[Across[Consumer]](t, body)
				for _, c := range a.Items {
					list = append(list, c.Node+" "+c.Connection)
				}
				return list, a.Unknown
			},
		} {
			p.asked = nil
			res, body := call(t, p.server().Handler(), "watcher", "GET", path+row.query, nil)
			got, unknown := list(body)
			if res.StatusCode != 200 || !slices.Equal(got, row.want) {
				t.Errorf("%s%s: %d %s", path, row.query, res.StatusCode, body)
			}
			if told := strings.Join(unknown, "; "); (row.unknown == "") != (told == "") || !strings.HasPrefix(told, row.unknown) {
				t.Errorf("%s%s: unknown are %q", path, row.query, unknown)
			}
			if len(p.asked) > row.asked { // n3 is asked too, in vain
				t.Errorf("%s%s: asked %q", path, row.query, p.asked)
			}
		}
	}
	res, body := call(t, p.server().Handler(), "root", "GET", "/api/v1/connections?node=n9", nil)
	if got := decode[Failure](t, body); res.StatusCode != 404 || got.Code != "node_missing" {
		t.Errorf("of a node that is none: %d %s", res.StatusCode, body)
	}
	for _, c := range ask[Across[Consumer]](p, "GET", "/api/v1/consumers", nil).Items {
		if c.Properties["single-active-consumer"] != "true" || c.Properties["name"] != "group" {
			t.Errorf("a consumer on %s has the properties %v", c.Node, c.Properties)
		}
	}

	// A node that is known to be down is not asked.
	p.asked = nil
	p.down = []string{"n2", "n3"}
	_, body = call(t, p.server().Handler(), "root", "GET", "/api/v1/connections", nil)
	list := decode[Across[Connection]](t, body)
	if len(list.Items) != 1 || len(list.Unknown) != 2 || !strings.Contains(list.Unknown[0], "n2 is down") || len(p.asked) > 0 {
		t.Errorf("%s, asked %q", body, p.asked)
	}
}

// TestClients_close: a connection is closed where it is, by whoever may, and a
// name that is none, or two, or perhaps on a silent node, is refused.
func TestClients_close(t *testing.T) {
	t.Parallel()
	p, n2, names := crowd(t)
	_, extra := n2.connect("plain", "/", "")
	at := func(name string) string { return "/api/v1/connections/" + url.PathEscape(name) }
	silent := func() { p.silent = []string{"n3"} }
	twin := func() {
		p.canned = map[string]Reply{"n3": {200, Across[Connection]{Items: []Connection{{Name: extra, Node: "n3"}}}}}
	}
	for _, row := range []struct {
		name, user, path string
		change           func()
		status           int
		left1, left2     int // clients of n1 and n2 afterwards
	}{
		{"not on the one that is named", "root", at(names[1]) + "?node=n1", silent, 404, 1, 3},
		{"perhaps on one that is silent", "root", at("nobody"), silent, 504, 1, 3},
		{"on none", "root", at("nobody"), func() {}, 404, 1, 3},
		{"by a user who may only look", "watcher", at(names[1]), silent, 403, 1, 3},
		{"on two", "root", at(extra), twin, 409, 1, 3},
		{"on two, and one is named", "root", at(extra) + "?node=n2", twin, 204, 1, 2},
		{"on another node", "root", at(names[1]), silent, 204, 1, 1},
		{"on the one that is named", "root", at(names[2]) + "?node=n2", silent, 204, 1, 0},
		{"here", "root", at(names[0]), silent, 204, 0, 0},
	} {
		p.reset()
		row.change()
		if res, body := call(t, p.server().Handler(), row.user, "DELETE", row.path, nil); res.StatusCode != row.status {
			t.Errorf("%s: %d %s, want %d", row.name, res.StatusCode, body, row.status)
		}
		p.awaitConnections(row.left1)
		n2.awaitConnections(row.left2)
	}
}
