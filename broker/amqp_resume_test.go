package broker_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/tracking"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp091"
)

const offsetReference = "x-stream-offset-reference"

// A consumer that has finished no message gets the same messages again, although its start has moved on.
func TestAMQP_resumesAtItsStart(t *testing.T) {
	starts := []string{"next", "last", "10m"}
	if testing.Short() { // all starts take the same goroutines
		starts = starts[:1]
	}
	for _, start := range starts {
		for _, before := range []int{0, 1} {
			for _, requeues := range []bool{false, true} {
				inTime(t, fmt.Sprintf("%s after %d messages, requeues %v", start, before, requeues), func(t *testing.T) {
					h := serveReal(t, vfstest.NewMem(), "data", nil)
					p := h.openAMQP(t).confirming()
					p.declare("s")
					var wanted []string
					sent := 0
					publish := func(body string) {
						p.publish("s", body)
						wanted = append(wanted, fmt.Sprint(sent, ":", body))
						sent++
						p.wantAcks(uint64(sent))
					}
					for range before {
						publish("old")
					}
					if start != "last" {
						wanted = nil
					}
					time.Sleep(time.Hour)
					c := h.openAMQP(t)
					c.consume("s", "app", 9, "x-stream-offset", start, automaticTracking, true)
					publish("a")
					publish("b")
					c.wantDeliveries(wanted...)
					if requeues {
						c.send(1, &amqp091.BasicNack{Multiple: true, Requeue: true})
					}
					c.Close()
					time.Sleep(time.Hour)

					c = h.openAMQP(t)
					c.consume("s", "app", 9, "x-stream-offset", start, automaticTracking, true)
					c.wantDeliveries(wanted...)
					c.send(1, &amqp091.BasicAck{DeliveryTag: 1})
					c.cancel("app")
					c.consume("s", "app", 9, "x-stream-offset", start, automaticTracking, true)
					c.wantDeliveries(wanted[1:]...)
				})
			}
		}
	}
}

func TestAMQP_startAtZeroIsNoOffsetForStreamClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := serveTwo(t, nil)
		n.created(t, "s")
		n.leader.openAMQP(t).consume("s", "app", 9, automaticTracking, true)
		for _, p := range []*peer{n.open(t), n.leader.open(t)} {
			p.wantCode(p.ask(&wire.QueryOffset{Correlation: 9, Reference: "app", Stream: "s"}), wire.CodeNoOffset)
		}
		if offset, _, _ := n.leader.replica(t, "s").QueryOffset("app"); offset != tracking.AtStart {
			t.Errorf("the leader has %d", offset)
		}
	})
}

func TestAMQP_argumentNamesTheReference(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		filled(t, h)
		for i, tag := range []string{"", "random", "other"} {
			c := h.openAMQP(t)
			c.consume("s", tag, 1, "x-stream-offset", "first", offsetReference, "app")
			c.wantDeliveries(fmt.Sprintf("%d:%c", i, 'a'+i))
			c.send(1, &amqp091.BasicAck{DeliveryTag: 1})
			synctest.Wait()
		}
		if _, known, _ := h.replica(t, "s").QueryOffset("random"); known {
			t.Error("the tag has a stored offset")
		}
	})
}

func TestAMQP_negativeOffsetIsFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := filled(t, serve(t, nil))
		p.consume("s", "", 1, "x-stream-offset", -1)
		p.wantDeliveries("0:a")
	})
}

func TestAMQP_globalPrefetchStopsOnlyNewConsumers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := filled(t, serve(t, nil))
		global := func(count uint16) {
			p.send(1, &amqp091.BasicQos{PrefetchCount: count, Global: true})
			want[*amqp091.BasicQosOK](p)
		}
		global(10)
		p.publish("s", "f")
		p.wantAcks(6)
		p.send(1, &amqp091.BasicConsume{Queue: "s"})
		p.wantException(406, "prefetch count is not set")
		global(10)
		p.consume("s", "", 1) // its own count ends the global one
		global(10)
		global(0)
		p.send(1, &amqp091.BasicConsume{Queue: "s"})
		want[*amqp091.BasicConsumeOK](p)
		global(10)
		p.send(1, &amqp091.BasicConsume{Queue: "s"})
		p.wantException(540, "global")
	})
}

func TestAMQP_flowIsAlwaysOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := serve(t, nil).openAMQP(t)
		p.send(1, &amqp091.ChannelFlow{Active: true})
		if !want[*amqp091.ChannelFlowOK](p).Active {
			t.Error("the flow is off")
		}
	})
}

func TestAMQP_recoverRequeuesEverything(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := filled(t, serve(t, nil))
		p.consume("s", "app", 2, "x-stream-offset", "first", automaticTracking, true)
		p.wantDeliveries("0:a", "1:b")
		p.send(1, &amqp091.BasicRecover{Requeue: true})
		want[*amqp091.BasicRecoverOK](p)
		p.wantDeliveries("2:c", "3:d")
		p.send(1, &amqp091.BasicRecoverAsync{Requeue: true})
		p.wantDeliveries("4:e")
		p.cancel("app")
		p.consume("s", "app", 1, "x-stream-offset", "first", automaticTracking, true)
		p.wantDeliveries("0:a")
	})
}

// AMQPStorm, rabbitpy and aioamqp fill a body frame with as many bytes as the whole frame may have.
func TestAMQP_frameMayHaveEightBytesMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const frameMax = 128 << 10
		p := serve(t, nil).openAMQP(t).confirming()
		p.declare("s")
		publish := func(payload int) {
			b := amqp091.AppendHeader(methods(1, &amqp091.BasicPublish{RoutingKey: []byte("s")}), 1, 200_000, &amqp091.Properties{})
			p.write(amqp091.AppendBody(b, 1, []byte(strings.Repeat("x", 200_000)), uint32(payload+8)))
		}
		publish(frameMax)
		p.wantAcks(1)
		p.consume("s", "", 1, "x-stream-offset", 0)
		want[*amqp091.BasicDeliver](p)
		p.frame(amqp091.FrameHeader)
		if size := len(p.frame(amqp091.FrameBody).Payload); size != frameMax-8 {
			t.Errorf("the node sends %d bytes in a frame", size)
		}
		p.frame(amqp091.FrameBody)
		p.write([]byte{3, 0, 1, 0, 2, 0, 1}) // the head of a frame with one byte more
		p.wantClose(501, "limit is 131072")
	})
}
