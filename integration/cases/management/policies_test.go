//go:build cases

package management

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A policy that one node takes deletes messages on the others, and outlives a leader.
func TestPolicies_onThreeNodes(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	m := manager{t, c.Nodes[1], "guest"}
	const week = `{"apply-to":"queues","definition":{"max-age":"7D"},"name":"week","pattern":"^(?!tmp-).*","priority":2,"vhost":"/"}`
	m.want(201, "PUT policies/%2F/week", week)
	m.want(204, "PUT policies/%2F/week", week)
	m.get("policies/%2F/week", week)
	m.get("operator-policies", "[]")

	conn := (&tenantsTest{t, c.Nodes[0]}).connect("guest", "/")
	harness.Must(t, conn.Create(t.Context(), "orders", map[string]string{"stream-max-segment-size-bytes": "65536"}))
	for range 3 {
		publish := harness.StartCommand(t, strings.NewReader(strings.Repeat("x", 70_000)), "publish", "orders", "--stream", m.node.Stream)
		if publish.Wait(time.Minute) != 0 {
			t.Fatal(publish.Err())
		}
	}
	if out := m.command(0, "policy", "set", "cap", ".", "--operator", "--max-bytes", "80kB", "--dry-run"); !strings.Contains(out, "deletes 2 messages (140 kB) at once\n") {
		t.Errorf("the dry run says:\n%s", out)
	}
	m.get("queues/%2F/orders", `"policy":"week"`, `"operator_policy":null`, `"effective_policy_definition":{"max-age":"7D"}`, `"messages":3,`)
	m.want(201, "PUT operator-policies/%2F/cap", `{"pattern": "", "definition": {"max-length-bytes": 80000}}`)
	rig.Eventually(t, "the third node deletes two messages", func() bool {
		return rig.GetJSON[admin.Stream](t, m.node, "/api/v1/streams/%2F/orders?node=n3").FirstOffset == 2
	})

	c.Nodes[0].Kill()
	rig.Eventually(t, "the next leader has both limits", func() bool {
		var r admin.Retention
		return m.node.Call("GET", "/api/v1/streams/%2F/orders/retention", nil, &r) == nil && r.MaxBytes == 80_000 && r.MaxAgeMS == 7*86_400_000
	})
}

// A stream keeps and shows up to 1,024 bytes of arguments that have no effect.
func TestManagement_keepsUnknownArguments(t *testing.T) {
	t.Parallel()
	m := manager{t, harness.Start(t), "guest"}
	const declared = `"arguments":{"x-owner":5,"x-queue-type":"stream","x-team":{"name":"a"}}`
	m.want(201, "PUT queues/%2F/http", "{"+declared+"}")
	m.want(204, "PUT queues/%2F/http", streamQueue)
	m.want(400, "PUT queues/%2F/ttl", `{"type": "stream", "arguments": {"x-message-ttl": 5}}`, "x-max-age")
	m.want(400, "PUT stream/super-streams/%2F/ttl", `{"partitions": 1, "arguments": {"x-message-ttl": 5}}`, "x-max-age")
	m.want(400, "PUT queues/%2F/large", `{"type": "stream", "arguments": {"a": "`+strings.Repeat("a", 1024-len(`{"a":""}`)+1)+`"}}`, "1024 bytes")
	m.want(201, "PUT queues/%2F/large", `{"type": "stream", "arguments": {"a": "`+strings.Repeat("a", 1024-len(`{"a":""}`))+`"}}`)
	conn := (&tenantsTest{t, m.node}).connect("guest", "/")
	harness.Must(t, conn.Create(t.Context(), "port", map[string]string{"max-length": "9", "x-max-age": "1s"}))
	harness.Must(t, conn.Create(t.Context(), "dropped", map[string]string{"a": strings.Repeat("a", 1024)}))
	if out := m.command(0, "stream", "describe", "port"); !strings.Contains(out, "without effect: x-max-length=9") {
		t.Errorf("stream describe says:\n%s", out)
	}
	rig.Eventually(t, "the log names the arguments", func() bool {
		return strings.Contains(m.node.Log(), "x-max-length") && strings.Contains(m.node.Log(), "x-owner")
	})
	exported, backup := m.get("definitions"), t.TempDir()
	m.command(0, "backup", backup)
	for _, bringBack := range []func(){func() {}, func() { m.want(204, "POST definitions", exported) }, func() { m.command(0, "restore", backup) }} {
		bringBack()
		m.get("queues/%2F/http", declared)
		m.get("queues/%2F/port", `"arguments":{"x-max-length":"9","x-queue-type":"stream","x-x-max-age":"1s"}`)
		m.want(204, "DELETE queues/%2F/http", "")
		m.want(204, "DELETE queues/%2F/port", "")
		m.send("DELETE queues/%2F/large", "")
		m.send("DELETE queues/%2F/dropped", "")
	}
}

