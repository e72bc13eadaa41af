package goclient

import (
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/message"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/wire/routing"
)

// Our commands must send a key to the same partition as the client does.
func TestCommandLine_routing(t *testing.T) {
	const text = "größe-0123456789-\xff\xfe\xfd\xfc-customer"
	partitions := strings.Split("abcdefghijk", "")
	for n := range len(text) {
		strategy := stream.NewHashRoutingStrategy(func(message.StreamMessage) string { return text[:n] })
		want, err := strategy.Route(amqp.NewMessage(nil), partitions)
		if got := routing.ByHash(text[:n], partitions); err != nil || got[0] != want[0] {
			t.Errorf("%q goes to %s, want %s (%v)", text[:n], got, want, err)
		}
	}
}

// The client reads the properties that publish writes, and consume reads the client's.
func TestCommandLine_properties(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	env := environment(t, n)
	declare(t, env, "s")
	harness.StartCommand(t, strings.NewReader("hi"), "publish", "s", "--stream", n.Stream,
		"--properties", "message_id=7", "--properties", "content_type=text/plain", "--properties", "region=eu").Wait(time.Minute)
	got := make(chan *amqp.Message, 2)
	if _, err := env.NewConsumer("s", func(_ stream.ConsumerContext, m *amqp.Message) { got <- m },
		stream.NewConsumerOptions().SetOffset(stream.OffsetSpecification{}.First())); err != nil {
		t.Fatal(err)
	}
	m := await(t, got, "the command's message")
	if m.Properties.MessageID != "7" || m.Properties.ContentType != "text/plain" || m.ApplicationProperties["region"] != "eu" || string(m.GetData()) != "hi" {
		t.Errorf("the client reads %+v with %+v", m, m.Properties)
	}

	theirs := amqp.NewMessage([]byte{0xff})
	theirs.Properties = &amqp.MessageProperties{MessageID: uint64(300), CreationTime: time.UnixMilli(5000), GroupID: "g", GroupSequence: 3}
	theirs.ApplicationProperties = map[string]any{"n": int16(-2), "ok": true}
	producer, err := env.NewProducer("s", nil)
	if err == nil {
		err = producer.Send(theirs)
	}
	if err != nil {
		t.Fatal(err)
	}
	await(t, got, "the client's message")
	const want = `"message_id":300,"creation_time_ms":5000,"group_id":"g","group_sequence":3,"application_properties":{"n":-2,"ok":true},"body_base64":"/w=="}`
	if out := harness.Run(t, "consume", "s", "--stream", n.Stream, "--last", "1", "-o", "json"); !strings.Contains(out, want) {
		t.Errorf("consume prints %s, want %s", out, want)
	}
}
