package amqp

import (
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/amqp091"
	"github.com/millrace/millrace/wire/convert"
)

const (
	// turnBytes is how much one consumer may send before the next has its turn. One message always fits.
	turnBytes = 64 << 10
	// keepFor is how long a cursor keeps its chunk without a turn, at least. It drops it within twice that.
	keepFor = time.Second
)

// deliverer turns messages into deliveries. Only the writer goroutine uses it.
type deliverer struct {
	client *broker.Client
	out    *outbox // decides whose turn it is; see schedule.go
	memory *readerMemory
	agreed *agreement
	failed func(*consumer, error)

	kept  map[*cursor]keeping
	sweep <-chan time.Time // fires when dropKept is due; nil while nothing is kept

	// Reused.
	encoder amqp091.Encoder
	method  amqp091.BasicDeliver
	message convert.Delivery
	offsets []chunk.Offset
	turn    turn
}

// keeping is what a cursor keeps between turns.
type keeping struct {
	bytes int64
	used  bool // it has had a turn since the last sweep
}

// deliver lets the ready consumers take turns to append to buf. more is true if the round filled up
// before they were done.
func (d *deliverer) deliver(buf []byte) (longer []byte, more bool) {
	for work := 0; work < d.client.Config().DeliverBytes; work += d.turn.bytes {
		c, credit := d.out.next()
		if c == nil {
			return buf, false
		}
		buf = d.serve(buf, c, credit)
	}
	return buf, true
}

// serve gives one consumer its turn.
func (d *deliverer) serve(buf []byte, c *consumer, credit int) []byte {
	d.turn = turn{memory: d.memory, client: d.client, stream: c.stream.Name}
	t, firstTag := &d.turn, c.channel.delivered+1
	d.offsets = d.offsets[:0]
	var broken error
	for len(d.offsets) < credit && t.bytes < turnBytes && !t.atEnd && broken == nil {
		message, offset, found, err := c.cursor.next(t)
		broken = err
		if found {
			before := len(buf)
			buf = d.appendDelivery(buf, c, message, offset)
			t.bytes += len(buf) - before
			d.offsets = append(d.offsets, offset)
		}
	}
	d.pause(&c.cursor, t)
	t.end()
	d.message.Body, d.message.Properties = nil, amqp091.Properties{} // they point into a chunk
	t.counts.Messages = uint64(len(d.offsets))
	d.client.CountDeliveries(t.counts)
	d.out.served(c, firstTag, d.offsets, t.atEnd || broken != nil, t.caughtUp)
	if t.counts.Overtaken > 0 {
		d.client.Lost("retention has overtaken a consumer, which goes on at the first message", "stream", c.stream.Name, "consumer", c.tag)
	}
	if broken != nil {
		d.failed(c, broken)
	}
	return buf
}

func (d *deliverer) appendDelivery(buf []byte, c *consumer, stored []byte, offset chunk.Offset) []byte {
	ch, m, frameMax := c.channel, &d.message, d.agreed.frameMax
	m.Read(stored, c.stream.Name, uint64(offset))
	ch.delivered++
	d.method = amqp091.BasicDeliver{Tag: c.tag, DeliveryTag: ch.delivered, Exchange: m.Exchange, RoutingKey: m.RoutingKey}
	buf = d.encoder.Method(buf, ch.id, &d.method)
	headerAt, body := len(buf), m.Body
	if buf = amqp091.AppendHeader(buf, ch.id, uint64(len(body)), &m.Properties); len(buf)-headerAt > int(frameMax) {
		// A header can't be split, and clients close the connection at a frame that is too large.
		headers := amqp091.Table(nil).With(convert.OffsetHeader, amqp091.Number(amqp091.Int64, uint64(offset)))
		body = stored
		buf = amqp091.AppendHeader(buf[:headerAt], ch.id, uint64(len(body)), &amqp091.Properties{Type: []byte("amqp-1.0"), Headers: headers})
	}
	return amqp091.AppendBody(buf, ch.id, body, frameMax)
}

// pause lets a cursor keep its place in memory until its next turn, if the node has room for that.
func (d *deliverer) pause(c *cursor, t *turn) {
	before, size := d.kept[c].bytes, c.size(t)
	budget := d.client.Config().Memory
	if size > before && d.memory.kept.Load()+size-before > budget.Max()/keptPart {
		size = 0
	}
	d.count(size - before)
	if size == 0 {
		c.drop()
		delete(d.kept, c)
		return
	}
	c.keep()
	if d.sweep == nil {
		d.kept, d.sweep = map[*cursor]keeping{}, time.After(keepFor)
	}
	d.kept[c] = keeping{bytes: size, used: true}
}

func (d *deliverer) count(bytes int64) {
	if bytes != 0 {
		d.memory.kept.Add(bytes)
		d.client.Config().Memory.Add(bytes)
	}
}

// dropKept frees the cursors that have had no turn since the last call, or all of them.
func (d *deliverer) dropKept(all bool) {
	for c, k := range d.kept {
		if k.used && !all {
			d.kept[c] = keeping{bytes: k.bytes}
			continue
		}
		c.drop()
		d.count(-k.bytes)
		delete(d.kept, c)
	}
	if d.sweep = nil; len(d.kept) > 0 {
		d.sweep = time.After(keepFor)
	}
}
