package broker_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp091"
)

func keyList(keys ...string) amqp091.Value {
	var items []amqp091.Value
	for _, key := range keys {
		items = append(items, amqp091.Text(key))
	}
	return listValue(items...)
}

func withHeaders(exchange, key, body string, pairs ...any) []byte {
	return outgoing{exchange: exchange, key: key, body: body, properties: amqp091.Properties{Headers: table(pairs...)}}.on(1)
}

// serveRoutes returns a node with the streams a, b and c. Each is bound to amq.topic by its name.
func serveRoutes(t *testing.T) (*server, *amqpPeer) {
	h := serve(t, nil)
	p := h.openAMQP(t).confirming()
	for _, name := range []string{"a", "b", "c"} {
		p.declare(name)
		h.do(t, &catalog.Bind{VHost: "/", Source: "amq.topic", Binding: catalog.Binding{Key: name, To: name}})
	}
	return h, p
}

// The headers CC and BCC send one copy to each further stream. Consumers don't see BCC, and a bad
// header is refused.
func TestAMQP_headersAskForCopies(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h, p := serveRoutes(t)
		p.write(withHeaders("", "a", "default", "CC", keyList("b", "a", "none"), "BCC", keyList("c", "b")))
		p.write(withHeaders("", "a", "alone"))
		p.write(withHeaders("amq.topic", "none", "topic", "BCC", listValue(amqp091.Flag(true), amqp091.Text("c"))))
		p.wantAcks(3)
		h.wantStored(t, "a", "0:default", "1:alone")
		h.wantStored(t, "c", "0:default", "1:topic")

		p.consume("b", "c", 1, "x-stream-offset", "first")
		headers := p.delivery().properties.Headers
		visible, _ := headers.Get("CC")
		if _, blind := headers.Get("BCC"); blind || string(visible.Data) != string(keyList("b", "a", "none").Data) {
			t.Errorf("the headers are %q", headers)
		}
		for text, header := range map[string]amqp091.Value{
			"must be an array": amqp091.Text("b"),
			"1000 keys":        keyList(make([]string, 1001)...),
			"255 bytes":        keyList(strings.Repeat("k", 256)),
		} {
			p.write(withHeaders("", "a", "refused", "CC", header))
			p.wantException(amqp091.PreconditionFailed, text)
		}
	})
}

func TestAMQP_topicPermissionCoversCopies(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h, p := serveRoutes(t)
		h.do(t, &catalog.SetTopicPermission{Permission: catalog.TopicPermission{VHost: "/", User: "guest", Exchange: "amq.topic", Keys: catalog.KeyPatterns{Write: "^[ab]$"}}})
		p.write(withHeaders("amq.topic", "a", "allowed", "CC", keyList("b")))
		p.wantAcks(1)
		for _, header := range []string{"CC", "BCC"} {
			p.write(withHeaders("amq.topic", "a", "refused", header, keyList("b", "c")))
			p.wantException(amqp091.AccessRefused, `topic "c"`)
		}
		h.wantStored(t, "b", "0:allowed")
		h.wantStored(t, "c")
	})
}

func TestAMQP_countsMessagesWithoutARoute(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h, p := serveRoutes(t)
		p.publish("none", "1", "2")
		p.publish("a", "3")
		p.wantAcks(3)
		p.write(outgoing{key: "none", mandatory: true, properties: amqp091.Properties{Headers: table("BCC", keyList("absent"), "n", 1)}}.on(1))
		want[*amqp091.BasicReturn](p)
		if got := p.content().properties.Headers; string(got) != string(table("n", 1)) {
			t.Errorf("the message returns with the headers %q", got)
		}
		if s := h.broker.Stats(); s.Dropped != 2 || s.Returned != 1 {
			t.Errorf("%d are dropped and %d returned", s.Dropped, s.Returned)
		}
	})
}

func TestPolicy_givesAnAlternateExchangeOnBothPorts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h, p := serveRoutes(t)
		h.do(t, &catalog.DeclareExchange{VHost: "/", Name: "super"})
		h.do(t, &catalog.Bind{VHost: "/", Source: "super", Binding: catalog.Binding{Key: "0", To: "a"}})
		h.do(t, &catalog.ChangePolicies{VHost: "/", Set: []catalog.Policy{{
			PolicyName: catalog.PolicyName{Name: "rest"}, Pattern: "^super$", ApplyTo: "exchanges", Definition: `{"alternate-exchange":"amq.topic"}`,
		}}})
		p.write(withHeaders("super", "b", "rest"))
		p.wantAcks(1)
		h.wantStored(t, "b", "0:rest")
		for key, want := range map[string][]string{"0": {"a"}, "b": {"b"}, "none": {}} {
			got := h.open(t).ask(&wire.Route{Correlation: 1, SuperStream: "super", RoutingKey: key}).(*wire.RouteResponse)
			if !slices.Equal(got.Streams.Slice(), want) {
				t.Errorf("%q is routed to %q, want %q", key, got.Streams.Slice(), want)
			}
		}
	})
}

func TestAMQP_impersonatorMayNameAnotherUser(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h, p := serveRoutes(t)
		message := outgoing{key: "a", body: "as ada", properties: amqp091.Properties{UserID: []byte("ada")}}.on(1)
		p.write(message)
		p.wantException(amqp091.PreconditionFailed, "user_id")
		h.do(t, &catalog.ChangeUser{Name: "guest", Tags: &[]string{"administrator", "impersonator"}})
		p.confirming().write(message)
		p.wantAcks(1)
	})
}

// Frameworks go on after a refusal with "no queue" or "inequivalent arg".
func TestAMQP_refusalsHaveRabbitMQsWords(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, p := serveRoutes(t)
		for text, method := range map[string]amqp091.Method{
			"NOT_FOUND - no queue 'n' in vhost '/'":                            &amqp091.QueueDeclare{Queue: "n", Passive: true},
			"NOT_FOUND - no queue 'm' in vhost '/'":                            &amqp091.QueueBind{Queue: "m", Exchange: "amq.topic"},
			"NOT_FOUND - no exchange 'n' in vhost '/'":                         &amqp091.QueueBind{Queue: "a", Exchange: "n"},
			"PRECONDITION_FAILED - inequivalent arg 'x-max-age' for queue 'a'": streamQueue("a", "x-max-age", "1h"),
			"has only streams": &amqp091.QueueDeclare{Queue: "n", Durable: true},
		} {
			p.send(1, method)
			got := want[*amqp091.ChannelClose](p).Text
			if !strings.Contains(got, text) || strings.Contains(got, "no queue") != strings.Contains(text, "no queue") {
				t.Errorf("got %q, want %q", got, text)
			}
			p.send(1, &amqp091.ChannelCloseOK{})
			p.openChannel(1)
		}
	})
}

func TestDeclare_ignoresTheFilterSizeOfAnExistingStream(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h, p := serveRoutes(t)
		p.declare("f", "x-stream-filter-size-bytes", 32)
		p.declare("f")
		q := h.open(t)
		q.wantCode(q.ask(&wire.Create{Correlation: 1, Stream: "f"}), wire.CodeStreamAlreadyExists)
	})
}

// listValue returns an array of the items.
func listValue(items ...amqp091.Value) amqp091.Value {
	list := amqp091.Value{Type: amqp091.Array}
	for _, item := range items {
		list.Data = amqp091.AppendValue(list.Data, item)
	}
	return list
}
