//go:build cases

package management

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// toolCalls are the calls of Telegraf's RabbitMQ input, rabbitmqadmin 2 and KEDA, with the fields
// that each tool needs. A field is PATH:KIND, where the kind is n for a whole number, s for a
// string, b for a truth value, l for a list and o for an object. A list stands for its first item.
var toolCalls = []struct{ tool, path, fields string }{
	{"Telegraf", "overview", "queue_totals.messages:n object_totals.queues:n message_stats.publish:n listeners.protocol:s"},
	{"Telegraf", "nodes", "name:s running:b uptime:n disk_free:n disk_free_limit:n disk_free_alarm:b mem_used:n mem_limit:n mem_alarm:b sockets_used:n"},
	{"Telegraf", "nodes/dev@localhost/memory", "memory.total.rss:n memory.connection_other:n memory.other_system:n"},
	{"Telegraf", "queues", "name:s vhost:s node:s durable:b auto_delete:b consumers:n messages:n messages_ready:n message_bytes:n message_stats.publish:n"},
	{"Telegraf", "exchanges", "name:s vhost:s type:s durable:b auto_delete:b"},
	{"Telegraf", "federation-links", ""},

	{"rabbitmqadmin", "users", "name:s tags:l password_hash:s"},
	{"rabbitmqadmin", "consumers", `consumer_tag:s active:b ack_required:b prefetch_count:n exclusive:b arguments:o consumer_timeout:n queue.name:s
		queue.vhost:s channel_details.number:n channel_details.name:s channel_details.connection_name:s channel_details.node:s
		channel_details.peer_host:s channel_details.peer_port:n channel_details.user:s`},
	{"rabbitmqadmin", "nodes", `uptime:n run_queue:n processors:n os_pid:s fd_total:n proc_total:n rates_mode:s enabled_plugins:l being_drained:b
		rabbitmq_version:s`},
	{"rabbitmqadmin", "nodes/dev@localhost/memory", "memory.strategy:s memory.total.allocated:n memory.total.erlang:n memory.mnesia:n memory.quorum_ets:n"},
	{"rabbitmqadmin", "queues/detailed", "name:s vhost:s type:s durable:b auto_delete:b exclusive:b arguments:o"},
	{"rabbitmqadmin", "connections", "name:s node:s protocol:s user:s connected_at:n client_properties:o"},
	{"rabbitmqadmin", "feature-flags", "name:s desc:s doc_url:s state:s stability:s provided_by:s"},
	{"rabbitmqadmin", "deprecated-features/used", ""},
	{"rabbitmqadmin", "connections/username/guest", "name:s node:s user:s vhost:s"},

	{"KEDA", "queues/%2F/sales-0", "messages:n messages_ready:n messages_unacknowledged:n"},
	{"KEDA", kedaPage + "%5Esales", "items.messages:n page_count:n"},
}

const kedaPage = "queues/%2F?page=1&use_regex=true&pagination=false&page_size=100&name="

// kindAt returns the kind of a nested field, or "".
func kindAt(value any, path []string) string {
	switch value := value.(type) {
	case []any:
		if len(path) == 0 {
			return "l"
		} else if len(value) > 0 {
			return kindAt(value[0], path)
		}
	case map[string]any:
		if len(path) == 0 {
			return "o"
		}
		return kindAt(value[path[0]], path[1:])
	case float64:
		if len(path) == 0 && value >= 0 && value == float64(uint64(value)) {
			return "n"
		}
	case string:
		return "s"
	case bool:
		return "b"
	}
	return ""
}

func TestManagement_callsOfTools(t *testing.T) {
	t.Parallel()
	m := manager{t, harness.Start(t), "guest"}
	m.want(201, "PUT stream/super-streams/%2F/sales", `{"partitions": 1}`)
	_, err := rig.Dial(t, m.node).Subscribe(t.Context(), client.ConsumerConfig{Stream: "sales-0", Offset: wire.FromOffset(0)})
	harness.Must(t, err)
	for _, call := range toolCalls {
		var answer any
		harness.Must(t, json.Unmarshal([]byte(m.get(call.path)), &answer))
		for field := range strings.FieldsSeq(call.fields) {
			if path, want, _ := strings.Cut(field, ":"); kindAt(answer, strings.Split(path, ".")) != want {
				t.Errorf("%s needs %s in %s", call.tool, field, call.path)
			}
		}
	}
	m.get("users/guest", `"password_hash":""`)
	m.want(404, "GET nodes/other/memory", "")

	m.want(201, "PUT vhosts/detailed", "")
	if answer := m.get("queues/detailed"); answer != "[]" {
		t.Errorf("the virtual host detailed has the streams %s", answer)
	}
}

