package goclient

import (
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/ha"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
)

// The lost site had 1,000 messages, and the standby 900. The standby then takes over the address.
func TestFailover_runningConsumersMissNoNewMessage(t *testing.T) {
	t.Parallel() // It mostly waits for the client's backoff.
	a, b := rig.Site{T: t, Node: harness.Start(t)}, rig.Site{T: t, Node: harness.Start(t, withAMQP)}
	var sent []string
	publish := func(to rig.Site, count int) {
		t.Helper()
		p, err := to.Connect().DeclarePublisher(t.Context(), client.PublisherConfig{Stream: "orders"})
		for ; err == nil && count > 0; count-- {
			sent = append(sent, string(body(len(sent))))
			_, err = p.Publish(client.WrapData(nil, body(len(sent)-1)))
		}
		if err != nil || p.Drain(t.Context()) != nil {
			t.Fatalf("publish: %v", err)
		}
	}
	a.Run("user add mover --tags administrator")
	a.Run("stream create orders")
	b.Run("mirror create dr --from-http", strings.Replace(a.HTTP, "//", "//mover@", 1))

	var mu sync.Mutex
	got := map[string][]string{}
	for name, options := range map[string]*stream.ConsumerOptions{
		"plain":   stream.NewConsumerOptions(),
		"storing": stream.NewConsumerOptions().SetConsumerName("billing").SetAutoCommit(stream.NewAutoCommitStrategy().SetCountBeforeStorage(50)),
	} {
		consumer, err := ha.NewReliableConsumer(environmentOf(t, []string{a.Stream}, 0), "orders", options.SetOffset(stream.OffsetSpecification{}.First()),
			func(_ stream.ConsumerContext, m *amqp.Message) {
				mu.Lock()
				defer mu.Unlock()
				got[name] = append(got[name], string(m.GetData()))
			})
		if err != nil {
			t.Fatal(err)
		}
		defer consumer.Close()
	}
	awaitAll := func() {
		t.Helper()
		for _, name := range []string{"plain", "storing"} {
			var list []string
			rig.Within(t, name+" gets the last message", recoveryMax, func() bool {
				mu.Lock()
				defer mu.Unlock()
				list = slices.Clone(got[name])
				return slices.Contains(list, sent[len(sent)-1])
			})
			if !slices.Equal(list, sent) {
				t.Fatalf("%s has got %d messages, which are not the %d that were sent", name, len(list), len(sent))
			}
		}
	}

	publish(a, 900)
	b.Await("orders", mirror.CaughtUp, 900)
	b.Stop()
	publish(a, 100)
	awaitAll()
	a.Kill()
	b.Restart()
	b.Await("orders", mirror.Unreachable, 900)
	var promoted []mirror.Outcome
	harness.Must(t, json.Unmarshal([]byte(b.Run("mirror promote dr --force -o json")), &promoted))
	b.Stop()
	b.AddArgs("--stream-addr=" + a.Stream)
	b.Restart()

	channel := openAMQP(t, b.Node)
	harness.Must(t, channel.Qos(200, 0, false))
	deliveries, err := channel.Consume("orders", "", false, false, false, false, amqp091.Table{"x-stream-offset": 1000})
	harness.Must(t, err)
	publish(b, 200)
	awaitAll()
	if d := <-deliveries; string(d.Body) != sent[1000] || d.Headers["x-stream-offset"] != int64(promoted[0].ContinuesAt) {
		t.Errorf("an AMQP consumer continues with %q at %v", d.Body, d.Headers)
	}
	if count := channel.declare("orders").Messages; count != 1100 {
		t.Errorf("AMQP counts %d messages", count)
	}
}
