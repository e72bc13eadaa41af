//go:build cases

package management

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
)

// tenantsTest is a node with the virtual hosts shop and vault. Bob has a permission in
// shop alone, and eve in both.
type tenantsTest struct {
	*testing.T
	node *harness.Node
}

func startTenants(t *testing.T, args ...string) *tenantsTest {
	t.Helper()
	w := &tenantsTest{t, harness.Start(t, args...)}
	for _, vhost := range []string{"shop", "vault"} {
		w.do("POST", "/api/v1/vhosts", map[string]any{"name": vhost})
		w.do("POST", "/api/v1/streams", map[string]any{"vhost": vhost, "name": vhost + "-orders"})
	}
	w.user("bob", "management", "shop")
	w.user("eve-vault", "", "shop", "vault")
	return w
}

// do sends a change to the node as guest.
func (w *tenantsTest) do(method, path string, body any) {
	w.Helper()
	harness.Must(w.T, w.node.Request(method, path, body).Failure())
}

// user makes a user with its name for a password.
func (w *tenantsTest) user(name, tag string, vhosts ...string) {
	w.Helper()
	tags := []string{}
	if tag != "" {
		tags = append(tags, tag)
	}
	w.do("POST", "/api/v1/users", map[string]any{"name": name, "password": name, "tags": tags})
	for _, vhost := range vhosts {
		w.do("PUT", "/api/v1/permissions/"+url.PathEscape(vhost)+"/"+name, map[string]any{"configure": ".*", "write": ".*", "read": ".*"})
	}
}

// ask calls one of the node's HTTP ports as a user.
func (w *tenantsTest) ask(user, method, address string) (int, string) {
	w.Helper()
	answer := w.node.Request(method, address, nil, harness.As(user, user))
	harness.Must(w.T, answer.Err)
	return answer.Status, answer.Body
}

// connect opens a connection that ends with the test.
func (w *tenantsTest) connect(user, vhost string) *client.Conn {
	w.Helper()
	conn, err := client.Dial(w.Context(), client.Config{Addr: w.node.Stream, User: user, Password: user, VirtualHost: vhost, Name: user + " at " + vhost})
	if err != nil {
		w.Fatal(err)
	}
	w.Cleanup(conn.Abort)
	return conn
}

// TestTenants_seeTheirOwn: a user with the tag management asks for everything that
// the API describes. No answer tells of another virtual host or user. With monitoring
// all are shown, and users only to administrators.
func TestTenants_seeTheirOwn(t *testing.T) {
	t.Parallel()
	w := startTenants(t)
	w.user("watcher", "monitoring")
	for _, vhost := range []string{"shop", "vault"} {
		w.do("POST", "/api/v1/super-streams", map[string]any{"vhost": vhost, "name": vhost + "-sales", "partitions": 1})
	}
	w.connect("bob", "shop")
	w.connect("eve-vault", "vault")

	text, err := w.node.Get("/api/v1/openapi.yaml")
	var api struct {
		Paths map[string]map[string]yaml.Node `yaml:"paths"`
	}
	if err == nil {
		err = yaml.Unmarshal(text, &api)
	}
	if err != nil {
		t.Fatal(err)
	}
	// The description leaves out the console's private calls.
	for _, path := range []string{"nodes", "events", "history", "streams", "streams/{vhost}/{stream}/history", "streams/{vhost}/{stream}/messages"} {
		api.Paths["/console/"+path] = api.Paths["/api/v1/streams"]
	}
	fill := func(path, vhost string) string {
		return w.node.HTTP + strings.NewReplacer("{vhost}", vhost, "{stream}", vhost+"-orders", "{super}", vhost+"-sales", "{node}", w.node.Name, "{profile}", "cmdline").Replace(path)
	}
	asked := 0
	for path, methods := range api.Paths {
		get, ok := methods["get"]
		var operation struct {
			Security []any `yaml:"security"`
		}
		if err := get.Decode(&operation); !ok || err != nil || operation.Security != nil {
			continue
		}
		asked++
		status, theirs := w.ask("bob", "GET", fill(path, "vault"))
		if !strings.Contains(path, "{vhost}") {
			if strings.Contains(theirs, "vault") {
				t.Errorf("GET %s tells bob of others: %d %s", path, status, theirs)
			}
			continue
		}
		// A virtual host of others is answered like one that does not exist.
		if other, none := w.ask("bob", "GET", fill(path, "nosuch")); other != status || none != strings.ReplaceAll(theirs, "vault", "nosuch") {
			t.Errorf("GET %s tells others' from none: %d %s and %d %s", path, status, theirs, other, none)
		}
	}
	if asked < 15 {
		t.Errorf("only %d calls were made", asked)
	}
	if status, text := w.ask("bob", "GET", w.node.Management+"/api/connections"); strings.Contains(text, "vault") || !strings.Contains(text, "bob") {
		t.Errorf("the management port shows bob %d %s", status, text)
	}
	for _, row := range []struct {
		user, path string
		status     int
		shows      string
	}{
		{"bob", "/api/v1/streams", 200, "shop-orders"},
		{"bob", "/api/v1/super-streams", 200, "shop-sales"},
		{"bob", "/api/v1/exchanges", 200, "shop-sales"},
		{"bob", "/api/v1/bindings", 200, "shop-sales-0"},
		{"bob", "/api/v1/connections", 200, "bob at shop"},
		{"bob", "/", 200, "Millrace"},
		{"bob", "/api/v1/users", 403, "administrator"},
		{"bob", "/debug/pprof/heap", 403, "administrator"},
		{"watcher", "/api/v1/streams", 200, "vault-orders"},
		{"watcher", "/api/v1/connections", 200, "eve-vault"},
		{"watcher", "/api/v1/status", 200, "data_dir"},
		{"watcher", "/api/v1/users", 403, "administrator"},
		{"watcher", "/api/v1/permissions", 403, "administrator"},
		{"guest", "/api/v1/users", 200, "eve-vault"},
	} {
		if status, text := w.ask(row.user, "GET", w.node.HTTP+row.path); status != row.status || !strings.Contains(text, row.shows) {
			t.Errorf("%s at %s: %d %s, want %d with %q", row.user, row.path, status, text, row.status, row.shows)
		}
	}
}

