package goclient

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/ha"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// TestReliable_takeover shows that a reliable producer is refused while a newer one
// has its name, and that it recovers by itself after the newer one has left.
func TestReliable_takeover(t *testing.T) {
	t.Parallel() // It mostly waits for the client's backoff.
	n := harness.Start(t)
	env := environment(t, n)
	declare(t, env, "orders")
	named := func() *stream.ProducerOptions { return stream.NewProducerOptions().SetProducerName("writer") }
	var confirmed, refused atomic.Bool
	older, err := ha.NewReliableProducer(env, "orders", named(), func(list []*stream.ConfirmationStatus) {
		for _, status := range list {
			if status.IsConfirmed() {
				confirmed.Store(true)
			} else if wire.ResponseCode(status.GetErrorCode()) == wire.CodePublisherDoesNotExist {
				refused.Store(true)
			}
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	defer older.Close()
	sendUntil := func(what string, done *atomic.Bool) {
		rig.Within(t, what, time.Minute, func() bool {
			_ = older.Send(amqp.NewMessage(body(0))) // it may fail while the producer reconnects
			return done.Load()
		})
	}

	newer := publish(t, environment(t, n), "orders", named())
	sendUntil("the older producer is refused", &refused)
	if confirmed.Load() {
		t.Fatal("the older producer got a confirm after the takeover")
	}
	if err := newer.producer.Close(); err != nil {
		t.Fatal(err)
	}
	sendUntil("the older producer gets a confirm", &confirmed)
}
