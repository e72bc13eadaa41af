package broker_test

import (
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp091"
	"github.com/millrace/millrace/wire/compress"
	"github.com/millrace/millrace/wire/convert"
)

// The tests of this file have memory for three large messages, and bring many more.
const (
	smallBudget = 8 << 20
	largeBytes  = 1<<20 - 1000
	crowd       = 20
)

var largeBody = strings.Repeat("0123456789", largeBytes/10)

func serveSmall(t *testing.T) (*server, *admission.Budget) {
	memory := admission.NewBudget(smallBudget)
	h := serveReal(t, vfstest.NewMem(), "data", func(c *broker.Config) { c.Memory = memory })
	h.addUser(t, "other", "other")
	h.permit(t, "other", "/", ".*", ".*", ".*")
	return h, memory
}

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // for the pools
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func wantWithin(t *testing.T, memory *admission.Budget) {
	t.Helper()
	synctest.Wait()
	if memory.Disconnects() > 0 || memory.Held() > memory.Max() {
		t.Fatalf("%d connections were closed, and the others hold %d bytes of %d", memory.Disconnects(), memory.Held(), memory.Max())
	}
}

func publishFrame(add func(*wire.PublishBuilder)) []byte {
	var frame wire.PublishBuilder
	frame.Begin(nil, 1, 1)
	add(&frame)
	return frame.End()
}

// dataSection is a part of an AMQP 1.0 body.
func dataSection(text string) string {
	n := len(text)
	return string([]byte{0, 0x53, 0x75, 0xb0, byte(n >> 24), byte(n >> 16), byte(n >> 8), byte(n)}) + text
}

func TestMemory_AMQPConsumersOfALargeMessage(t *testing.T) {
	packed, size, err := new(compress.Packer).Pack(chunk.CompressionGzip, [][]byte{[]byte(largeBody)})
	if err != nil {
		t.Fatal(err)
	}
	for name, add := range map[string]func(*wire.PublishBuilder){
		"plain": func(b *wire.PublishBuilder) { b.Add(1, []byte(largeBody)) },
		"with a routing key": func(b *wire.PublishBuilder) {
			b.Add(1, convert.Append(nil, []byte("x"), []byte("key"), &amqp091.Properties{}, []byte(largeBody)))
		},
		"compressed":   func(b *wire.PublishBuilder) { b.AddSubBatch(1, uint8(chunk.CompressionGzip), 1, uint32(size), packed) },
		"in two parts": func(b *wire.PublishBuilder) { b.Add(1, []byte(dataSection(largeBody[:9])+dataSection(largeBody[9:]))) },
	} {
		inTime(t, name, func(t *testing.T) {
			h, memory := serveSmall(t)
			p := h.open(t)
			p.create("s")
			p.declare(1, "", "s")
			p.write(publishFrame(add))
			p.wantConfirms(1, 1, 1)
			var consumers []*amqpPeer
			before := liveHeap()
			for range crowd {
				consumers = append(consumers, h.openAMQP(t))
				consumers[len(consumers)-1].consume("s", "", 1, "x-stream-offset", "first")
			}
			check := func() {
				t.Helper()
				wantWithin(t, memory)
				if grown := liveHeap() - before; grown > smallBudget {
					t.Errorf("the heap has grown by %d bytes", grown)
				}
			}
			check()
			var reading sync.WaitGroup
			for i, c := range consumers {
				reading.Go(func() {
					if c.delivery().body != largeBody {
						t.Errorf("consumer %d got another body", i)
					}
				})
			}
			reading.Wait()
			time.Sleep(3 * time.Second) // until the cursors rest
			check()
			if memory.Held() > 0 {
				t.Errorf("%d bytes are still held", memory.Held())
			}
		})
	}
}

// storeLarge stores large messages in the stream s, each in a chunk of its own.
func (h *server) storeLarge(t *testing.T, count uint64, body string) {
	p := h.open(t)
	p.create("s")
	p.declare(1, "", "s")
	for id := range count {
		p.publish(1, id, body)
		p.wantConfirms(1, id, 1)
	}
}

func TestMemory_streamConsumersOfLargeChunks(t *testing.T) {
	for name, chunks := range map[string]uint64{"a shared one counts once": 1, "different ones take turns": crowd} {
		inTime(t, name, func(t *testing.T) {
			h, memory := serveSmall(t)
			body := largeBody
			if chunks == 1 {
				body = body[:250_000] // it must fit in the cache
			}
			h.storeLarge(t, chunks, body)
			var consumers []*peer
			for i := range uint64(crowd) {
				consumers = append(consumers, h.open(t))
				consumers[i].subscribe(0, "s", wire.OffsetSpec{Type: wire.OffsetAt, Offset: i % chunks}, 1)
				time.Sleep(20 * time.Millisecond) // until its first turn
			}
			wantWithin(t, memory)
			if chunks == 1 && memory.Held() > 2*int64(len(body)) {
				t.Errorf("one chunk counts as %d bytes", memory.Held())
			}
			for i, c := range consumers {
				if got := c.wantDeliver(); uint64(got.first) != uint64(i)%chunks || got.messages[0] != body {
					t.Fatalf("consumer %d got offset %d, or another body", i, got.first)
				}
			}
		})
	}
}

