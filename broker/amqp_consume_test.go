package broker_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/internal/scaletest"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/tracking"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp091"
	"github.com/millrace/millrace/wire/compress"
	"github.com/millrace/millrace/wire/convert"
)

const automaticTracking = "x-stream-automatic-offset-tracking"

// filled returns a client whose stream "s" has one chunk with a to e.
func filled(t *testing.T, h *server) *amqpPeer {
	p := h.openAMQP(t).confirming()
	p.declare("s")
	p.publish("s", "a", "b", "c", "d", "e")
	p.wantAcks(5)
	return p
}

func TestAMQP_startsAnywhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serveReal(t, vfstest.NewMem(), "data", nil)
		p := filled(t, h)
		time.Sleep(time.Hour)
		p.publish("s", "f", "g")
		p.wantAcks(7)
		all := []string{"0:a", "1:b", "2:c", "3:d", "4:e", "5:f", "6:g", "7:h", "8:i"}
		consumers := map[*amqpPeer]int{}
		for _, row := range []struct {
			offset any
			from   int
		}{
			{"first", 0}, {"last", 5}, {"next", 7}, {amqp091.Value{Type: amqp091.Void}, 7}, {3, 3}, {amqp091.Number(amqp091.Uint8, 6), 6}, {8, 8},
			{"30m", 5}, {"7D", 0}, {amqp091.Number(amqp091.Timestamp, uint64(time.Now().Unix()-1)), 5},
		} {
			c := h.openAMQP(t)
			c.consume("s", "", 100, "x-stream-offset", row.offset)
			consumers[c] = row.from
		}
		p.publish("s", "h", "i")
		for c, from := range consumers {
			c.wantDeliveries(all[from:]...)
		}
	})
}

func TestAMQP_prefetchIsCredit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := filled(t, serve(t, nil))
		p.consume("s", "c", 2, "x-stream-offset", "first")
		p.wantDeliveries("0:a", "1:b")
		p.send(1, &amqp091.BasicReject{DeliveryTag: 2, Requeue: true})
		p.wantDeliveries("2:c")
		time.Sleep(time.Minute) // the consumer gives its chunk back meanwhile
		p.send(1, &amqp091.BasicNack{DeliveryTag: 3, Multiple: true})
		p.wantDeliveries("3:d", "4:e")

		p.consume("s", "second", 1, "x-stream-offset", 3)
		p.wantDeliveries("3:d")
		p.cancel("c")
		p.send(1, &amqp091.BasicAck{DeliveryTag: 4}) // of the cancelled consumer
		p.wantSilence()
		p.send(1, &amqp091.BasicAck{Multiple: true})
		p.wantDeliveries("4:e")
		p.send(1, &amqp091.BasicAck{DeliveryTag: 5})
		p.wantException(406, "unknown delivery tag 5")
	})
}

func TestAMQP_offsetsHaveHoles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := filled(t, h)
		h.replica(t, "s").leaveGap(95)
		p.publish("s", "f", "g")
		p.wantAcks(7)
		p.consume("s", "in the hole", 9, "x-stream-offset", 50)
		p.wantDeliveries("100:f", "101:g")
		for _, messages := range [][]string{{"4:e"}, {"100:f"}, {"101:g"}} {
			c := h.openAMQP(t)
			c.consume("s", "app", 1, "x-stream-offset", 4, automaticTracking, true)
			c.wantDeliveries(messages...)
			c.send(1, &amqp091.BasicAck{DeliveryTag: 1})
			synctest.Wait()
		}
	})
}

func TestAMQP_filtersSelectChunks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := serveTwo(t, nil)
		n.created(t, "s")
		p := n.openAMQP(t).confirming()
		message := func(filter string) []byte {
			m := outgoing{key: "s", body: filter}
			if filter != "" {
				m.properties.Headers = table("x-stream-filter-value", filter)
			}
			return m.on(1)
		}
		for i, filter := range []string{"red", "green", ""} {
			p.write(message(filter))
			p.wantAcks(uint64(i + 1))
		}
		p.write(append(message(""), message("blue")...))
		p.wantAcks(5)
		c := n.leader.openAMQP(t)
		c.consume("s", "", 9, "x-stream-offset", 0, "x-stream-filter", listValue(amqp091.Text("red"), amqp091.Text("blue")))
		c.wantDeliveries("0:red", "3:", "4:blue")
		c.consume("s", "", 9, "x-stream-offset", 0, "x-stream-filter", "green", "x-stream-match-unfiltered", true)
		c.wantDeliveries("1:green", "2:", "3:", "4:blue")
	})
}

