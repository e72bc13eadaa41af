package broker_test

import (
	"encoding/binary"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/wire/amqp091"
)

// awaitTag skips frames without allocating, until a method of the kind has a tag of at least upTo. The
// tag follows skip bytes of the method's fields.
func (p *amqpPeer) awaitTag(kind amqp091.Method, skip int, upTo uint64) {
	p.SetReadDeadline(time.Now().Add(time.Minute))
	for tag := uint64(0); tag < upTo; {
		head, err := p.in.Peek(amqp091.HeadSize)
		if err == nil {
			head, err = p.in.Peek(int(amqp091.FrameSize(head)))
		}
		if err != nil {
			p.t.Fatal(err)
		}
		if payload := head[amqp091.HeadSize:]; head[0] == byte(amqp091.FrameMethod) && amqp091.IDOf(payload) == kind.ID() {
			tag = binary.BigEndian.Uint64(payload[4+skip:])
		}
		_, _ = p.in.Discard(len(head))
	}
}

// BenchmarkAMQP counts rounds of 1,000 messages of 100 bytes, with a client that does almost no work.
func BenchmarkAMQP(b *testing.B) {
	const round = 1000
	frames := slices.Repeat(outgoing{key: "s", body: strings.Repeat("m", 100), properties: amqp091.Properties{DeliveryMode: 2, HasDeliveryMode: true}}.on(1), round)
	start := func(b *testing.B) *amqpPeer {
		p := serveReal(b, vfstest.NewMem(), "data", nil).openAMQP(b).confirming()
		p.declare("s")
		b.ReportAllocs()
		b.ResetTimer()
		for i := range uint64(b.N) {
			p.write(frames)
			p.awaitTag(&amqp091.BasicAck{}, 0, (i+1)*round)
		}
		return p
	}
	b.Run("publish", func(b *testing.B) { start(b) })
	b.Run("consume", func(b *testing.B) {
		p := start(b)
		b.ResetTimer()
		p.consume("s", "c", round, "x-stream-offset", "first", automaticTracking, true)
		for i := range uint64(b.N) {
			p.awaitTag(&amqp091.BasicDeliver{}, len("\x01c"), (i+1)*round)
			p.send(1, &amqp091.BasicAck{DeliveryTag: (i + 1) * round, Multiple: true})
		}
	})
}