func TestMemory_largeFramesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, memory := serveSmall(t)
		h.open(t).create("s")
		frame := publishFrame(func(b *wire.PublishBuilder) { b.Add(1, []byte(largeBody)) })
		message := outgoing{key: "s", body: largeBody}.on(1)
		goOn := make(chan struct{})
		send := func(write func([]byte) (int, error), all []byte) {
			_, _ = write(all[:len(all)-100]) // the missing confirm would tell
			<-goOn
			_, _ = write(all[len(all)-100:])
		}
		var confirms sync.WaitGroup // each client reads at once, because a batch counts until its confirm is read
		for range crowd / 2 {
			p, q := h.openAs(t, "guest", "guest", &wire.Tune{}), h.openAMQP(t).confirming()
			p.declare(1, "", "s")
			go send(p.Write, frame)
			go send(q.Write, message)
			confirms.Go(func() { p.wantConfirms(1, 1, 1) })
			confirms.Go(func() { q.wantAcks(1) })
		}
		synctest.Wait()
		disconnects, held := memory.Disconnects(), memory.Held()
		close(goOn)
		confirms.Wait()
		if disconnects > 0 || held > smallBudget {
			t.Fatalf("%d connections were closed, and the others hold %d bytes", disconnects, held)
		}
		wantWithin(t, memory)
	})
}

// A client that reads no confirms must not use up the unconfirmed bytes of the node.
func TestMemory_unreadConfirmsStopNobodyElse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := serveSmall(t)
		h.storeLarge(t, 1, largeBody)
		frames := publishFrame(func(b *wire.PublishBuilder) { b.Add(1, []byte(largeBody[:100_000])) })
		for range 2 {
			p := h.open(t)
			p.declare(1, "", "s")
			p.subscribe(0, "s", first, 1)
			time.Sleep(time.Second) // its socket is full now
			go p.Write([]byte(strings.Repeat(string(frames), 25)))
		}
		time.Sleep(time.Second)
		p := h.openAs(t, "other", "other", &wire.Tune{})
		p.declare(1, "", "s")
		p.publish(1, 1, "m")
		p.wantConfirms(1, 1, 1)
	})
}

func TestMemory_quietPublisherPassesBusyOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, func(c *broker.Config) { c.Memory = admission.NewBudget(smallBudget) })
		busy, quiet := h.open(t), h.open(t)
		busy.create("slow")
		busy.create("s")
		busy.declare(1, "", "slow")
		quiet.declare(1, "", "s")
		h.replica(t, "slow").hold()
		frame := publishFrame(func(b *wire.PublishBuilder) { b.Add(1, []byte(largeBody[:100_000])) })
		go busy.Write([]byte(strings.Repeat(string(frame), 50)))
		wantSettled(t, "the busy one waits", func() bool { return h.broker.Stats().Blocked == 1 })
		quiet.publish(1, 1, "m")
		quiet.wantConfirms(1, 1, 1)
	})
}

// fanOut binds new streams to amq.fanout.
func (h *server) fanOut(t *testing.T, streams int) {
	p := h.openAMQP(t)
	for i := range streams {
		name := fmt.Sprint("s", i)
		p.declare(name)
		p.send(1, &amqp091.QueueBind{Queue: name, Exchange: "amq.fanout"})
		want[*amqp091.QueueBindOK](p)
	}
}

func TestMemory_declarationsCount(t *testing.T) {
	const count = 100
	for name, declare := range map[string]func(*testing.T, *server){
		"streams of an AMQP publisher": func(t *testing.T, h *server) {
			p := h.openAMQP(t).confirming()
			p.write(outgoing{exchange: "amq.fanout"}.on(1))
			p.wantAcks(1)
		},
		"AMQP channels": func(t *testing.T, h *server) {
			p := h.openAMQP(t)
			for id := range uint16(count) {
				p.openChannel(2 + id)
			}
		},
		"publishers": func(t *testing.T, h *server) {
			p := h.open(t)
			for id := range uint8(count) {
				p.declare(id, "", "s0")
			}
		},
		"subscriptions": func(t *testing.T, h *server) {
			p := h.open(t)
			for id := range uint8(count) {
				p.subscribe(id, "s0", first, 1)
			}
		},
		"streams of stored offsets": func(t *testing.T, h *server) {
			p := h.open(t)
			for i := range count {
				p.ask(&wire.QueryOffset{Correlation: 1, Reference: "r", Stream: fmt.Sprint("s", i)})
			}
		},
	} {
		inTime(t, name, func(t *testing.T) {
			memory := admission.NewBudget(smallBudget)
			h := serve(t, func(c *broker.Config) { c.Memory = memory })
			h.fanOut(t, count)
			declare(t, h)
			synctest.Wait()
			if memory.Held() < count*200 {
				t.Errorf("%d of them count as %d bytes", count, memory.Held())
			}
			if err := h.broker.Close(t.Context()); err != nil || memory.Held() != 0 {
				t.Errorf("%d bytes are held after the end: %v", memory.Held(), err)
			}
		})
	}
}

// Each batch costs a chunk and a sync. So a stream must get as few, however many other streams there are.
func TestAMQP_fanoutKeepsBatchesWhole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const streams, messages = 200, 20
		h := serve(t, nil)
		h.fanOut(t, streams)
		p := h.openAMQP(t).confirming()
		p.write(outgoing{exchange: "amq.fanout"}.on(1)) // the first one opens the forwarders
		p.wantAcks(1)
		before, _ := h.replica(t, "s7").Committed()
		var frames []byte
		stored := []string{"0:"}
		for i := range messages {
			frames = append(frames, outgoing{exchange: "amq.fanout", body: fmt.Sprintf("%0100d", i)}.on(1)...)
			stored = append(stored, fmt.Sprintf("%d:%0100d", i+1, i))
		}
		p.write(frames)
		p.wantAcks(1 + messages)
		if after, _ := h.replica(t, "s7").Committed(); after != before+1 {
			t.Errorf("one write made %d batches", after-before)
		}
		h.wantStored(t, "s7", stored...)
	})
}
