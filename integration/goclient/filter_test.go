package goclient

import (
	"testing"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/message"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/millrace/millrace/integration/harness"
)

// TestFilter shows that the node skips chunks without the wanted filter value. The
// consumer does no filtering of its own.
func TestFilter(t *testing.T) { filterSkipsChunks(t, harness.Start(t)) }

func filterSkipsChunks(t *testing.T, n *harness.Node) {
	const total, round = 400, 100
	colours := map[string]string{} // by body
	for i := range total {
		colours[string(body(i))] = []string{"red", "blue"}[i/round%2]
	}
	env := environment(t, n)
	declare(t, env, "colours")
	colour := stream.NewProducerFilter(func(m message.StreamMessage) string { return colours[string(m.GetData()[0])] })
	p := publish(t, env, "colours", stream.NewProducerOptions().SetFilter(colour))
	for first := 0; first < total; first += round {
		for i := range round {
			p.frame(first+i, round)
		}
		p.await(first + round) // The next colour then starts a new chunk.
	}

	got := make(chan delivery, total)
	blue := stream.NewConsumerFilter([]string{"blue"}, false, func(*amqp.Message) bool { return true })
	_, err := env.NewConsumer("colours", func(c stream.ConsumerContext, m *amqp.Message) {
		got <- delivery{c.Consumer.GetOffset(), string(m.GetData())}
	}, stream.NewConsumerOptions().SetOffset(stream.OffsetSpecification{}.First()).SetFilter(blue))
	if err != nil {
		t.Fatalf("new consumer: %v", err)
	}
	for i := range total {
		want := delivery{int64(i), string(body(i))}
		if colours[want.body] != "blue" {
			continue
		}
		if d := await(t, got, "a blue message"); d != want {
			t.Fatalf("got %v, want %v", d, want)
		}
	}
}
