package goclient

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

const confinedTenant = `{
	"vhosts": [{"name": "shop"}],
	"users": [{"name": "acme", "password": "secret", "tags": "management"}],
	"permissions": [{"user": "acme", "vhost": "shop", "configure": ".*", "write": ".*", "read": ".*"}],
	"topic_permissions": [{"user": "acme", "vhost": "shop", "exchange": "amq.topic", "write": "^{username}\\.", "read": "^acme\\."}],
	"queues": [{"name": "inbox", "vhost": "shop", "type": "stream"}]}`

// tenantNode is a node that gets the definitions of confinedTenant.
type tenantNode struct {
	t *testing.T
	*harness.Node
}

func startTenantNode(t *testing.T) tenantNode {
	return tenantNode{t, harness.Start(t, "--amqp-addr", "127.0.0.1:0")}
}

func (n tenantNode) run(line string) {
	n.t.Helper()
	rig.WantCommand(n.t, n.Node, line, 0, "")
}

func (n tenantNode) importText(definitions string) {
	n.t.Helper()
	path := filepath.Join(n.t.TempDir(), "definitions.json")
	must(0, os.WriteFile(path, []byte(definitions), 0o600))
	n.run("import definitions " + path)
}

func (n tenantNode) dial(vhost string) *amqp.Connection {
	conn := must(amqp.Dial("amqp://acme:secret@" + n.AMQP + "/" + vhost))
	n.t.Cleanup(func() { _ = conn.Close() }) // the node may have stopped
	return conn
}

// manage calls the management port, and checks the status.
func (n tenantNode) manage(status int, login, call, body string) string {
	n.t.Helper()
	method, path, _ := strings.Cut(call, " ")
	user, password, _ := strings.Cut(login, ":")
	return n.Request(method, n.Management+"/api/"+path, body, harness.As(user, password)).Want(n.t, status)
}

// wantConfined tries each way to use a key, with the tenant's own key and with another's.
func (n tenantNode) wantConfined(when, vhost string) {
	n.t.Helper()
	conn := n.dial(vhost)
	for way, use := range map[string]func(key string) int{
		"publish": func(key string) int { return sendOne(n.t, conn, "amq.topic", key, amqp.Publishing{}) },
		"bind": func(key string) int {
			return amqpCodeOf(must(conn.Channel()).QueueBind("inbox", key, "amq.topic", false, nil))
		},
		"unbind": func(key string) int {
			return amqpCodeOf(must(conn.Channel()).QueueUnbind("inbox", key, "amq.topic", nil))
		},
		"bind an exchange": func(key string) int {
			return amqpCodeOf(must(conn.Channel()).ExchangeBind("amq.fanout", key, "amq.topic", false, nil))
		},
	} {
		if own, other := use("acme.eu"), use("#"); own != 0 || other != amqp.AccessRefused {
			n.t.Errorf("%s, %s gives %d for the own key, and %d for #", when, way, own, other)
		}
	}
	for path, status := range map[string]int{"exchanges/" + vhost + "/amq.topic/publish": 200, "bindings/" + vhost + "/e/amq.topic/q/inbox": 201} {
		n.manage(status, "acme:secret", "POST "+path, `{"routing_key": "acme.us", "payload": "", "payload_encoding": "string", "properties": {}}`)
		n.manage(403, "acme:secret", "POST "+path, `{"routing_key": "#", "payload": "", "payload_encoding": "string", "properties": {}}`)
	}
}

func TestTopicPermissions_surviveExportAndBackup(t *testing.T) {
	first, folder := startTenantNode(t), t.TempDir()
	first.importText(confinedTenant)
	first.wantConfined("after an import", "shop")
	first.run("backup " + folder)

	imported := startTenantNode(t)
	imported.importText(first.manage(200, "guest:guest", "GET definitions", ""))
	imported.wantConfined("after an export", "shop")

	restored := startTenantNode(t)
	restored.run("restore " + folder)
	restored.wantConfined("after a restore", "shop")
	restored.run("restore " + folder + " --only-vhost shop --into-vhost copy --accept rights")
	restored.wantConfined("after a restore under another name", "copy")

	restored.run("permission topic set acme shop --exchange amq.topic --read ^newer")
	rig.WantCommand(t, restored.Node, "restore "+folder+" --skip-existing", 0, `topic permission "acme: amq.topic" in "shop": it exists and is kept`)
	rig.WantCommand(t, restored.Node, "permission topic list --of acme --vhost shop", 0, "^newer")
}

func TestTopicPermissions_applyToOpenConnections(t *testing.T) {
	const admin, path = "guest:guest", "topic-permissions/shop/acme"
	n := startTenantNode(t)
	n.importText(confinedTenant)
	conn := n.dial("shop")
	want := func(code int, after string) {
		t.Helper()
		if got := sendOne(t, conn, "amq.topic", "acme.eu", amqp.Publishing{}); got != code {
			t.Errorf("after %s, the same key gives %d, want %d", after, got, code)
		}
	}
	want(0, "the import")
	n.run("permission topic set acme shop --exchange amq.topic --write ^other")
	want(amqp.AccessRefused, "permission topic set")
	n.run("permission topic clear acme shop --exchange amq.topic")
	want(0, "permission topic clear")
	n.manage(404, admin, "GET "+path, "")
	for _, deletion := range []string{path, path + "/amq.topic"} {
		n.manage(201, admin, "PUT "+path, `{"exchange": "amq.topic", "write": "^(?!acme)", "read": ""}`)
		want(amqp.AccessRefused, "a PUT")
		n.manage(204, admin, "PUT "+path, `{"exchange": "events", "write": "", "read": ""}`)
		if list := n.manage(200, admin, "GET users/acme/topic-permissions", ""); !strings.Contains(list, `"write":"^(?!acme)"`) {
			t.Errorf("the list lacks the pattern as it was written: %s", list)
		}
		n.manage(204, admin, "DELETE "+deletion, "")
		want(0, "DELETE "+deletion)
	}
	n.manage(201, admin, "PUT topic-permissions/shop/guest", `{"exchange": "hidden", "write": "", "read": ""}`)
	if list := n.manage(200, "acme:secret", "GET topic-permissions", ""); !strings.Contains(list, "events") || strings.Contains(list, "hidden") {
		t.Errorf("the tenant sees %s, want only its own", list)
	}
	n.manage(400, admin, "PUT "+path, `{"write": "", "read": ""}`)
	rig.WantCommand(t, n.Node, "permission topic set acme shop --exchange amq.direct --write a", 2, "not a topic exchange")
}
