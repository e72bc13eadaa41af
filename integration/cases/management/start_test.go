//go:build cases

package management

import (
	"os"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

const startDefinitions = `{
"vhosts": [{"name": "shop"}],
"users": [{"name": "app", "password": "first", "tags": "monitoring"}],
"permissions": [{"user": "app", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}],
"policies": [{"vhost": "shop", "name": "week", "pattern": ".*", "definition": {"max-age": "7D"}}],
"queues": [{"name": "events", "vhost": "shop", "type": "stream"}, {"name": "orders", "vhost": "/", "type": "stream"}, {"name": "tasks", "vhost": "/", "type": "quorum"}]
}`

// Three new nodes import one file at the same time. A restart then adds what the file has gained,
// and undoes nothing that protects messages or logins.
func TestStart_definitionsFile(t *testing.T) {
	t.Parallel()
	file := rig.WriteFile(t, "definitions.json", "\ufeff"+strings.ReplaceAll(startDefinitions, "\n", "\r\n"))
	c := harness.StartCluster(t, 3, "MILLRACE_DEFINITIONS__FILE="+file)
	for _, n := range c.Nodes {
		m := manager{t, n, "guest"}
		m.get("policies/shop/week", `"7D"`)
		m.get("queues/shop/events", `"max-age":"7D"`)
		if log := n.Log(); strings.Count(log, "definition left out") != 1 || !strings.Contains(log, "name=tasks") {
			t.Errorf("%s must report the quorum queue, and nothing else", n.Name)
		}
	}
	m := manager{t, c.Nodes[0], "guest"}
	if replicas := m.command(0, "replica", "list", "orders", "-o", "csv"); strings.Count(replicas, "\n") != 1+3 {
		t.Errorf("the stream must begin on all founders:\n%s", replicas)
	}
	m.command(0, "MILLRACE_PASSWORD=first", "stream", "list", "--user", "app")
	m.command(0, "MILLRACE_NEW_PASSWORD=second", "user", "passwd", "app")
	m.command(0, "permission", "set", "app", "--read", "^orders$")

	changed := strings.NewReplacer(
		`"tasks", "vhost": "/", "type": "quorum"`, `"audit", "vhost": "/", "type": "stream"`,
		`"policies": [`, `"policies": [{"vhost": "/", "name": "short", "pattern": "^orders$", "definition": {"max-age": "77s"}}, `,
	).Replace(startDefinitions)
	harness.Must(t, os.WriteFile(file, []byte(changed), 0o600))
	m.node.Stop()
	m.node.Restart()
	m.get("queues/%2F/audit")
	m.command(0, "MILLRACE_PASSWORD=second", "stream", "list", "--user", "app")
	m.get("permissions/%2F/app", `"read":"^orders$"`)
	if described := m.command(0, "stream", "describe", "orders", "-o", "json"); strings.Contains(described, "77s") {
		t.Errorf("the start has shortened the retention:\n%s", described)
	}
	if log := m.node.LogSinceStart(); !strings.Contains(log, "--accept retention") || strings.Count(log, "the cluster differs") != 2 {
		t.Error("the log must name the policy, the user and the permission")
	}
	m.node.Run(t, "permission", "clear", "app").Want(0, "creates the permission again")
	m.node.Run(t, "user", "delete", "app", "--yes").Want(0, "creates the user again")
}

func TestStart_definitionsGiveGuestAPassword(t *testing.T) {
	t.Parallel()
	file := rig.WriteFile(t, "definitions.json", `{"users": [{"name": "guest", "password": "other"}]}`)
	m := manager{t, harness.Start(t, "MILLRACE_DEFINITIONS__FILE="+file), "guest"}
	m.command(0, "MILLRACE_PASSWORD=other", "user", "list")
	if strings.Contains(m.node.Log(), "guest/guest") {
		t.Error("the ready line offers a login that does not work")
	}

	m.node.Stop()
	harness.Must(t, os.WriteFile(file, []byte("{\n]"), 0o600))
	if m.node.TryRestart() == nil || !strings.Contains(m.node.LogSinceStart(), "definitions.json, line 2") {
		t.Error("a broken file must stop the start, and be named")
	}
}