// An AMQP consumer gets each message of a sub-batch, in every compression. It does so also if the
// node has no memory to keep the chunk.
func TestAMQP_unpacksSubBatches(t *testing.T) {
	for name, memory := range map[string]int64{"with memory": 64 << 20, "without memory to keep a chunk": 256 << 10} {
		inTime(t, name, func(t *testing.T) {
			h := serveReal(t, vfstest.NewMem(), "data", func(c *broker.Config) { c.Memory = admission.NewBudget(memory) })
			publisher := h.open(t)
			publisher.create("s")
			publisher.declare(1, "", "s")
			var frame wire.PublishBuilder
			frame.Begin(nil, 1, 1)
			var wanted []string
			for c := range chunk.CompressionZstd + 1 {
				var messages [][]byte
				for range 3 {
					wanted = append(wanted, fmt.Sprintf("%d:m%[1]d", len(wanted)))
					messages = append(messages, fmt.Append(nil, "m", len(wanted)-1))
				}
				data, size, err := new(compress.Packer).Pack(c, messages)
				if err != nil {
					t.Fatal(err)
				}
				frame.AddSubBatch(uint64(c), uint8(c), 3, uint32(size), data)
			}
			frame.AddSubBatch(5, 1, 2, 100, []byte("no gzip"))
			frame.Add(6, []byte("plain"))
			publisher.write(frame.End())
			publisher.wantConfirms(1, 0, 7)

			p := h.openAMQP(t)
			p.consume("s", "", 1, "x-stream-offset", 1)
			for i, message := range append(wanted[1:], "17:plain") {
				p.wantDeliveries(message)
				p.send(1, &amqp091.BasicAck{DeliveryTag: uint64(i + 1)})
			}
			if overtaken := h.broker.Stats().Overtaken; overtaken != 0 {
				t.Errorf("it counts as overtaken %d times", overtaken)
			}
		})
	}
}

func TestAMQP_headerAboveTheFrameSizeBecomesTheBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		publisher := h.open(t)
		publisher.create("s")
		publisher.declare(1, "", "s")
		stored := string(convert.Append(nil, nil, nil, &amqp091.Properties{Headers: table("h", strings.Repeat("h", 200<<10))}, nil))
		publisher.publish(1, 0, stored)
		p := h.openAMQP(t)
		p.consume("s", "", 1, "x-stream-offset", 0)
		if m := p.delivery(); m.body != stored || string(m.properties.Type) != "amqp-1.0" {
			t.Errorf("got %d bytes of type %q", len(m.body), m.properties.Type)
		}
	})
}

func TestAMQP_acksAreStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := filled(t, h)
		wantStored := func(want chunk.Offset) {
			t.Helper()
			synctest.Wait()
			if offset, known, _ := h.replica(t, "s").QueryOffset("app"); !known || offset != want {
				t.Fatalf("the stored offset is %d (known: %v), want %d", offset, known, want)
			}
		}
		p.consume("s", "app", 9, "x-stream-offset", "first", automaticTracking, true)
		p.wantDeliveries("0:a", "1:b", "2:c", "3:d", "4:e")
		p.send(1, &amqp091.BasicAck{DeliveryTag: 2})
		wantStored(tracking.AtStart)
		p.send(1, &amqp091.BasicReject{DeliveryTag: 1})
		wantStored(1)
		// A library shuts down: it requeues what it has prefetched, and finishes the message in hand.
		p.cancel("app")
		p.send(1, &amqp091.BasicNack{DeliveryTag: 4, Requeue: true}, &amqp091.BasicNack{DeliveryTag: 5, Requeue: true}, &amqp091.BasicAck{DeliveryTag: 3})
		wantStored(2)

		p.consume("s", "app", 9, "x-stream-offset", "first") // without the argument, the tag means nothing
		p.wantDeliveries("0:a", "1:b", "2:c", "3:d", "4:e")
		p.send(1, &amqp091.BasicAck{Multiple: true})
		wantStored(2)
		p.cancel("app")
		p.consume("s", "app", 9, "x-stream-offset", "first", automaticTracking, true)
		p.wantDeliveries("3:d", "4:e")
		p.write(append(methods(1, &amqp091.BasicAck{Multiple: true}), methods(0, &amqp091.ConnectionClose{})...))
		want[*amqp091.ConnectionCloseOK](p)
		wantStored(4)
	})
}

