package broker_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/broker/amqp"
	"github.com/millrace/millrace/wire/amqp091"
)

// The tests of package amqp are in this package, because they need its fake node and its stream client.

// amqpPeer is an AMQP client that sends any frame and looks at each one that comes. Its shorthands
// use channel 1.
type amqpPeer struct {
	net.Conn
	t  testing.TB
	in *bufio.Reader
}

// dialAMQP connects and says nothing.
func (h *server) dialAMQP(t testing.TB) *amqpPeer {
	t.Helper()
	if h.connectAMQP == nil {
		var listener net.Listener
		listener, h.connectAMQP = listen(t)
		go func() { _ = h.broker.Serve(listener, nil, amqp.Protocol()) }() // until the broker closes
	}
	conn, err := h.connectAMQP()
	if err != nil {
		t.Fatal(err)
	}
	return newAMQPPeer(t, conn)
}

func newAMQPPeer(t testing.TB, conn net.Conn) *amqpPeer {
	t.Cleanup(func() { conn.Close() })
	return &amqpPeer{Conn: conn, t: t, in: bufio.NewReader(conn)}
}

// openAMQP connects as guest, and opens channel 1.
func (h *server) openAMQP(t testing.TB) *amqpPeer {
	t.Helper()
	return h.dialAMQP(t).openAs("guest")
}

// openAs logs a user in whose password is its name.
func (p *amqpPeer) openAs(user string) *amqpPeer {
	p.t.Helper()
	p.logIn("PLAIN", "\x00"+user+"\x00"+user)
	p.enter(&amqp091.ConnectionTuneOK{}, "/")
	want[*amqp091.ConnectionOpenOK](p)
	p.openChannel(1)
	return p
}

func (p *amqpPeer) logIn(mechanism, response string) *amqp091.ConnectionStart {
	p.t.Helper()
	p.write([]byte(amqp091.ProtocolHeader))
	start := want[*amqp091.ConnectionStart](p)
	capabilities := amqp091.Value{Type: amqp091.Nested, Data: table("connection.blocked", true)}
	p.send(0, &amqp091.ConnectionStartOK{
		Mechanism: mechanism, Response: []byte(response), Properties: table("connection_name", "peer", "capabilities", capabilities),
	})
	return start
}

func (p *amqpPeer) enter(tune *amqp091.ConnectionTuneOK, vhost string) {
	p.t.Helper()
	want[*amqp091.ConnectionTune](p)
	p.send(0, tune, &amqp091.ConnectionOpen{VirtualHost: vhost})
}

func (p *amqpPeer) openChannel(id uint16) {
	p.t.Helper()
	p.send(id, &amqp091.ChannelOpen{})
	want[*amqp091.ChannelOpenOK](p)
}

// table makes a table of alternating names and values.
func table(pairs ...any) (t amqp091.Table) {
	for pair := range slices.Chunk(pairs, 2) {
		value, _ := pair[1].(amqp091.Value)
		switch v := pair[1].(type) {
		case string:
			value = amqp091.Text(v)
		case bool:
			value = amqp091.Flag(v)
		case int:
			value = amqp091.Number(amqp091.Int32, uint64(v))
		}
		t = t.With(pair[0].(string), value)
	}
	return t
}

func (p *amqpPeer) write(b []byte) {
	p.t.Helper()
	p.SetWriteDeadline(time.Now().Add(waitTimeout))
	if _, err := p.Write(b); err != nil {
		p.t.Fatal(err)
	}
}

func methods(channel uint16, list ...amqp091.Method) (b []byte) {
	for _, m := range list {
		b = amqp091.AppendMethod(b, channel, m)
	}
	return b
}

func (p *amqpPeer) send(channel uint16, list ...amqp091.Method) {
	p.t.Helper()
	p.write(methods(channel, list...))
}

// frameWithin returns the next frame.
func (p *amqpPeer) frameWithin(limit time.Duration) (amqp091.Frame, error) {
	p.SetReadDeadline(time.Now().Add(limit))
	head, err := p.in.Peek(amqp091.HeadSize)
	if err != nil {
		return amqp091.Frame{}, err
	}
	b := make([]byte, amqp091.FrameSize(head))
	if _, err := io.ReadFull(p.in, b); err != nil {
		return amqp091.Frame{}, err
	}
	return amqp091.DecodeFrame(b)
}

func (p *amqpPeer) frame(kind amqp091.FrameType) amqp091.Frame {
	p.t.Helper()
	frame, err := p.frameWithin(time.Minute)
	if err != nil || frame.Type != kind {
		p.t.Fatalf("got a frame of type %d (%v), want type %d", frame.Type, err, kind)
	}
	return frame
}

// want reads the next frame, which must be the method M.
func want[M amqp091.Method](p *amqpPeer) M {
	p.t.Helper()
	m, err := new(amqp091.Decoder).Method(p.frame(amqp091.FrameMethod).Payload)
	got, ok := m.(M)
	if !ok {
		p.t.Fatalf("got %T%+v (%v), want %s", m, m, err, got.ID())
	}
	return got
}

func (p *amqpPeer) wantSilence() {
	p.t.Helper()
	synctest.Wait()
	if frame, err := p.frameWithin(50 * time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
		p.t.Fatalf("got %s (%v), want silence", amqp091.IDOf(frame.Payload), err)
	}
}

