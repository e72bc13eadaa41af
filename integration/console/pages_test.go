package console

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp"
	"github.com/millrace/millrace/wire/osiris/osiristest"
)

const (
	// hostile has markup, and every kind of character that hides or reorders text.
	hostile = "<img src=x>\x1b]0;owned\x07\r\n\u009b\x7f\t\u202eknihs\u2066'$(x)"
	// turned is the worst name that a stream may have.
	turned = "\u202esredro"
	// furnished is the number of streams that furnish creates.
	furnished = 20
)

// furnish creates the streams and clients that the scripts expect. The clients connect to n.
func furnish(t *testing.T, n *harness.Node) {
	t.Helper()
	conn, ctx := dial(t, n, "checkout"), t.Context()
	partitions := []string{"invoices-eu", "invoices-us", "invoices-asia"}
	harness.Must(t, conn.CreateSuperStream(ctx, "invoices", partitions, []string{"eu", "us", "asia"}, nil))
	names := []string{"orders", "clicks", "..", turned, strings.Repeat("long", 40)}
	for len(names)+len(partitions) < furnished {
		names = append(names, fmt.Sprint("sensor-", len(names)))
	}
	for _, name := range names {
		harness.Must(t, conn.Create(ctx, name, map[string]string{"max-age": "7D", "stream-max-segment-size-bytes": "20000"}))
	}
	harness.Must(t, (&harness.Node{HTTP: n.Management}).Call("POST", "/api/bindings/%2F/e/amq.topic/q/orders", map[string]any{"routing_key": "order.#"}, nil))
	for i, name := range partitions {
		publish(t, conn, name, "", numbered(300-90*i)...)
	}
	for range 4 {
		harness.Must(t, publish(t, conn, "sensor-5", "", numbered(600)...).Close(ctx)) // fills more than one segment
	}
	described := amqp.AppendSection(nil, amqp.SectionApplicationProperties, amqp.Map{"region", "eu", "customer", int64(1<<53 + 1)})
	publish(t, conn, "orders", "shop", append(numbered(1998), []byte("\xde\xad\xbe\xef"), amqp.AppendData(described, []byte("last order")))...)
	for reference, offset := range map[string]uint64{"billing": 499, "shipping": 1900, "bytes\xff": 1200} {
		harness.Must(t, conn.StoreOffset(reference, "orders", offset))
	}
	for _, name := range []string{"worker-1", "worker-2"} {
		subscribe(t, dial(t, n, name), "orders", map[string]string{"name": "shipping", "single-active-consumer": "true"})
	}
	subscribe(t, conn, "clicks", nil)
	dial(t, n, "unwanted")
	stranger := dial(t, n, hostile)
	publish(t, stranger, turned, hostile, []byte(hostile), []byte(hostile))
	subscribe(t, stranger, turned, map[string]string{"name": hostile})
	harness.Must(t, stranger.StoreOffset(hostile, turned, 0))

	clicks := publish(t, conn, "clicks", "")
	go func() {
		for tick := time.Tick(200 * time.Millisecond); ctx.Err() == nil; <-tick {
			_, _ = clicks.Publish([]byte("click")) // fails once the test kills nodes
			_ = clicks.Flush()
		}
	}()
}

func subscribe(t *testing.T, conn *client.Conn, stream string, properties map[string]string) {
	t.Helper()
	first := wire.OffsetSpec{Type: wire.OffsetFirst}
	_, err := conn.Subscribe(t.Context(), client.ConsumerConfig{
		Stream: stream, Offset: first, Properties: properties, Deliver: func(*client.Delivery) {}, Update: func(bool) wire.OffsetSpec { return first },
	})
	harness.Must(t, err)
}

// TestPages visits every page while the node that led a stream is dead.
func TestPages(t *testing.T) {
	t.Parallel()
	b, c := startBrowser(t), harness.StartCluster(t, 3, harness.WithKafka)
	furnish(t, c.Nodes[0])
	harness.Must(t, c.Nodes[0].Call("PUT", "/api/v1/streams/%2F/sensor-6/leader", map[string]string{"node": "n3"}, nil))
	c.Nodes[0].Run(t, "policy", "set", "month", "^invoices-", "--max-age", "30d", "--yes").Want(0)
	harness.Must(t, dial(t, c.Nodes[1], "").Create(t.Context(), "scratch", nil))
	harness.Must(t, c.Nodes[1].Call("DELETE", "/api/v1/streams/%2F/scratch", nil, nil))
	c.Nodes[2].Kill()
	b.do("connect", c.Nodes[1].HTTP)
	b.do("auditSignIn")
	b.do("signIn", "guest", "guest")
	b.do("auditPages", hostile)
	showKafka(t, b, c.Nodes[0])
	c.Nodes[0].Kill()
	b.do("auditOutage")
}

// TestActions uses every control, on a node that must ask another for the streams.
func TestActions(t *testing.T) {
	t.Parallel()
	b, c := startBrowser(t), harness.StartCluster(t, 3)
	furnish(t, c.Nodes[0])
	b.do("connect", c.Nodes[1].HTTP)
	b.do("signIn", "guest", "guest")
	b.do("tables")
	b.do("messages")
	b.do("downloads", hostile)
	b.do("charts")
	b.do("quoting", hostile)
	for _, step := range []string{"policyActions", "streamActions", "superStreamActions", "consumerActions", "nodeActions", "userActions"} {
		b.do(step)
	}
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: c.Nodes[0]}
	source.Replace("copied", osiristest.Chunk{Entries: osiristest.Messages("a")})
	site.Run("mirror create old", source.Flags...)
	site.Await("copied", "level", 1)
	source.Replace("copied", osiristest.Chunk{Offset: 5, Entries: osiristest.Messages("b")})
	rig.Eventually(t, "the mirror halts", func() bool { return strings.Contains(c.Leader("copied").Log(), "a mirror stops") })
	b.do("mirrorActions")
	// The command line must know every command and flag that the console has shown.
	for _, line := range b.do("shownCommands") {
		words := strings.Fields(line)
		name := strings.Join(words[:3], " ")
		if words[1] == "publish" { // it has no subcommands
			name = "usage: millrace publish"
		}
		if help := harness.Run(t, append(words[1:], "--help")...); !strings.Contains(help, name) {
			t.Errorf("%s is no command:\n%s", line, help)
		}
	}
	b.do("sessions")
}