// The client is on another node than the one that is asked.
func TestManagement_tendsTheCluster(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 2)
	m := manager{t, c.Nodes[0], "guest"}
	m.get("version", `"4.3.0"`)
	m.want(204, "PUT feature-flags/stream_queue/enable", "{}")
	m.want(404, "PUT feature-flags/quorum_queue/enable", "{}")
	for _, name := range []string{"a", "b"} {
		m.want(201, "PUT queues/%2F/"+name, streamQueue)
	}
	harness.Must(t, c.AwaitFollowed("a"))
	harness.Must(t, c.AwaitFollowed("b"))
	m.want(200, "POST exchanges/%2F/amq.default/publish", messageTo("a"))
	_, err := rig.Dial(t, c.Nodes[1]).Subscribe(t.Context(), client.ConsumerConfig{Stream: "a", Offset: wire.FromOffset(0), Deliver: func(*client.Delivery) {}})
	harness.Must(t, err)
	const delivered = `"deliver_get":1,`
	rig.Eventually(t, "the delivery is counted", func() bool { return strings.Contains(m.get("overview"), delivered) })

	m.get("connections/username/nobody", "[]")
	m.want(204, "DELETE connections/username/nobody", "")
	m.get("connections/username/guest", `"user":"guest"`)
	m.want(204, "DELETE connections/username/guest", "")
	rig.Eventually(t, "the connection is closed", func() bool { return m.get("connections") == "[]" })
	m.get("queues/%2F/a", `"deliver":1,`, delivered)
	m.get("queues/%2F/b", `"deliver":0,`)

	m.want(204, "POST rebalance/queues", "{}")
	rig.Eventually(t, "each node leads a stream", func() bool { return c.Leader("a") != c.Leader("b") })
}

func TestManagement_checksOfOneNode(t *testing.T) {
	t.Parallel()
	m := manager{t, harness.Start(t, "MILLRACE_STREAM__CONNECTIONS=2"), "guest"}
	port := m.node.Stream[strings.LastIndex(m.node.Stream, ":")+1:]
	for check := range strings.FieldsSeq(`node-is-quorum-critical ready-to-serve-clients is-in-service virtual-hosts
		below-node-connection-limit protocol-listener/stream protocol-listener/Stream,http port-listener/` + port) {
		m.get("health/checks/"+check, `{"status":"ok"}`)
	}
	m.want(503, "GET health/checks/port-listener/1", "", `"status":"failed"`, "port 1")
	m.want(400, "GET health/checks/port-listener/65536", "")
	m.want(503, "GET health/checks/protocol-listener/stream,amqp", "", "amqp")
	rig.Dial(t, m.node)
	rig.Dial(t, m.node)
	m.want(503, "GET health/checks/below-node-connection-limit", "", "stream.connections")
	m.want(503, "GET health/checks/ready-to-serve-clients", "", "stream.connections")
	m.get("health/checks/is-in-service")
}

// The node that is asked does not lead the stream. The other two then stop, one after the other.
func TestManagement_toolsDuringAnOutage(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	manager{t, c.Nodes[0], "guest"}.want(201, "PUT queues/%2F/orders", streamQueue)
	leader := c.Leader("orders")
	m, other := manager{t, c.Others(leader)[0], "guest"}, manager{t, c.Others(leader)[1], "guest"}
	harness.Must(t, c.AwaitFollowed("orders"))
	until := func(m manager, status int, path, part string) {
		t.Helper()
		rig.Eventually(t, path+" answers "+part, func() bool {
			got, answer := m.send("GET "+path, "")
			return got == status && strings.Contains(answer, part)
		})
	}

	const tracking = "stream/%2F/orders/tracking"
	m.get(tracking, `{"offsets":{},"writers":{}}`)
	conn := rig.Dial(t, leader)
	publisher, err := conn.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: "orders", Reference: "till"})
	harness.Must(m.T, err)
	harness.Must(m.T, publisher.Send(7, []byte("x")))
	harness.Must(m.T, publisher.Drain(t.Context()))
	harness.Must(m.T, conn.StoreOffset("billing", "orders", 0))
	until(m, 200, tracking, `{"offsets":{"billing":0},"writers":{"till":7}}`)
	m.get(tracking+"?type=offset", `{"offsets":{"billing":0}}`)
	m.get(tracking+"?type=writer", `{"writers":{"till":7}}`)
	m.want(404, "GET stream/%2F/none/tracking", "")

	until(m, 200, "health/checks/node-is-quorum-critical", "ok")
	other.node.Run(t, "node", "drain", other.node.Name).Want(0)
	until(other, 503, "health/checks/is-in-service", "drained")
	other.want(503, "GET health/checks/ready-to-serve-clients", "", "drained")
	m.get("health/checks/ready-to-serve-clients")
	other.node.Kill()
	m.want(503, "GET health/checks/node-is-quorum-critical", "", "need")
	m.get("nodes/"+other.node.Name+"/memory", `{"memory":null}`)

	leader.Kill()
	m.want(503, "GET queues/%2F/orders", "", "unknown")
	m.want(503, "GET "+kedaPage+"ord", "", "unknown")
	if status, answer := m.send("GET "+tracking, ""); status != 503 && status != 504 { // no leader, or a silent one
		t.Errorf("tracking without a leader: %d %s", status, answer)
	}
	m.get(kedaPage+"other", `"items":[]`)
	m.get("queues/%2F/orders?columns=name,messages", `{"name":"orders"}`)
	m.get("queues", `"name":"orders"`)
}
