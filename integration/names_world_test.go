package integration

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
)

// odd are names that mean something else to paths, queries, shells or JSON. The
// last can only be references.
var odd = []string{
	"..", ".", "a/..", "//", "%2F", "a b+c?d#e;f&g=h", `"größe"|{x}`, strings.Repeat("long", 63), "\xff",
}

// namable tells whether anything but a reference may have the name.
func namable(name string) bool { return utf8.ValidString(name) }

// world is a node with streams that hold messages, users, permissions and stored
// offsets, some of them under odd names. Its contents tell whether a call has
// changed anything but what it named.
type world struct {
	t    testing.TB
	node *harness.Node
	// released is set if the world began on the last release, whose API lacks super streams.
	released bool
}

// replaced is what JSON has in place of the odd name that is not UTF-8. The world has
// something of that name, which no call means.
const replaced = "\ufffd"

// newWorld fills the node: messages and a stored offset in orders of / and of shop.
func newWorld(t testing.TB, node *harness.Node) *world {
	t.Helper()
	w := &world{t: t, node: node}
	w.released = strings.HasPrefix(fetch[admin.Cluster](w, "/api/v1/cluster").Members[0].Version, "0.1.")
	w.must("POST", "/api/v1/vhosts", admin.NewVHost{Name: "shop"})
	w.must("POST", "/api/v1/users", admin.NewUser{Name: "bob", Tags: []string{"monitoring"}, Secret: admin.Secret{Password: "bobs"}})
	w.must("PUT", "/api/v1/permissions/shop/bob", admin.Patterns{Read: "orders"})
	for _, vhost := range []string{"/", "shop"} {
		w.must("POST", "/api/v1/streams", admin.CreateStream{VHost: vhost, Name: "orders"})
		w.run("hello\nthere\n", "publish", "orders", "--vhost", vhost)
		w.must("PUT", "/api/v1/streams/"+url.PathEscape(vhost)+"/orders/tracking/app", admin.SetOffset{Offset: new(uint64)})
	}
	w.add(w.contents(), replaced)
	return w
}

// inPath escapes a name so that no client or server shortens the path.
func inPath(name string) string {
	return strings.ReplaceAll(url.PathEscape(name), ".", "%2E")
}

func (w *world) must(method, path string, body any) {
	w.t.Helper()
	if status, answer, err := w.node.Send(method, path, body); err != nil || status >= 300 {
		w.t.Fatalf("%s %s: %d %s, %v", method, path, status, answer, err)
	}
}

// run runs a command with the node's addresses and returns its exit code and output.
func (w *world) run(in string, args ...string) (int, string) {
	w.t.Helper()
	return commandWithInput(w.t, w.node, in, args...)
}

// add makes what the world lacks of each name: a virtual host, a user with a
// permission in shop, and in shop a stream, a super stream and a reference of orders. It returns the
// contents then; is are those of before.
func (w *world) add(is map[string]string, names ...string) map[string]string {
	w.t.Helper()
	added := false
	lacks := func(parts ...string) bool {
		_, has := is[key(parts...)]
		added = added || !has
		return !has
	}
	for _, name := range names {
		if lacks("offset", "shop", "orders", name) {
			w.must("PUT", "/api/v1/streams/shop/orders/tracking/"+inPath(name), admin.SetOffset{Offset: new(uint64)})
		}
		if !namable(name) {
			continue
		}
		if lacks("vhost", name) {
			w.must("POST", "/api/v1/vhosts", admin.NewVHost{Name: name})
		}
		if lacks("user", name) {
			w.must("POST", "/api/v1/users", admin.NewUser{Name: name, Tags: []string{}, Secret: admin.Secret{Password: "odd"}})
		}
		if lacks("permission", "shop", name) {
			w.must("PUT", "/api/v1/permissions/shop/"+inPath(name), admin.Patterns{Read: "x"})
		}
		if !w.released && lacks("super", "shop", name) {
			w.must("POST", "/api/v1/super-streams", map[string]any{"vhost": "shop", "name": name, "partitions": 1})
		}
		if lacks("stream", "shop", name) {
			w.must("POST", "/api/v1/streams", admin.CreateStream{VHost: "shop", Name: name})
		}
	}
	if added {
		return w.contents()
	}
	return is
}

