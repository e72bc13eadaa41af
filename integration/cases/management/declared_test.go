//go:build cases

package management

import (
	"testing"

	"github.com/millrace/millrace/integration/harness"
)

// command runs a command against the node, and checks its exit code.
func (m manager) command(code int, args ...string) string {
	m.Helper()
	outcome := m.node.Run(m.T, args...)
	outcome.Want(code)
	return outcome.Text()
}

// Terraform replaces a queue whose arguments differ from what it declared.
func TestManagement_argumentsStayAsDeclared(t *testing.T) {
	t.Parallel()
	const (
		declared = `"arguments":{"x-max-age":"7D","x-max-length-bytes":1000000,"x-queue-type":"stream"}`
		changed  = `{"max-age":"14D","max-length-bytes":null}`
	)
	m := manager{t, harness.Start(t), "guest"}
	m.want(201, "PUT queues/%2F/orders", "{"+declared+"}")
	m.get("queues/%2F/orders", `"effective_policy_definition":{}`)
	m.command(0, "stream", "retention", "orders", "--set", "max-age=14D", "--set", "max-bytes=none")
	exported := m.get("definitions", declared, `"millrace_retention":`+changed)
	backup := t.TempDir()
	m.command(0, "backup", backup)

	for _, bringBack := range []func(){
		func() {},
		func() { m.want(204, "POST definitions", exported) },
		func() { m.command(0, "restore", backup) },
	} {
		bringBack()
		m.get("queues/%2F/orders", declared, `"effective_policy_definition":`+changed)
		m.want(204, "PUT queues/%2F/orders", "{"+declared+"}")
		m.want(204, "DELETE queues/%2F/orders", "")
	}
}

// RabbitMQ passes over a policy that has a key which streams lack.
func TestDefinitions_policiesForQueuesOnly(t *testing.T) {
	t.Parallel()
	m := manager{t, harness.Start(t), "guest"}
	m.send("POST definitions", `{"queues": [{"name": "audit", "type": "stream"}, {"name": "events", "type": "stream"}], "policies": [
		{"name": "all", "pattern": ".*", "priority": 10, "definition": {"max-length-bytes": 200000, "overflow": "reject-publish"}},
		{"name": "month", "pattern": "^events$", "priority": 1, "definition": {"max-age": "30D"}}]}`)
	m.get("queues/%2F/audit", `"arguments":{"x-queue-type":"stream"}`, `"effective_policy_definition":{}`)
	m.get("queues/%2F/events", `"effective_policy_definition":{"max-age":"30D"}`)
}
