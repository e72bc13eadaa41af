package goclient

import (
	"net/url"
	"testing"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
)

// TestNext_endedBeforeAnything disconnects a consumer at "next" before it has received
// anything: an operator closes its connection, or its node is killed. It reads only
// new messages when it subscribes at "next" again. The client's own reliable consumer
// would ask for offset 1 instead, wherever it began.
func TestNext_endedBeforeAnything(t *testing.T) {
	n := harness.Start(t)
	env := environment(t, n)
	declare(t, env, "idle")
	p := publish(t, env, "idle", stream.NewProducerOptions())
	sent := 0
	send := func() {
		p.frame(sent, 1)
		sent++
		p.await(sent)
	}
	send()
	const name = "idle consumer"
	got := make(chan delivery, 100)
	subscribe := func(env *stream.Environment) *stream.Consumer {
		t.Helper()
		c, err := env.NewConsumer("idle", func(c stream.ConsumerContext, m *amqp.Message) {
			got <- delivery{c.Consumer.GetOffset(), string(m.GetData())}
		}, stream.NewConsumerOptions().SetOffset(stream.OffsetSpecification{}.Next()).SetClientProvidedName(name))
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	wantNext := func(when string) {
		t.Helper()
		if d := await(t, got, when); d.offset != int64(sent-1) || d.body != string(body(sent-1)) {
			t.Errorf("%s: the first message is offset %d (%q), want %d", when, d.offset, d.body, sent-1)
		}
		if len(got) > 0 {
			t.Errorf("%s: more than what was published since", when)
		}
	}
	closed := subscribe(env).NotifyClose()
	var list admin.Across[admin.Connection]
	if err := n.Call("GET", "/api/v1/connections", nil, &list); err != nil {
		t.Fatal(err)
	}
	found := 0
	for _, c := range list.Items {
		if c.Properties["connection_name"] == name {
			found++
			harness.Must(t, n.Request("DELETE", n.Management+"/api/connections/"+url.PathEscape(c.Name), nil).Failure())
		}
	}
	if found != 1 {
		t.Fatalf("%d connections of the consumer", found)
	}
	await(t, closed, "the end of the connection")
	// The client reports the end before it closes the socket, and the same environment
	// may put a new consumer on that socket.
	again := subscribe(environment(t, n))
	send()
	wantNext("behind the end of its connection")
	if err := again.Close(); err != nil {
		t.Error(err)
	}

	closed = subscribe(environment(t, n)).NotifyClose()
	n.Kill()
	await(t, closed, "the end of the node")
	n.Restart()
	env = environment(t, n)
	subscribe(env)
	p = publish(t, env, "idle", stream.NewProducerOptions())
	sent = 2
	p.frame(sent, 1)
	sent++
	p.await(1)
	wantNext("behind the node's kill")
}
