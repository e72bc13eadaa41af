package broker_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp091"
)

// The stored offset passes the chunks that a filter skips, but no delivery that is unsettled or requeued.
func TestAMQP_storesHowFarAFilterHasScanned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := serveTwo(t, nil)
		n.created(t, "s")
		p, c := n.openAMQP(t).confirming(), n.leader.openAMQP(t)
		var published uint64
		publish := func(filters ...string) {
			for _, filter := range filters {
				m := outgoing{key: "s", body: filter}
				m.properties.Headers = table("x-stream-filter-value", filter)
				p.write(m.on(1))
				published++
				p.wantAcks(published)
			}
			time.Sleep(time.Second)
		}
		// A consumer without a filter shows where the stored offset is.
		wantRest := func(messages ...string) {
			t.Helper()
			time.Sleep(time.Second)
			probe := n.leader.openAMQP(t)
			probe.consume("s", "app", 9, "x-stream-offset", "first", automaticTracking, true)
			probe.wantDeliveries(messages...)
			probe.wantSilence()
		}
		c.consume("s", "app", 9, "x-stream-offset", "first", "x-stream-filter", "eu", automaticTracking, true)
		publish("us", "eu", "us")
		c.wantDeliveries("1:eu")
		wantRest("1:eu", "2:us")
		c.send(1, &amqp091.BasicAck{DeliveryTag: 1})
		wantRest()
		publish("us", "us")
		wantRest()
		for _, conn := range n.leader.broker.Connections() {
			for _, consumer := range conn.Consumers {
				if consumer.Lag != 0 {
					t.Errorf("the subscription has a lag of %d", consumer.Lag)
				}
			}
		}
		publish("eu")
		c.wantDeliveries("5:eu")
		c.send(1, &amqp091.BasicNack{DeliveryTag: 2, Requeue: true})
		publish("us")
		c.cancel("app")
		wantRest("5:eu", "6:us")
	})
}

// A member is stuck only if it is active, has a backlog, and has had no credit for twice the timeout.
func TestGroup_stuckMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, publisher := serveGroup(t, func(c *broker.Config) { c.ConsumerUpdateTimeout = 2 * time.Second })
		a, b := h.open(t), h.open(t)
		publisher.SetDeadline(time.Time{})
		want := func(after time.Duration, stuck int) {
			t.Helper()
			time.Sleep(after)
			if got := h.broker.StuckMembers(); len(got) != stuck {
				t.Fatalf("stuck: %+v, want %d", got, stuck)
			}
		}
		a.subscribe(1, "s", fromFirst, 2, "single-active-consumer", "true", "name", "app")
		a.becomes(1, true, fromFirst)
		a.wantMessages(1, "0", "1")
		b.subscribe(1, "s", fromFirst, 0, "single-active-consumer", "true", "name", "app")
		want(3*time.Second, 0)
		want(2*time.Second, 1)
		a.send(&wire.Credit{SubscriptionID: 1, Credit: 1})
		a.wantMessages(1, "2")
		want(5*time.Second, 0)
		publisher.publishNumber(3)
		want(time.Second, 1)
	})
}