func (p *amqpPeer) wantEnd() {
	p.t.Helper()
	if frame, err := p.frameWithin(waitTimeout); !errors.Is(err, io.EOF) {
		p.t.Fatalf("got %+v (%v), want the end of the connection", frame, err)
	}
}

// wantException wants the broker to close channel 1 or the connection, as the code says, and agrees.
// It opens the channel again.
func (p *amqpPeer) wantException(code amqp091.Code, text string) {
	p.t.Helper()
	if !code.ClosesChannel() {
		p.wantClose(code, text)
		return
	}
	if got := want[*amqp091.ChannelClose](p); got.Code != code || !strings.Contains(got.Text, text) {
		p.t.Fatalf("got %+v, want code %d and %q", got, code, text)
	}
	p.send(1, &amqp091.ChannelCloseOK{})
	p.openChannel(1)
}

func (p *amqpPeer) wantClose(code amqp091.Code, text string) {
	p.t.Helper()
	if got := want[*amqp091.ConnectionClose](p); got.Code != code || !strings.Contains(got.Text, text) {
		p.t.Fatalf("got %+v, want code %d and %q", got, code, text)
	}
	p.send(0, &amqp091.ConnectionCloseOK{})
	p.wantEnd()
}

func streamQueue(name string, arguments ...any) *amqp091.QueueDeclare {
	return &amqp091.QueueDeclare{Queue: name, Durable: true, Arguments: table(append(arguments, "x-queue-type", "stream")...)}
}

func (p *amqpPeer) declare(name string, arguments ...any) *amqp091.QueueDeclareOK {
	p.t.Helper()
	p.send(1, streamQueue(name, arguments...))
	return want[*amqp091.QueueDeclareOK](p)
}

func (p *amqpPeer) confirming() *amqpPeer {
	p.send(1, &amqp091.ConfirmSelect{NoWait: true})
	return p
}

// outgoing is a message to publish.
type outgoing struct {
	exchange, key, body string
	mandatory           bool
	properties          amqp091.Properties
}

func (m outgoing) on(channel uint16) []byte {
	b := methods(channel, &amqp091.BasicPublish{Exchange: []byte(m.exchange), RoutingKey: []byte(m.key), Mandatory: m.mandatory})
	return amqp091.AppendBody(amqp091.AppendHeader(b, channel, uint64(len(m.body)), &m.properties), channel, []byte(m.body), 128<<10)
}

// publish sends messages to a stream in one write.
func (p *amqpPeer) publish(stream string, bodies ...string) {
	p.t.Helper()
	var b []byte
	for _, body := range bodies {
		b = append(b, outgoing{key: stream, body: body}.on(1)...)
	}
	p.write(b)
}

// wantAcks reads acks until one covers the message with a number.
func (p *amqpPeer) wantAcks(upTo uint64) {
	p.t.Helper()
	for tag := uint64(0); tag != upTo; {
		tag = want[*amqp091.BasicAck](p).DeliveryTag
		if tag > upTo {
			p.t.Fatalf("got the ack of %d, want that of %d", tag, upTo)
		}
	}
}

func (p *amqpPeer) consume(stream, tag string, prefetch uint16, arguments ...any) {
	p.t.Helper()
	p.send(1, &amqp091.BasicQos{PrefetchCount: prefetch}, &amqp091.BasicConsume{Queue: stream, Tag: tag, Arguments: table(arguments...)})
	want[*amqp091.BasicQosOK](p)
	want[*amqp091.BasicConsumeOK](p)
}

func (p *amqpPeer) cancel(tag string) {
	p.t.Helper()
	p.send(1, &amqp091.BasicCancel{Tag: tag})
	want[*amqp091.BasicCancelOK](p)
}

// arrival is a message from the broker.
type arrival struct {
	tag        uint64
	offset     int64
	properties amqp091.Properties
	body       string
}

func (p *amqpPeer) content() (m arrival) {
	p.t.Helper()
	size, err := amqp091.DecodeHeader(p.frame(amqp091.FrameHeader).Payload, &m.properties)
	if err != nil {
		p.t.Fatal(err)
	}
	var body strings.Builder
	for uint64(body.Len()) < size {
		body.Write(p.frame(amqp091.FrameBody).Payload)
	}
	offset, _ := m.properties.Headers.Get("x-stream-offset")
	m.offset, _ = offset.Int()
	m.body = body.String()
	return m
}

func (p *amqpPeer) delivery() arrival {
	p.t.Helper()
	tag := want[*amqp091.BasicDeliver](p).DeliveryTag
	m := p.content()
	m.tag = tag
	return m
}

// wantDeliveries wants exactly these messages, each written as "offset:body".
func (p *amqpPeer) wantDeliveries(messages ...string) {
	p.t.Helper()
	for _, message := range messages {
		if m := p.delivery(); fmt.Sprintf("%d:%s", m.offset, m.body) != message {
			p.t.Fatalf("got %d:%s, want %s", m.offset, m.body, message)
		}
	}
	p.wantSilence()
}

// inTime runs a test in virtual time.
func inTime(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}
