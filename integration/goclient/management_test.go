package goclient

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/millrace/millrace/integration/harness"
)

// The official client decodes a message that was published over the management port.
func TestManagement_publishesAMQP(t *testing.T) {
	n := harness.Start(t)
	env := environment(t, n)
	declare(t, env, "orders")
	payload := strings.Repeat("long", 100)
	n.Request("POST", n.Management+"/api/exchanges/%2f/amq.default/publish", `{
		"routing_key": "orders", "payload": "`+payload+`", "payload_encoding": "string",
		"properties": {"message_id": "a-17", "correlation_id": "c", "content_type": "text/plain", "timestamp": 1700000000,
			"headers": {"region": "eu", "count": -3, "share": 0.5, "paid": true, "x-stream-filter-value": "f"}}}`).Want(t, 200)
	messages := make(chan *amqp.Message, 1)
	filter := stream.NewConsumerFilter([]string{"f"}, false, func(*amqp.Message) bool { return true })
	_, err := env.NewConsumer("orders", func(_ stream.ConsumerContext, m *amqp.Message) { messages <- m },
		stream.NewConsumerOptions().SetOffset(stream.OffsetSpecification{}.First()).SetFilter(filter))
	if err != nil {
		t.Fatal(err)
	}
	m := await(t, messages, "the message")
	p := m.Properties
	got := fmt.Sprintln(m.Annotations, p.MessageID, p.CorrelationID, p.ContentType, p.CreationTime.Unix(), m.ApplicationProperties)
	const want = "map[x-exchange: x-routing-key:orders x-stream-filter-value:f] a-17 c text/plain 1700000000 map[count:-3 paid:true region:eu share:0.5]\n"
	if got != want || string(m.GetData()) != payload {
		t.Errorf("got  %swant %sbody %q", got, want, m.GetData())
	}
}