// TestAMQP_acksPushOutNoMessage: the messages fill half of the stream's size limit. The stored offsets
// would fill it many times if they counted.
func TestAMQP_acksPushOutNoMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const messages = 50
		consumers := 100
		if testing.Short() || !scaletest.Full() {
			consumers = 20
		}
		h := serveReal(t, vfstest.NewMem(), "data", nil)
		p := h.openAMQP(t).confirming()
		p.declare("s", "x-max-length-bytes", 10_000, "x-stream-max-segment-size-bytes", 1_000)
		for i := range uint64(messages / 10) {
			p.publish("s", strings.Fields(strings.Repeat("a-message-of-about-fifty-bytes-that-must-stay-here ", 10))...)
			p.wantAcks(10 * (i + 1))
		}
		var all []*amqpPeer
		for i := range consumers {
			all = append(all, h.openAMQP(t))
			all[i].consume("s", fmt.Sprint("consumer-", i), 1, "x-stream-offset", "first", automaticTracking, true)
		}
		for offset := range int64(messages) {
			for _, c := range all {
				m := c.delivery()
				if m.offset != offset {
					t.Fatalf("got offset %d, want %d", m.offset, offset)
				}
				c.send(1, &amqp091.BasicAck{DeliveryTag: m.tag})
			}
			time.Sleep(10 * time.Second) // so that each round of offsets is written
		}
		p.publish("s", "new") // retention runs
		p.wantAcks(messages + 1)
		time.Sleep(time.Hour)
		p.consume("s", "late", 1, "x-stream-offset", "first")
		if m := p.delivery(); m.offset != 0 {
			t.Errorf("the stream begins at %d", m.offset)
		}
		p.consume("s", "consumer-7", 1, "x-stream-offset", "first", automaticTracking, true)
		p.wantDeliveries("50:new")
	})
}

func TestAMQP_requeuedMessagesAreNotPassed(t *testing.T) {
	ack := func(tag uint64) amqp091.Method { return &amqp091.BasicAck{DeliveryTag: tag} }
	requeue := func(tag uint64) amqp091.Method { return &amqp091.BasicReject{DeliveryTag: tag, Requeue: true} }
	for name, settlements := range map[string][]amqp091.Method{
		"the last is finished first":      {ack(1), ack(5), requeue(2), requeue(3), requeue(4)},
		"the last is finished later":      {ack(1), requeue(2), requeue(3), requeue(4), ack(5)},
		"one ack covers all that is left": {requeue(2), &amqp091.BasicAck{Multiple: true}},
	} {
		inTime(t, name, func(t *testing.T) {
			p := filled(t, serve(t, nil))
			p.consume("s", "app", 9, "x-stream-offset", "first", automaticTracking, true)
			p.wantDeliveries("0:a", "1:b", "2:c", "3:d", "4:e")
			p.send(1, settlements...)
			p.cancel("app")
			p.consume("s", "app", 9, automaticTracking, true)
			p.wantDeliveries("1:b", "2:c", "3:d", "4:e")
		})
	}
}

func TestAMQP_closeWaitsForAcksAfterACancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := filled(t, h)
		p.consume("s", "app", 1, "x-stream-offset", "first", automaticTracking, true)
		p.wantDeliveries("0:a")
		p.cancel("app")
		h.replica(t, "s").pause(true)
		p.send(1, &amqp091.BasicAck{DeliveryTag: 1}, &amqp091.ChannelClose{})
		p.wantSilence()
		h.replica(t, "s").pause(false)
		want[*amqp091.ChannelCloseOK](p)
		if _, known, _ := h.replica(t, "s").QueryOffset("app"); !known {
			t.Error("the offset is not stored")
		}
	})
}

func TestAMQP_acksWithoutTheReadRightStoreNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := filled(t, h)
		p.consume("s", "app", 1, "x-stream-offset", "first", automaticTracking, true)
		p.wantDeliveries("0:a")
		h.permit(t, "guest", "/", ".*", ".*", "")
		want[*amqp091.BasicCancel](p)
		p.send(1, &amqp091.BasicAck{DeliveryTag: 1})
		p.wantSilence()
		if offset, _, _ := h.replica(t, "s").QueryOffset("app"); offset != tracking.AtStart {
			t.Errorf("the offset %d is stored", offset)
		}
	})
}

// The broker keeps only a few of a consumer's arguments to show to operators.
func TestAMQP_keepsFewArgumentsOfAConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		var arguments []any
		for i := range 500 {
			arguments = append(arguments, fmt.Sprint(i), true)
		}
		filled(t, h).consume("s", "c", 1, arguments...)
		if kept := len(h.broker.Connections()[0].Consumers[0].Properties); kept > 17 {
			t.Errorf("%d arguments are kept", kept)
		}
	})
}