// key names one thing of the world.
func key(parts ...string) string { return fmt.Sprintf("%q", parts) }

// contents is all that the node has, by key.
func (w *world) contents() map[string]string {
	w.t.Helper()
	is := map[string]string{}
	for _, v := range fetch[[]admin.VHost](w, "/api/v1/vhosts") {
		is[key("vhost", v.Name)] = fmt.Sprint(v.Created, v.Limits)
	}
	for _, u := range fetch[[]admin.User](w, "/api/v1/users") {
		is[key("user", u.Name)] = fmt.Sprint(u.Tags, u.Password, u.Limits)
	}
	for _, p := range fetch[[]admin.Permission](w, "/api/v1/permissions") {
		is[key("permission", p.VHost, p.User)] = fmt.Sprint(p.Configure, " ", p.Write, " ", p.Read)
	}
	for _, s := range fetch[[]admin.Stream](w, "/api/v1/streams") {
		is[key("stream", s.VHost, s.Name)] = fmt.Sprint(s.Incarnation, s.FirstOffset, s.NextOffset, s.Arguments)
		if s.StoredOffsets+s.Sequences == 0 {
			continue
		}
		for _, r := range fetch[[]reference](w, "/api/v1/streams/"+inPath(s.VHost)+"/"+inPath(s.Name)+"/tracking") {
			is[key(r.Kind, s.VHost, s.Name, admin.Exact(r.Reference, r.Base64))] = fmt.Sprint(r.Value)
		}
	}
	if !w.released {
		for _, s := range fetch[[]admin.SuperStream](w, "/api/v1/super-streams") {
			is[key("super", s.VHost, s.Name)] = fmt.Sprint(s.Created, len(s.Partitions))
		}
	}
	for _, m := range fetch[admin.Cluster](w, "/api/v1/cluster").Members {
		is[key("node", m.Node)] = fmt.Sprint(m.State, m.Draining, m.Leaving)
	}
	for _, c := range fetch[admin.Across[admin.Connection]](w, "/api/v1/connections").Items {
		is[key("connection", c.Name)] = c.Node
	}
	req, err := http.NewRequest("GET", w.node.HTTP+"/api/v1/status", nil)
	if err != nil {
		w.t.Fatal(err)
	}
	req.SetBasicAuth("bob", "bobs")
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		w.t.Fatal(err)
	}
	res.Body.Close()
	is[key("password", "bob")] = res.Status
	return is
}

// reference is an admin.Reference without what changes by itself.
type reference struct {
	Reference string `json:"reference"`
	Base64    []byte `json:"reference_base64"`
	Kind      string `json:"kind"`
	Value     uint64 `json:"value"`
}

func fetch[T any](w *world, path string) (v T) {
	w.t.Helper()
	body, err := w.node.Get(path)
	if err != nil {
		w.t.Fatal(err)
	}
	if err := json.Unmarshal(body, &v); err != nil {
		w.t.Fatalf("%v in %s", err, body)
	}
	return v
}

// changed lists what differs between two contents, by key.
func changed(before, after map[string]string) []string {
	all := maps.Clone(before)
	maps.Copy(all, after)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(k string) bool {
		was, had := before[k]
		is, has := after[k]
		return had == has && was == is
	})
}

// follow is a client that repeats a call wherever a redirect leads, as curl -L does.
func follow(client *http.Client, method, address string, body []byte) (status int, answer string, err error) {
	req, err := http.NewRequest(method, address, bytes.NewReader(body))
	if err != nil {
		return 0, "", err
	}
	req.SetBasicAuth("guest", "guest")
	res, err := client.Do(req)
	if err != nil {
		return 0, "", err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	return res.StatusCode, string(text), err
}
