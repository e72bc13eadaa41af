package broker_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/tracking"
	"github.com/millrace/millrace/wire/amqp091"
)

// This file tests the tag resume, which is for tools that can't send consumer arguments.

func (h *server) addTool(t *testing.T, user string) {
	h.addUser(t, user, user)
	h.permit(t, user, "/", "", "", ".*")
	h.do(t, &catalog.ChangeUser{Name: user, Tags: &[]string{"resume"}})
}

// serveTool starts a node with the user "tool", and so many messages in the stream "s".
func serveTool(t *testing.T, messages int) (*server, *fakeReplica) {
	h, replica := serveStream(t, nil)
	h.addTool(t, "tool")
	replica.store(singles(messages, european)...)
	return h, replica
}

func (h *server) startTool(t *testing.T, prefetch uint16, arguments ...any) *amqpPeer {
	t.Helper()
	c := h.dialAMQP(t).openAs("tool")
	c.consume("s", "c", prefetch, arguments...)
	return c
}

func TestResumeTag_resumesAtARequeuedMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, replica := serveTool(t, 4)
		c := h.startTool(t, 0)
		c.wantDeliveries("0:x", "1:x", "2:x", "3:x")
		if got := h.onlyConsumer(t); got.Prefetch != 1000 || got.ConsumerName != "user:tool" {
			t.Errorf("the consumer is %+v", got)
		}
		if stored, _, _ := replica.QueryOffset("user:tool"); stored != tracking.AtStart {
			t.Errorf("%d is stored, so a tool that fails at its first message would show no lag", stored)
		}
		c.send(1, &amqp091.BasicReject{DeliveryTag: 1}, &amqp091.BasicNack{DeliveryTag: 3, Requeue: true})
		synctest.Wait()
		replica.store(plainChunk(european))
		c.send(1, &amqp091.BasicAck{DeliveryTag: 4, Multiple: true})
		c.wantClose(amqp091.ConnectionForced, "requeued")
		h.startTool(t, 0).wantDeliveries("2:x", "3:x", "4:x")
	})
}

// Libraries requeue their prefetched messages after they cancel. Pika does so just before.
func TestResumeTag_shutdownKeepsTheConnection(t *testing.T) {
	requeue, cancel := &amqp091.BasicNack{Multiple: true, Requeue: true}, &amqp091.BasicCancel{Tag: "c", NoWait: true}
	for name, shutdown := range map[string][]amqp091.Method{"after": {cancel, requeue}, "before": {requeue, cancel}} {
		inTime(t, name, func(t *testing.T) {
			h, _ := serveTool(t, 2)
			c := h.startTool(t, 9)
			c.wantDeliveries("0:x", "1:x")
			c.send(1, shutdown...)
			time.Sleep(time.Second)
			c.consume("s", "c", 9)
			c.wantDeliveries("0:x", "1:x")
		})
	}
}

func TestResumeTag_leavesOtherConsumersAlone(t *testing.T) {
	for _, arguments := range [][]any{{"x-stream-offset", "next"}, {automaticTracking, false}} {
		inTime(t, arguments[0].(string), func(t *testing.T) {
			h, replica := serveTool(t, 1)
			tagged, untagged := h.startTool(t, 9, arguments...), h.openAMQP(t)
			untagged.consume("s", "c", 9)
			replica.store(plainChunk(european))
			for c, arguments := range map[*amqpPeer][]any{tagged: arguments, untagged: nil} {
				c.wantDeliveries("1:x")
				c.send(1, &amqp091.BasicNack{DeliveryTag: 1, Requeue: true})
				time.Sleep(time.Second)
				c.send(1, &amqp091.BasicQos{}, &amqp091.BasicConsume{Queue: "s", Arguments: table(arguments...)})
				want[*amqp091.BasicQosOK](c)
				c.wantException(amqp091.PreconditionFailed, "prefetch")
			}
		})
	}
}

// Its later acks would move the stored offset past the requeued message.
func TestResumeTag_redeliversToAConsumerWithItsOwnName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, replica := serveTool(t, 1)
		c := h.startTool(t, 9, offsetReference, "app")
		replica.store(plainChunk(european))
		c.wantDeliveries("1:x")
		c.send(1, &amqp091.BasicNack{DeliveryTag: 1, Requeue: true})
		c.wantClose(amqp091.ConnectionForced, "requeued")
		h.startTool(t, 9, offsetReference, "app").wantDeliveries("1:x")
	})
}