// TestTenants_metricsByLogin: where metrics need a login, tenants see those of their own
// streams, and health checks still answer everybody.
func TestTenants_metricsByLogin(t *testing.T) {
	t.Parallel()
	w := startTenants(t, "MILLRACE_HTTP__METRICS=login")
	w.user("watcher", "monitoring")
	for _, row := range []struct {
		user, path  string
		status      int
		shows, lack string
	}{
		{"bob", "/metrics/streams", 200, "shop-orders", "vault"},
		{"watcher", "/metrics/streams", 200, "vault-orders", "?"},
		{"watcher", "/metrics", 200, "millrace_streams 2", "?"},
		{"bob", "/metrics", 403, "monitoring", "millrace_streams"},
		{"nobody", "/metrics/streams", 401, "bad_credentials", "orders"},
		{"nobody", "/readyz", 200, "ready", "?"},
	} {
		status, text := w.ask(row.user, "GET", w.node.HTTP+row.path)
		if status != row.status || !strings.Contains(text, row.shows) || strings.Contains(text, row.lack) && row.lack != "?" {
			t.Errorf("%s at %s: %d %s, want %d with %q and without %q", row.user, row.path, status, text, row.status, row.shows, row.lack)
		}
	}
}

// accessListMax is how long a list of users or virtual hosts may take at 10,000 users.
const accessListMax = 300 * time.Millisecond

// TestTenants_manyUsers: lists take a time that grows with the number of users, not
// with its square.
func TestTenants_manyUsers(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	w := &tenantsTest{t, harness.Start(t)}
	const users, workers = 10_000, 64
	transport := &http.Transport{MaxIdleConnsPerHost: workers}
	send := func(method, path, body string) error {
		return w.node.Request(method, path, body, harness.Through(transport)).Failure()
	}
	begin := time.Now()
	var making sync.WaitGroup
	for worker := range workers {
		making.Go(func() {
			var err error
			for i := worker; i < users && err == nil; i += workers {
				err = send("POST", "/api/v1/users", fmt.Sprintf(`{"name": "user-%d"}`, i))
				if err == nil {
					err = send("PUT", fmt.Sprintf("/api/v1/permissions/%%2F/user-%d", i), `{"read": ".*"}`)
				}
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	making.Wait()
	t.Logf("%d users were made in %v", users, time.Since(begin).Round(time.Millisecond))
	for _, path := range []string{"/api/v1/users", "/api/v1/permissions", "/api/v1/vhosts"} {
		begin := time.Now()
		text, err := w.node.Get(path)
		took := time.Since(begin)
		if err != nil || !strings.Contains(string(text), fmt.Sprintf(`"user-%d"`, users-1)) {
			t.Errorf("%s: %v", path, err)
		}
		t.Logf("FIGURE %s with %d users: %d ms; goal %d ms", path, users, took.Milliseconds(), accessListMax.Milliseconds())
		if took > 5*accessListMax {
			t.Errorf("%s took %v", path, took)
		}
	}
}
