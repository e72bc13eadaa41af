//go:build cases

package management

import (
	"encoding/json"
	"net/http"
	"net/url"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// An operator's DELETE closes the client's connection and removes it from the list.
func TestNode_managementClosesSockets(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	conn := rig.Dial(t, n)
	defer conn.Close()
	list := func() (names []string) {
		t.Helper()
		var all []struct {
			Name             string            `json:"name"`
			ClientProperties map[string]string `json:"client_properties"`
		}
		if err := json.Unmarshal(manage(t, n, http.MethodGet, "/api/connections/", http.StatusOK), &all); err != nil {
			t.Fatal(err)
		}
		for _, c := range all {
			if c.ClientProperties["connection_name"] != "integration" {
				t.Errorf("connection_name is %q", c.ClientProperties["connection_name"])
			}
			names = append(names, c.Name)
		}
		return names
	}
	names := list()
	if len(names) != 1 {
		t.Fatalf("connections: %v", names)
	}
	path := "/api/connections/" + url.PathEscape(names[0])
	manage(t, n, http.MethodGet, path, http.StatusOK)
	manage(t, n, http.MethodDelete, path, http.StatusNoContent)
	select {
	case <-conn.Done():
	case <-time.After(rig.UsableWithin):
		t.Fatal("the socket is still open")
	}
	rig.Eventually(t, "the connection leaves the list", func() bool { return len(list()) == 0 })
	manage(t, n, http.MethodGet, path, http.StatusNotFound)
}

// TestNode_newVirtualHostIsOpenAtOnce: a client may open what it just created,
// without a permission call in between.
func TestNode_newVirtualHostIsOpenAtOnce(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	manage(t, n, http.MethodPut, "/api/vhosts/new%2Fone", http.StatusCreated)
	cfg := client.Config{Addr: n.Stream, VirtualHost: "new/one"}
	conn, err := client.Dial(t.Context(), cfg)
	if err != nil {
		t.Fatalf("open the new virtual host: %v", err)
	}
	if err := conn.Create(t.Context(), "orders", nil); err != nil {
		t.Errorf("create in the new virtual host: %v", err)
	}
	conn.Close()
	manage(t, n, http.MethodDelete, "/api/vhosts/new%2Fone", http.StatusNoContent)
	if conn, err := client.Dial(t.Context(), cfg); err == nil {
		conn.Close()
		t.Error("a deleted virtual host can be opened")
	}
}

// manage calls the management port as guest and wants the status.
func manage(t *testing.T, n *harness.Node, method, path string, want int) []byte {
	t.Helper()
	return []byte(n.Request(method, n.Management+path, nil).Want(t, want))
}
