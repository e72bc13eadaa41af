package amqp

import (
	"slices"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/amqp091"
	"github.com/millrace/millrace/wire/convert"
)

const (
	// turnBytes is how much one consumer may send before the next has its turn. One message always fits.
	turnBytes = 64 << 10
	// keepFor is the least time for which an idle consumer's cursor keeps its partly delivered chunk
	// in memory. The cursor drops the chunk within twice that.
	keepFor = time.Second
)

// deliverer turns messages into deliveries. Only the writer goroutine uses it.
type deliverer struct {
	client *broker.Client
	socket *socket.Writer
	admit  func(shared any, bytes int) bool // reserves the memory for a large delivery
	out    *outbox                          // decides whose turn it is; see schedule.go
	stores *offsetStore
	memory *readerMemory
	agreed *agreement
	failed func(*consumer, error)

	kept  map[*cursor]keeping
	sweep <-chan time.Time // fires when dropKept is due; nil while nothing is kept

	// Scratch values that each delivery reuses.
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

// deliver lets the ready consumers take turns to add to the writer's round, the output of its next
// write. more is true if the round filled up before they were done. All wait while one waits for memory.
func (d *deliverer) deliver() (more bool, err error) {
	for work, most := 0, d.socket.RoundBytes(d.client.Config().DeliverBytes); work < most; work += d.turn.bytes {
		c, credit := d.out.next()
		if c == nil {
			d.socket.Release() // the consumer that waited may have ended
			return false, nil
		}
		if err := d.serve(c, credit); err != nil {
			return false, err
		}
		if d.socket.EndTurn() {
			d.out.favour(c)
			return false, nil
		}
	}
	return true, nil
}

// serve gives one consumer its turn. A large body ends the turn, and leaves straight from its chunk. It
// returns only errors of the socket.
func (d *deliverer) serve(c *consumer, credit int) (err error) {
	d.turn = turn{memory: d.memory, client: d.client, stream: c.stream.Name, admit: d.admit}
	t, firstTag := &d.turn, c.channel.delivered+1
	d.offsets = d.offsets[:0]
	var broken error
	var large []byte
	for most := d.socket.RoundBytes(turnBytes); len(d.offsets) < credit && t.bytes < most && large == nil && !t.atEnd && !t.starved && broken == nil; {
		message, offset, found, err := c.cursor.next(t)
		broken = err
		if found {
			before := len(d.socket.Buf)
			large = d.appendDelivery(c, message, offset)
			t.bytes += len(d.socket.Buf) - before + len(large)
			d.offsets = append(d.offsets, offset)
		}
	}
	t.counts.Messages = uint64(len(d.offsets))
	d.client.CountDeliveries(c.stream.Incarnation, t.counts)
	d.out.served(c, firstTag, d.offsets, t.atEnd || broken != nil, t.caughtUp) // before the client can settle anything
	if t.skippedEnd > 0 {
		d.out.skipped(c, t.skippedEnd, d.stores.advanceSoon)
	}
	if large != nil {
		err = d.sendBody(c.channel.id, large)
		d.message = convert.Delivery{} // it may own the body
	}
	d.forgetMessage()
	d.pause(&c.cursor, t)
	t.end()
	if t.counts.Overtaken > 0 {
		d.client.Lost("retention has overtaken a consumer, which goes on at the first message", "stream", c.stream.Name, "consumer", c.tag)
	}
	if broken != nil {
		d.failed(c, broken)
	}
	return err
}

// forgetMessage clears the fields that point into the last message, because they would keep the message's whole chunk
// in memory.
func (d *deliverer) forgetMessage() {
	d.method = amqp091.BasicDeliver{}
	d.message.Exchange = nil
	d.message.RoutingKey = nil
	d.message.Properties = amqp091.Properties{}
	d.message.Body = nil
}

// appendDelivery adds a message to the output. It leaves out a large body, and returns that.
func (d *deliverer) appendDelivery(c *consumer, stored []byte, offset chunk.Offset) (large []byte) {
	ch, m, frameMax := c.channel, &d.message, d.agreed.frameMax
	m.Read(stored, c.stream.Name, uint64(offset))
	ch.delivered++
	d.method = amqp091.BasicDeliver{Tag: c.tag, DeliveryTag: ch.delivered, Exchange: m.Exchange, RoutingKey: m.RoutingKey}
	buf := d.encoder.Method(d.socket.Buf, ch.id, &d.method)
	headerAt, body := len(buf), m.Body
	if buf = amqp091.AppendHeader(buf, ch.id, uint64(len(body)), &m.Properties); len(buf)-headerAt > int(frameMax) {
		// A header can't be split, and clients close the connection at a frame that is too large.
		headers := amqp091.Table(nil).With(convert.OffsetHeader, amqp091.Number(amqp091.Int64, uint64(offset)))
		body = stored
		buf = amqp091.AppendHeader(buf[:headerAt], ch.id, uint64(len(body)), &amqp091.Properties{Type: []byte("amqp-1.0"), Headers: headers})
	}
	if d.client.Account().Large(len(body)) {
		d.socket.Buf = buf
		return body
	}
	d.socket.Buf = amqp091.AppendBody(buf, ch.id, body, frameMax)
	return nil
}

// sendBody writes a body without copying it.
func (d *deliverer) sendBody(channel uint16, body []byte) error {
	for piece := range slices.Chunk(body, int(d.agreed.frameMax)-amqp091.Overhead) {
		d.socket.Buf = amqp091.AppendBodyHead(d.socket.Buf, channel, len(piece))
		if err := d.socket.Send(piece); err != nil {
			return err
		}
		d.socket.Buf = amqp091.AppendFrameEnd(d.socket.Buf)
	}
	return d.socket.Flush()
}

// pause lets a cursor keep its chunk until its next turn, if the node has enough free memory.
func (d *deliverer) pause(c *cursor, t *turn) {
	before, size := d.kept[c].bytes, c.size(t)
	budget := d.client.Config().Memory
	if t.starved || size > before && d.memory.kept.Load()+size-before > budget.Max()/keptPart {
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
