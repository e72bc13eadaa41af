//go:build cases

package upgrades

import (
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/wire"
)

// prepareGuards gives a cluster a connected consumer, an idle one, and a user with the tag resume.
func prepareGuards(t *testing.T, n *harness.Node) {
	n.Run(t, "stream", "create", "orders").Want(0)
	n.Run(t, "super", "create", "sales", "--partitions", "2").Want(0)
	harness.Must(t, n.Call("POST", "/api/v1/users", admin.NewUser{Name: "tool", Tags: []string{"resume"}}, nil))
	for _, stream := range []string{"orders", "sales-0", "sales-1"} {
		n.Publish(t, stream, []byte("a"), []byte("b"), []byte("c"))
		for _, name := range []string{"busy", "idle"} {
			n.Run(t, "tracking", "set", stream, name, "2").Want(0)
		}
	}
	conn, err := client.Dial(t.Context(), client.Config{Addr: n.Stream})
	harness.Must(t, err)
	t.Cleanup(conn.Abort)
	for _, stream := range []string{"orders", "sales-1"} {
		_, err = conn.Subscribe(t.Context(), client.ConsumerConfig{
			Stream: stream, Offset: wire.OffsetSpec{Type: wire.OffsetFirst}, Properties: map[string]string{"name": "busy"}, Deliver: func(*client.Delivery) {},
		})
		harness.Must(t, err)
	}
}

// Release 0.6 had the guards in its command line. Either command line meets the same guards, with the same
// exit codes, on either cluster.
func TestGuards_acrossReleases(t *testing.T) {
	harness.LongCase(t)
	current, err := harness.Binary()
	harness.Must(t, err)
	for _, row := range []struct {
		name, program string
		start         func(testing.TB, int, ...string) *harness.Cluster
	}{
		{"0.6 alone", harness.Release06.Binary(t), harness.Release06.StartCluster},
		{"old command line", harness.Release06.Binary(t), harness.StartCluster},
		{"old nodes", current, harness.Release06.StartCluster},
		{"current alone", current, harness.StartCluster},
	} {
		t.Run(row.name, func(t *testing.T) {
			n := row.start(t, 2).Nodes[0]
			prepareGuards(t, n)
			for _, step := range []struct {
				line   string
				exit   int
				prints string
			}{
				{"tracking set orders busy 0 --yes", 4, "is connected"},
				{"tracking set orders busy 0 --dry-run", 4, "is connected"},
				{"tracking copy orders idle busy --yes", 4, "is connected"},
				{"tracking delete orders busy", 4, "is connected"},
				{"tracking set sales busy first --yes", 4, "is connected"},
				{"tracking delete sales busy --yes", 4, "is connected"},
				{"tracking get sales-0 busy -o json", 0, `"value": 2`},
				{"tracking set orders busy 0 --yes --force", 0, "from 2 to 0"},
				{"tracking delete sales busy --yes --force", 0, "in 2 partitions"},
				{"tracking delete orders idle --dry-run", 0, "would delete"},
				{"tracking delete orders idle", 2, ""},
				{"tracking set orders idle 9 --yes", 0, "beyond the end"},
				{"tracking set orders typo 1", 0, "had no stored offset"},
				{"stream retention sales --set max-age=9d --yes", 0, "sales-1"},
				{"stream trim sales --all --dry-run", 0, "sales-1: would delete"},
				{"user tags tool", 7, "tag resume"},
				{"user delete tool", 2, ""},
				{"user tags tool --force", 0, "none"},
				{"cluster remove n2", 2, ""},
				{"node drain n2", 0, "is up, draining"},
				{"node drain n1", 7, "all nodes but n1"},
				{"node drain n1 --force", 0, "is up, draining"},
			} {
				command := exec.Command(row.program, strings.Fields(step.line)...)
				command.Env = append(os.Environ(), "MILLRACE_ADDR="+n.HTTP)
				out, _ := command.CombinedOutput()
				if exit := command.ProcessState.ExitCode(); exit != step.exit || !strings.Contains(string(out), step.prints) {
					t.Errorf("%s exits with %d, want %d and %q:\n%s", step.line, exit, step.exit, step.prints, out)
				}
			}
		})
	}
}

// A new node passes no dry run on to a stream's leader of release 0.6 in a place where that ignores it.
func TestGuards_dryRunsInAMixedCluster(t *testing.T) {
	harness.LongCase(t)
	c := harness.Release06.StartCluster(t, 3)
	old, upgraded := c.Nodes[0], c.Nodes[2]
	upgraded.Stop()
	harness.Must(t, upgraded.TryUpgrade())
	prepareGuards(t, old)
	old.Run(t, "replica", "transfer", "orders", "n1").Want(0)
	changes := func() string { return old.Run(t, "events", "-o", "json").Want(0) }
	before := changes()
	const orders = "streams/%2F/orders"
	for _, row := range []struct {
		call   string
		body   map[string]any
		status int
	}{
		{"POST " + orders + "/trim", map[string]any{"all": true}, http.StatusOK},
		{"PUT streams/%2F/sales/tracking/idle", map[string]any{"at": "first"}, http.StatusOK},
		{"DELETE streams/%2F/sales/tracking/idle", map[string]any{}, http.StatusOK},
		{"POST super-streams/%2F/sales/grow", map[string]any{"partitions": 3}, http.StatusConflict},
		{"PUT " + orders + "/tracking/idle", map[string]any{"offset": 0}, http.StatusOK},
		{"DELETE " + orders + "/tracking/idle", map[string]any{}, http.StatusOK},
		{"POST " + orders + "/tracking/copy", map[string]any{"from": "idle", "to": "new"}, http.StatusOK},
		{"POST " + orders + "/tracking/expire", map[string]any{"older_than_ms": 1}, http.StatusOK},
		{"POST " + orders + "/retention/run", map[string]any{}, http.StatusBadRequest},
		{"POST " + orders + "/repair", map[string]any{}, http.StatusBadRequest},
		{"DELETE " + orders, map[string]any{}, http.StatusOK},
		{"PUT cluster/members/n1/drain", map[string]any{}, http.StatusOK},
		{"DELETE cluster/members/n2", map[string]any{}, http.StatusOK},
		{"POST cluster/replicas", map[string]any{"stream": "orders", "wanted": 2}, http.StatusOK},
		{"PUT users/tool/tags", map[string]any{"tags": []string{}}, http.StatusOK},
	} {
		method, path, _ := strings.Cut(row.call, " ")
		inQuery := upgraded.Request(method, "/api/v1/"+path+"?dry_run=true", row.body)
		row.body["dry_run"] = true
		for _, answer := range []harness.Answer{inQuery, upgraded.Request(method, "/api/v1/"+path, row.body)} {
			if answer.Status != row.status {
				t.Errorf("%s: %d %s", row.call, answer.Status, answer.Body)
			}
		}
	}
	if answer := upgraded.Request("DELETE", "/api/v1/"+orders+"/tracking/busy?accept=", nil); answer.Status != http.StatusPreconditionFailed {
		t.Errorf("the new node does not see the consumer of an old one: %d %s", answer.Status, answer.Body)
	}
	if after := changes(); after != before {
		t.Errorf("the audit log was\n%s\nand is\n%s", before, after)
	}
	old.Run(t, "stream", "describe", "orders").WantData("V28", "Messages     3 ")
	old.Run(t, "tracking", "get", "orders", "idle", "-o", "json").WantData("V13", `"value": 2`)
}
