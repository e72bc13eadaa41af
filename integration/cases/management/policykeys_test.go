//go:build cases

package management

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

func TestPolicies_shapeNewStreams(t *testing.T) {
	t.Parallel()
	m := manager{t, harness.Start(t), "guest"}
	m.want(201, "PUT queues/%2F/older", streamQueue)
	m.want(201, "PUT policies/%2F/small", `{"pattern": "", "definition": {"max-length-bytes": 200000, "stream-max-segment-size-bytes": 70000, "initial-cluster-size": 1}}`)
	m.want(201, "PUT queues/%2F/new", streamQueue)
	m.want(204, "PUT queues/%2F/new", streamQueue)
	m.want(201, "PUT stream/super-streams/%2F/super", `{"partitions": 1}`)
	m.want(201, "PUT queues/%2F/own", `{"type": "stream", "arguments": {"x-stream-max-segment-size-bytes": 90000}}`)
	m.get("queues/%2F/new", `"arguments":{"x-queue-type":"stream"}`)
	stream := func(name string) admin.Stream {
		return rig.GetJSON[admin.Stream](t, m.node, "/api/v1/streams/%2F/"+name)
	}
	for range 8 {
		m.want(200, "POST exchanges/%2F/amq.default/publish", `{"routing_key": "new", "payload_encoding": "string", "payload": "`+strings.Repeat("x", 60_000)+`"}`)
	}
	rig.Eventually(t, "the limit deletes the oldest segment", func() bool { return stream("new").FirstOffset > 0 })

	backup := t.TempDir()
	m.command(0, "backup", backup)
	for _, when := range []string{"at first", "after a restore"} {
		for name, segment := range map[string]string{"older": "", "new": "70000", "super-0": "70000", "own": "90000"} {
			if s := stream(name); s.Arguments["stream-max-segment-size-bytes"] != segment || (s.WantedReplicas == 1) != (name != "older") {
				t.Fatalf("%s, %s has %v and wants %d replicas", when, name, s.Arguments, s.WantedReplicas)
			}
		}
		if when == "at first" {
			m.node = harness.Start(t)
			m.command(0, "restore", backup)
		}
	}
}

func TestPolicies_keysWithoutEffect(t *testing.T) {
	t.Parallel()
	m := manager{t, harness.Start(t), "guest"}
	m.want(400, "PUT policies/%2F/p", `{"pattern": "", "definition": {"maxage": "1h"}}`, "maxage")
	m.want(400, "PUT policies/%2F/p", `{"pattern": "", "definition": {"alternate-exchange": 1}}`, "name of an exchange")
	m.want(400, "PUT policies/%2F/p", `{"pattern": "", "apply-to": "exchanges", "definition": {"max-age": "soon"}}`, "soon")
	m.want(400, "PUT operator-policies/%2F/p", `{"pattern": "", "definition": {"initial-cluster-size": 1}}`, "operator policy")
	m.want(201, "PUT policies/%2F/queues", `{"pattern": "", "definition": {"message-ttl": 5, "dead-letter-exchange": "x", "consumer-timeout": 5}}`)

	file := rig.WriteFile(t, "definitions.json", `{"policies": [{"name": "p", "pattern": "", "definition": {"maxage": "1h", "federation-upstream": "eu"}}]}`)
	if out := m.command(1, "import", "definitions", file); !strings.Contains(out, "maxage") || !strings.Contains(out, "no federation") {
		t.Errorf("the import says:\n%s", out)
	}
	backup := t.TempDir()
	m.command(0, "backup", backup)
	m.want(204, "DELETE policies/%2F/p", "")
	m.command(0, "restore", backup)
	advice := rig.AwaitProblem(t, m.node, "policy_keys_idle")
	if want := `: "p" in "/" has "federation-upstream" "maxage"`; !strings.HasSuffix(advice.Text, want) {
		t.Errorf("the advice is %q", advice.Text)
	}
	m.want(204, "DELETE policies/%2F/p", "")
	advice.Ends()

	// A copy keeps an argument that a declaration may not have, and the stream's program may repeat it.
	const ttl = `"durable": true, "arguments": {"x-queue-type": "stream", "x-message-ttl": 5000}`
	m.want(204, "POST definitions", `{"queues": [{"vhost": "/", "name": "ttl", `+ttl+`}]}`)
	m.want(204, "PUT queues/%2F/ttl", "{"+ttl+"}")
	advice = rig.AwaitProblem(t, m.node, "arguments_idle")
	advice.Run("stream retention ttl --set max-age=1h", "")
	advice.Ends()
}

func TestManagement_superStreamTakesBothSpellings(t *testing.T) {
	t.Parallel()
	m := manager{t, harness.Start(t), "guest"}
	m.want(201, "PUT stream/super-streams/%2F/s", `{"partitions": 1, "arguments": {"max-age": "1h", "x-max-length-bytes": 5}}`)
	m.get("queues/%2F/s-0", `"arguments":{"x-max-age":"1h","x-max-length-bytes":5,`)
	m.want(201, "PUT queues/%2F/t-0", streamQueue)
	m.want(400, "PUT stream/super-streams/%2F/t", `{"partitions": 1}`, "t-0")
}
