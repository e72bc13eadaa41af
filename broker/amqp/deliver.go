package amqp

import (
	"slices"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/cursor"
	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/amqp091"
	"github.com/millrace/millrace/wire/convert"
)

// deliverer turns messages into deliveries. Only the writer goroutine uses it.
type deliverer struct {
	client  *broker.Client
	socket  *socket.Writer
	out     *outbox // decides whose turn it is; see schedule.go
	stores  *offsetStore
	cursors cursor.Keeper
	agreed  *agreement
	failed  func(*consumer, error)

	// Scratch values that each delivery reuses.
	encoder amqp091.Encoder
	method  amqp091.BasicDeliver
	message convert.Delivery
	offsets []chunk.Offset
}

// deliver is the way out for messages; see socket.Writer.Round.
func (d *deliverer) deliver() (more bool, err error) {
	return d.socket.Round(d.client.Config().DeliverBytes, d.serveNext, d.out.favour)
}

func (d *deliverer) serveNext(int) (_ *consumer, bytes int, err error) {
	c, credit := d.out.next()
	if c == nil {
		return nil, 0, nil
	}
	t := d.cursors.Begin(d.socket.RoundBytes(socket.TurnBytes))
	err = d.serve(c, credit, t)
	return c, t.Bytes, err
}

// serve gives one consumer its turn. A large body ends the turn, and leaves straight from its chunk. It
// returns only errors of the socket.
func (d *deliverer) serve(c *consumer, credit int, t *cursor.Turn) (err error) {
	firstTag := c.channel.delivered + 1
	d.offsets = d.offsets[:0]
	var broken error
	var large []byte
	for len(d.offsets) < credit && !t.Over() && large == nil && broken == nil {
		var m cursor.Message
		switch m, broken = c.cursor.Next(t); {
		case m.Records == 0:
		case m.Unreadable != nil:
			d.client.Lost("a consumer skips a sub-batch that can't be unpacked", "stream", c.stream.Name, "offset", m.Offset, "error", m.Unreadable)
		case len(m.Body) > admission.TightBytes && convert.CopiesBody(m.Body) && !c.cursor.Reserve(t, len(m.Body)):
			c.cursor.Unread(&m)
		default:
			before := len(d.socket.Buf)
			large = d.appendDelivery(c, m.Body, m.Offset)
			t.Bytes += len(d.socket.Buf) - before + len(large)
			d.offsets = append(d.offsets, m.Offset)
		}
	}
	t.Counts.Messages = uint64(len(d.offsets))
	d.client.CountDeliveries(c.stream.Incarnation, t.Counts)
	d.out.served(c, firstTag, d.offsets, t.AtEnd || broken != nil, t.CaughtUp) // before the client can settle anything
	if t.SkippedEnd > 0 {
		d.out.skipped(c, t, d.stores.advanceSoon)
	}
	if large != nil {
		err = d.sendBody(c.channel.id, large)
		d.message = convert.Delivery{} // it may own the body
	}
	d.forgetMessage()
	d.cursors.End(&c.cursor)
	if t.Counts.Overtaken > 0 {
		d.client.Lost("a consumer skips messages that retention has deleted or that were accepted as lost", "stream", c.stream.Name, "consumer", c.tag)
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
	ch := c.channel
	m := &d.message
	frameMax := d.agreed.frameMax
	m.Read(stored, c.stream.Name, uint64(offset))
	ch.delivered++
	d.method = amqp091.BasicDeliver{Tag: c.tag, DeliveryTag: ch.delivered, Redelivered: offset+1 == c.requeuedEnd, Exchange: m.Exchange, RoutingKey: m.RoutingKey}
	buf := d.encoder.Method(d.socket.Buf, ch.id, &d.method)
	headerAt := len(buf)
	body := m.Body
	buf = amqp091.AppendHeader(buf, ch.id, uint64(len(body)), &m.Properties)
	if len(buf)-headerAt > int(frameMax) {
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