func TestResumeTag_refusesALongName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := serveStream(t, nil)
		user := strings.Repeat("u", 251)
		h.addTool(t, user)
		c := h.dialAMQP(t).openAs(user)
		c.send(1, &amqp091.BasicConsume{Queue: "s"})
		c.wantException(amqp091.PreconditionFailed, "250")
	})
}

// The tool requeues one message while the writer is busy, and acknowledges all others that it gets.
func TestResumeTag_requeueDuringDeliveries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, replica := serveTool(t, 0)
		replica.store(singles(500, order("eu", 2000))...)
		for requeued := int64(1); requeued < 200; requeued += 5 {
			c := h.startTool(t, uint16(requeued))
			for {
				method, _ := new(amqp091.Decoder).Method(c.frame(amqp091.FrameMethod).Payload)
				d, delivered := method.(*amqp091.BasicDeliver)
				if !delivered {
					break
				}
				if c.content().offset == requeued {
					c.send(1, &amqp091.BasicNack{DeliveryTag: d.DeliveryTag, Requeue: true})
				} else {
					c.send(1, &amqp091.BasicAck{DeliveryTag: d.DeliveryTag})
				}
			}
			c.Close()
			if stored, _, _ := replica.QueryOffset("user:tool"); int64(stored) != requeued-1 {
				t.Fatalf("%d is stored after the requeue of %d", stored, requeued)
			}
		}
	})
}

func TestResumeTag_boundsTheReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := serveTool(t, 0)
		c := h.startTool(t, 1)
		for range 1000 {
			c.consume("s", "", 1)
		}
		if listed := len(h.broker.Resuming()); listed != 1000 {
			t.Errorf("%d of 1,001 consumers are listed", listed)
		}
	})
}

// A tool that works in batches acks long after a requeue. An early close would repeat its batch for ever.
func TestResumeTag_waitsForTheAcksBeforeARequeuedMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := serveTool(t, 4)
		c := h.startTool(t, 9)
		c.wantDeliveries("0:x", "1:x", "2:x", "3:x")
		c.send(1, &amqp091.BasicNack{DeliveryTag: 3, Requeue: true})
		time.Sleep(2 * time.Second)
		c.send(1, &amqp091.BasicAck{DeliveryTag: 2, Multiple: true})
		c.wantClose(amqp091.ConnectionForced, "requeued")
		h.startTool(t, 9).wantDeliveries("2:x", "3:x")
	})
}

// Many handlers requeue a message once, and reject it when it comes as redelivered.
func TestResumeTag_marksOnlyTheRequeuedMessageAsRedelivered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := serveTool(t, 2)
		for _, flags := range [][]bool{{false, false}, {true, false}} {
			c := h.startTool(t, 9)
			for offset, flag := range flags {
				if got := want[*amqp091.BasicDeliver](c).Redelivered; got != flag {
					t.Errorf("offset %d has redelivered = %v", offset, got)
				}
				c.frame(amqp091.FrameHeader)
				c.frame(amqp091.FrameBody)
			}
			c.send(1, &amqp091.BasicNack{DeliveryTag: 1, Requeue: true})
			c.wantClose(amqp091.ConnectionForced, "requeued")
		}
	})
}

func TestResumeTag_waitsForTheAcksOfTheOtherConsumers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, replica := serveTool(t, 1)
		c := h.startTool(t, 9)
		c.wantDeliveries("0:x")
		c.consume("s", "other", 9, offsetReference, "app", "x-stream-offset", "first")
		c.wantDeliveries("0:x")
		if stored, _, _ := replica.QueryOffset("app"); stored != tracking.AtStart {
			t.Errorf("%d is stored, so a consumer that fails at its first message would show no lag", stored)
		}
		c.send(1, &amqp091.BasicNack{DeliveryTag: 1, Requeue: true})
		time.Sleep(2 * time.Second)
		c.send(1, &amqp091.BasicAck{DeliveryTag: 2})
		c.wantClose(amqp091.ConnectionForced, "requeued")
	})
}

func TestGroupFilters_includeNamedConsumersOutsideGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := serveStream(t, nil)
		c := h.openAMQP(t)
		c.consume("s", "c", 9, offsetReference, "app", "x-stream-filter", "eu")
		c.consume("s", "unnamed", 9, "x-stream-filter", "asia")
		h.open(t).subscribe(0, "s", first, 1, "name", "app", "filter.0", "us")
		if got := h.broker.GroupFilters(); len(got) != 2 {
			t.Errorf("got %+v, want two filters", got)
		}
		c.Close()
		synctest.Wait()
		if got := h.broker.GroupFilters(); len(got) != 1 {
			t.Errorf("got %+v, want one filter", got)
		}
	})
}
