//go:build cases

package management

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// run returns the words of a command's output, with single spaces between them.
func (m manager) run(line string) string {
	m.Helper()
	return strings.Join(strings.Fields(m.node.Run(m.T, strings.Fields(line)...).Want(0)), " ")
}

func TestExchanges_routeAndSurvive(t *testing.T) {
	t.Parallel()
	m := manager{t, harness.Start(t), "guest"}
	m.want(201, "PUT exchanges/%2F/events", `{"type": "topic", "arguments": {"alternate-exchange": "amq.fanout", "x-owner": "ada"}}`)
	m.want(204, "PUT exchanges/%2F/events", `{"type": "topic", "arguments": {"alternate-exchange": "amq.fanout"}}`)
	m.want(400, "PUT exchanges/%2F/events", `{"type": "fanout"}`, "exchange_differs")
	m.want(201, "PUT exchanges/%2F/inner", `{"type": "fanout", "internal": true}`)
	m.want(403, "DELETE exchanges/%2F/amq.topic", "")
	m.want(400, "PUT stream/super-streams/%2F/events", `{"partitions": 1}`, "topic exchange")
	for _, name := range []string{"paid", "rest"} {
		m.want(201, "PUT queues/%2F/"+name, streamQueue)
	}
	for path, key := range map[string]string{"events/q/paid": "*.paid", "events/e/inner": "order.#", "inner/q/paid": "", "inner/e/events": "", "amq.fanout/q/rest": ""} {
		m.want(201, "POST bindings/%2F/e/"+path, fmt.Sprintf(`{"routing_key": %q}`, key))
	}
	routes := func(paid, rest int) {
		t.Helper()
		m.want(200, "POST exchanges/%2F/events/publish", messageTo("order.paid"), "true")
		m.want(200, "POST exchanges/%2F/events/publish", messageTo("other"), "true")
		m.get("queues/%2F/paid", fmt.Sprintf(`"messages":%d,`, paid))
		m.get("queues/%2F/rest", fmt.Sprintf(`"messages":%d,`, rest))
	}
	routes(1, 1)
	m.want(403, "POST exchanges/%2F/inner/publish", messageTo(""), "internal")
	m.want(404, "POST exchanges/%2F/none/publish", messageTo(""))
	m.get("exchanges/%2F/events", `"arguments":{"alternate-exchange":"amq.fanout","x-owner":"ada"}`, `"type":"topic"`)
	m.get("exchanges/%2F/inner/bindings/destination", `"destination_type":"exchange","properties_key":"order.%23"`)
	for line, want := range map[string]string{
		"exchange list":            "amq.topic / topic 0 events / topic 2 alternate amq.fanout inner / fanout 2 internal",
		"exchange bindings events": "events / *.paid stream paid events / order.# exchange inner",
	} {
		if got := strings.ReplaceAll(m.run(line), " - ", " "); !strings.HasSuffix(got, want) {
			t.Errorf("%s: %s", line, got)
		}
	}

	exported, folder := m.get("definitions/%2F"), t.TempDir()
	same := func(after string) {
		t.Helper()
		if now := m.get("definitions/%2F"); now != exported {
			t.Errorf("after %s:\n%s, want\n%s", after, now, exported)
		}
	}
	m.run("backup " + folder)
	m.run("stream delete paid --yes")
	m.node.Kill()
	m.node.Restart()
	m.run("stream undelete paid")
	same("an undelete")

	m.want(204, "DELETE bindings/%2F/e/events/e/inner/order.%2523", "")
	m.want(204, "DELETE exchanges/%2F/events", "")
	m.want(204, "POST definitions/%2F", exported)
	same("an import")

	m.run("restore --only events --into-vhost part " + folder)
	if got := m.run("exchange bindings --vhost part"); !strings.HasSuffix(got, "DESTINATION events part *.paid stream paid") {
		t.Errorf("the part: %s", got)
	}
	m = manager{t, harness.Start(t, "--definitions-file", rig.WriteFile(t, "definitions.json", exported)), "guest"}
	same("a start with definitions.file")
	m = manager{t, harness.Start(t), "guest"}
	m.run("restore " + folder)
	same("a restore")
	routes(2, 2)
}

func TestExchanges_publishFollowsCopiesAndPolicies(t *testing.T) {
	t.Parallel()
	m := manager{t, harness.Start(t), "guest"}
	for _, name := range []string{"a", "b", "rest"} {
		m.want(201, "PUT queues/%2F/"+name, streamQueue)
		m.want(201, "POST bindings/%2F/e/amq.topic/q/"+name, fmt.Sprintf(`{"routing_key": %q}`, name))
	}
	const call, message = "POST exchanges/%2F/amq.topic/publish", `{"routing_key": "k", "payload": "p", "payload_encoding": "string", "properties": {"headers": %s}}`
	m.want(200, call, fmt.Sprintf(message, `{"CC": ["a"], "BCC": ["b"]}`), "true")
	m.want(400, call, fmt.Sprintf(message, `{"CC": "a"}`), "must be an array")
	m.want(200, call, messageTo("k"), "false")
	if n, err := m.node.Metric("/metrics", `millrace_unroutable_messages_total{outcome="returned"}`); n != 1 {
		t.Errorf("%v messages are counted as returned: %v", n, err)
	}
	m.want(201, "POST bindings/%2F/e/amq.fanout/q/rest", "{}")
	m.want(201, "PUT policies/%2F/ae", `{"pattern": "topic", "apply-to": "exchanges", "definition": {"alternate-exchange": "amq.fanout"}}`)
	m.get("exchanges/%2F/amq.topic", `"policy":"ae"`)
	m.want(200, call, messageTo("k"), "true")
	m.send("PUT topic-permissions/%2F/guest", `{"exchange": "amq.topic", "write": "^[ka]$", "read": ""}`)
	m.want(403, call, fmt.Sprintf(message, `{"CC": ["a"], "BCC": ["b"]}`), `topic \"b\"`)
	for _, name := range []string{"a", "b", "rest"} {
		m.get("queues/%2F/"+name, `"messages":1,`)
	}
}

func TestExchanges_publishKeepsAllProperties(t *testing.T) {
	t.Parallel()
	m := manager{t, harness.Start(t), "guest"}
	m.want(201, "PUT queues/%2F/s", streamQueue)
	const call, message = "POST exchanges/%2F/amq.default/publish", `{"routing_key": "s", "payload": "p", "payload_encoding": "string", "properties": %s}`
	m.want(400, call, fmt.Sprintf(message, `{"user_id": "ada"}`), "user_id")
	m.want(400, call, fmt.Sprintf(message, `{"priority": "high"}`), "priority")
	m.want(200, call, fmt.Sprintf(message, `{"user_id": "guest", "app_id": "shop", "type": "order", "priority": "", "headers": [["x-list", [1]]]}`))
	got := m.node.Run(t, "consume", "s", "--offset", "first", "--count", "1", "-o", "json").Want(0)
	for _, want := range []string{`"user_id":"guest"`, `"group_id":"shop"`, `"x-basic-type":"order"`, `"x-list":[1]`} {
		if !strings.Contains(got, want) {
			t.Errorf("V2: %s lacks %s", got, want)
		}
	}
}
