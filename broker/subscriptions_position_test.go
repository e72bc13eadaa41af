package broker_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/tracking"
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

// onlyConsumer describes the node's one consumer, after its offset has had the time to be stored.
func (h *server) onlyConsumer(t *testing.T) broker.Consumer {
	t.Helper()
	time.Sleep(time.Second)
	var all []broker.Consumer
	for _, conn := range h.broker.Connections() {
		all = append(all, conn.Consumers...)
	}
	if len(all) != 1 {
		t.Fatalf("the consumers are %+v", all)
	}
	return all[0]
}

// Libraries grant credit when a chunk arrives, whatever the handler then does.
func TestPosition_creditDoesNotMeanProcessed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, replica := serveStream(t, nil)
		replica.store(singles(60, european)...)
		h.open(t).readAll(wire.FromOffset(9), 10, "name", "app")
		if at := h.onlyConsumer(t).Position; at.ReadTo-at.Done != 51 {
			t.Errorf("the position is %+v, want 51 unprocessed messages", at)
		}
	})
}

// The corrected filter gets its messages. Until then, the scan keeps them out of the lag.
func TestAMQP_mistypedFilterStoresNothing(t *testing.T) {
	for _, mistyped := range []string{"x-sql:region = eu", "x-sql:total > 'many'", "europe"} {
		inTime(t, mistyped, func(t *testing.T) {
			h, replica := serveStream(t, nil)
			replica.store(plainChunk(american))
			c := h.openAMQP(t)
			c.consume("s", "app", 9, "x-stream-filter", mistyped, automaticTracking, true)
			replica.store(plainChunk(american, european), plainChunk(american))
			got := h.onlyConsumer(t)
			if want := (broker.Position{ReadTo: 4, Done: 4, Scan: tracking.Scan{From: 1, To: 4}}); *got.Position != want {
				t.Errorf("the position is %+v, want %+v", got.Position, want)
			}
			if got.Filter != mistyped || got.Consumed != 0 || got.Skipped != 3 {
				t.Errorf("operators see %+v", got)
			}
			c.cancel("app")
			c.consume("s", "app", 9, "x-stream-filter", inEurope, automaticTracking, true)
			c.wantDeliveries("2:x")
		})
	}
}

// The consumer forgets the acks of 0 and 38. Only the message that still exists holds its offset back.
func TestAMQP_offsetPassesADeletedMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serveReal(t, vfstest.NewMem(), "data", nil)
		p, c := h.openAMQP(t).confirming(), h.openAMQP(t)
		p.declare("s", "x-max-length-bytes", 200_000, "x-stream-max-segment-size-bytes", 64<<10)
		c.consume("s", "app", 9, "x-stream-offset", "first", automaticTracking, true)
		for offset := range uint64(40) {
			p.publish("s", strings.Repeat("x", 20_000))
			p.wantAcks(offset + 1)
			if m := c.delivery(); offset != 0 && offset != 38 {
				c.send(1, &amqp091.BasicAck{DeliveryTag: m.tag})
			}
		}
		wantStored := func(want uint64) {
			t.Helper()
			time.Sleep(time.Minute)
			if got := h.open(t).ask(&wire.QueryOffset{Correlation: 9, Reference: "app", Stream: "s"}).(*wire.QueryOffsetResponse); got.Offset != want {
				t.Fatalf("got %+v, want offset %d", got, want)
			}
		}
		wantStored(37)
		c.send(1, &amqp091.BasicAck{DeliveryTag: 39})
		wantStored(39)
		if oldest := h.onlyConsumer(t).OldestUnacked; oldest == nil || *oldest != 0 {
			t.Errorf("the oldest unacknowledged offset is %v", oldest)
		}
		c.send(1, &amqp091.BasicAck{DeliveryTag: 1}) // its tag is still valid
		c.wantSilence()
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
			if got := h.port.StuckMembers(); len(got) != stuck {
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

// Messages that were deleted before the consumer began are a real loss, so no scan may cover them.
func TestPosition_scanBeginsAfterDeletedMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serveReal(t, vfstest.NewMem(), "data", nil)
		p := h.openAMQP(t).confirming()
		p.declare("s", "x-max-length-bytes", 200_000, "x-stream-max-segment-size-bytes", 64<<10)
		h.open(t).send(&wire.StoreOffset{Reference: "app", Stream: "s", Offset: 0})
		for offset := range uint64(40) {
			p.publish("s", strings.Repeat("x", 20_000))
			p.wantAcks(offset + 1)
		}
		time.Sleep(time.Minute)
		check := func(port string) {
			if scan := h.onlyConsumer(t).Position.Scan; scan.From < 20 || scan.To != 40 {
				t.Errorf("%s: the scan is %+v", port, scan)
			}
		}
		a := h.openAMQP(t)
		a.consume("s", "app", 9, "x-stream-filter", "eu", automaticTracking, true)
		check("AMQP")
		a.cancel("app")
		c := h.open(t)
		c.subscribe(1, "s", wire.FromOffset(1), 9, "filter.0", "eu")
		check("stream")
	})
}

// Only the operator can tell a consumer that keeps its offsets elsewhere from one that is stuck.
func TestPosition_ofAnUntrackedConsumerFollowsItsDeliveries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newStartRig(t, "^live$", 5)
		for id, name := range []string{"live", "tracked"} {
			r.operator.subscribe(uint8(id), "s", first, 10, "name", name)
			for range 5 {
				r.operator.wantDeliver()
			}
		}
		consumers := r.broker.Connections()[0].Consumers
		if live, tracked := consumers[0].Position.Done, consumers[1].Position.Done; live != 5 || tracked != 0 {
			t.Errorf("they are done up to %d and %d, want 5 and 0", live, tracked)
		}
	})
}