// Tags, limits, descriptions and permissions come back as they were written. Values beyond their
// limits are refused.
func TestManagement_readsBackWhatItWrote(t *testing.T) {
	t.Parallel()
	m := manager{t, harness.Start(t), "guest"}
	const (
		tags     = `"tags":["policymaker","impersonator","management"]`
		limits   = `"limits":{"max-connections":3}`
		patterns = `"configure":"^(?!amq\\.).*","read":".*"`
	)
	m.want(400, "PUT vhosts/shop", `{"description": "`+strings.Repeat("a", 1025)+`"}`, "1024")
	m.want(400, "PUT vhosts/shop", `{"tags": "`+strings.Repeat("a,", 33)+`"}`, "32")
	m.want(201, "PUT vhosts/shop", `{"description": "The shop", "tags": "live,eu", "default_queue_type": "stream"}`)
	m.want(204, "PUT vhosts/shop", "")
	m.want(201, "PUT queues/shop/typeless", "{}")
	m.want(400, "PUT users/ann", `{"limits": {"max-queues": 3}}`, "max-connections")
	m.want(201, "PUT users/ann", `{"password": "ann", `+tags+","+limits+"}")
	m.want(204, "PUT permissions/shop/ann", "{"+patterns+"}")
	exported, backup := m.get("definitions"), t.TempDir()
	m.command(0, "backup", backup)
	for _, bringBack := range []func(){func() {}, func() { m.want(204, "POST definitions", exported) }, func() { m.command(0, "restore", "--accept", "rights", backup) }} {
		bringBack()
		m.get("vhosts/shop?columns=description,tags,default_queue_type", `{"default_queue_type":"stream","description":"The shop","tags":["live","eu"]}`)
		m.get("users/ann", tags, limits)
		m.get("permissions/shop/ann", patterns)
		m.want(204, "DELETE vhosts/shop", "")
		m.want(204, "DELETE users/ann", "")
	}
}

// The file is RabbitMQ's export of the protected virtual host "shop".
func TestDefinitions_ofOneVirtualHost(t *testing.T) {
	t.Parallel()
	const file = "../../../admin/definitions/testdata/vhost-rabbitmq-4.2.5.json"
	m := manager{t, harness.Start(t), "guest"}
	m.importFile(0, []string{file})
	m.get("queues?columns=name,vhost,policy", `[{"name":"orders","policy":"week","vhost":"shop"}]`)
	m.get("vhost-limits/shop", `{"max-queues":50}`)
	m.get("vhosts/shop", `"default_queue_type":"stream"`, `"description":"The shop"`)
	m.want(412, "DELETE vhosts/shop", "", "protected")
	m.command(0, "stream", "delete", "orders", "--vhost", "shop", "--yes")
	if err := m.node.Call("DELETE", "/api/v1/vhosts/shop?now=true", nil, nil); err == nil {
		t.Error("a protected virtual host is deleted for good")
	}
	m.command(0, "stream", "undelete", "orders", "--vhost", "shop")
	m.want(204, "DELETE vhosts/shop/deletion/protection", "")
	m.want(204, "DELETE vhosts/shop", "")
	m.importFile(0, []string{file, "--into-vhost", "/"})
	m.get("queues?columns=name,vhost,policy", `[{"name":"orders","policy":"week","vhost":"/"}]`)
}
