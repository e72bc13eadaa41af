package rig

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
)

// ValidName tells whether anything but a reference may have the name.
func ValidName(name string) bool { return utf8.ValidString(name) }

// World is a node with streams that hold messages, users, permissions and stored
// offsets, some of them under odd names. Its contents tell whether a call has
// changed anything but what it named.
type World struct {
	T    testing.TB
	Node *harness.Node
}

// replaced is what JSON has in place of the odd name that is not UTF-8. The world has
// something of that name, which no call means.
const replaced = "\ufffd"

// NewWorld fills the node: messages and a stored offset in orders of / and of shop.
func NewWorld(t testing.TB, node *harness.Node) *World {
	t.Helper()
	w := &World{T: t, Node: node}
	w.Change("POST", "/api/v1/vhosts", admin.NewVHost{Name: "shop"})
	w.Change("POST", "/api/v1/users", admin.NewUser{Name: "bob", Tags: []string{"monitoring"}, Secret: admin.Secret{Password: "bobs"}})
	w.Change("PUT", "/api/v1/permissions/shop/bob", admin.Patterns{Read: "orders"})
	for _, vhost := range []string{"/", "shop"} {
		w.Change("POST", "/api/v1/streams", admin.CreateStream{VHost: vhost, Name: "orders"})
		w.Run("hello\nthere\n", "publish", "orders", "--vhost", vhost)
		w.Change("PUT", "/api/v1/streams/"+url.PathEscape(vhost)+"/orders/tracking/app", admin.SetOffset{Offset: new(uint64)})
	}
	w.Add(w.Contents(), replaced)
	return w
}

// InPath escapes a name so that no client or server shortens the path.
func InPath(name string) string {
	return strings.ReplaceAll(url.PathEscape(name), ".", "%2E")
}

// Change sends a request that has to succeed.
func (w *World) Change(method, path string, body any) {
	w.T.Helper()
	harness.Must(w.T, w.Node.Call(method, path, body, nil))
}

// Run runs a command with an input, and returns its exit code and all its output.
func (w *World) Run(in string, args ...string) (int, string) {
	w.T.Helper()
	outcome := w.Node.StartCommand(w.T, strings.NewReader(in), args...).Finish()
	return outcome.Code, outcome.Text()
}

// inShop uses the stream port, because the API gives no stream and super stream the same name.
func (w *World) inShop(create func(*client.Conn) error) {
	w.T.Helper()
	conn, err := client.Dial(w.T.Context(), client.Config{Addr: w.Node.Stream, VirtualHost: "shop"})
	harness.Must(w.T, err)
	defer conn.Close()
	harness.Must(w.T, create(conn))
}

// Add creates what the world lacks for each name: a virtual host, a user with a permission in shop,
// and in shop a stream, a super stream and a reference of orders. It takes the current contents,
// and returns the new ones.
func (w *World) Add(is map[string]string, names ...string) map[string]string {
	w.T.Helper()
	added := false
	lacks := func(parts ...string) bool {
		_, has := is[EntryKey(parts...)]
		added = added || !has
		return !has
	}
	for _, name := range names {
		if lacks("offset", "shop", "orders", name) {
			w.Change("PUT", "/api/v1/streams/shop/orders/tracking/"+InPath(name), admin.SetOffset{Offset: new(uint64)})
		}
		if !ValidName(name) {
			continue
		}
		if lacks("vhost", name) {
			w.Change("POST", "/api/v1/vhosts", admin.NewVHost{Name: name})
		}
		if lacks("user", name) {
			w.Change("POST", "/api/v1/users", admin.NewUser{Name: name, Tags: []string{}, Secret: admin.Secret{Password: "odd"}})
		}
		if lacks("permission", "shop", name) {
			w.Change("PUT", "/api/v1/permissions/shop/"+InPath(name), admin.Patterns{Read: "x"})
		}
		if lacks("super", "shop", name) {
			w.inShop(func(conn *client.Conn) error {
				return conn.CreateSuperStream(w.T.Context(), name, []string{name + "-0"}, []string{"0"}, nil)
			})
		}
		if lacks("stream", "shop", name) {
			w.inShop(func(conn *client.Conn) error { return conn.Create(w.T.Context(), name, nil) })
		}
	}
	if added {
		return w.Contents()
	}
	return is
}

// EntryKey names one thing of the world.
func EntryKey(parts ...string) string { return fmt.Sprintf("%q", parts) }

// Contents is all that the node has, by key.
func (w *World) Contents() map[string]string {
	w.T.Helper()
	is := map[string]string{}
	for _, v := range GetJSON[[]admin.VHost](w.T, w.Node, "/api/v1/vhosts") {
		is[EntryKey("vhost", v.Name)] = fmt.Sprint(v.Created, v.Limits)
	}
	for _, u := range GetJSON[[]admin.User](w.T, w.Node, "/api/v1/users") {
		is[EntryKey("user", u.Name)] = fmt.Sprint(u.Tags, u.Password, u.Limits)
	}
	for _, p := range GetJSON[[]admin.Permission](w.T, w.Node, "/api/v1/permissions") {
		is[EntryKey("permission", p.VHost, p.User)] = fmt.Sprint(p.Configure, " ", p.Write, " ", p.Read)
	}
	for _, s := range GetJSON[[]admin.Stream](w.T, w.Node, "/api/v1/streams") {
		is[EntryKey("stream", s.VHost, s.Name)] = fmt.Sprint(s.Incarnation, s.FirstOffset, s.NextOffset, s.Arguments)
		if s.StoredOffsets+s.Sequences == 0 {
			continue
		}
		for _, r := range GetJSON[[]reference](w.T, w.Node, "/api/v1/streams/"+InPath(s.VHost)+"/"+InPath(s.Name)+"/tracking") {
			is[EntryKey(r.Kind, s.VHost, s.Name, admin.Exact(r.Reference, r.Base64))] = fmt.Sprint(r.Value)
		}
	}
	for _, s := range GetJSON[[]admin.SuperStream](w.T, w.Node, "/api/v1/super-streams") {
		is[EntryKey("super", s.VHost, s.Name)] = fmt.Sprint(s.Created, len(s.Partitions))
	}
	for _, m := range GetJSON[admin.Cluster](w.T, w.Node, "/api/v1/cluster").Members {
		is[EntryKey("node", m.Node)] = fmt.Sprint(m.State, m.Draining, m.Leaving)
	}
	for _, c := range GetJSON[admin.Across[admin.Connection]](w.T, w.Node, "/api/v1/connections").Items {
		is[EntryKey("connection", c.Name)] = c.Node
	}
	login := w.Node.Request("GET", "/api/v1/status", nil, harness.As("bob", "bobs"))
	harness.Must(w.T, login.Err)
	is[EntryKey("password", "bob")] = fmt.Sprint(login.Status)
	return is
}

// reference is an admin.Reference without what changes by itself.
type reference struct {
	Reference string `json:"reference"`
	Base64    []byte `json:"reference_base64"`
	Kind      string `json:"kind"`
	Value     uint64 `json:"value"`
}

// Changed lists what differs between two contents, by key.
func Changed(before, after map[string]string) []string {
	all := maps.Clone(before)
	maps.Copy(all, after)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(k string) bool {
		was, had := before[k]
		is, has := after[k]
		return had == has && was == is
	})
}
