package amqp

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/admission/logins"
	"github.com/millrace/millrace/broker/declare"
	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp091"
	"github.com/millrace/millrace/wire/convert"
)

// incoming is a message whose frames are arriving. It owns its bytes, because frames of other
// channels may come in between. The memory for a large body is reserved first. But a connection waits
// for only one at a time, because it could not finish the first while it waits for a second. Other bodies
// grow with what arrives.
type incoming struct {
	exchange, key []byte
	mandatory     bool
	header        []byte                 // the payload of the header frame; empty until that has come
	properties    amqp091.Properties     // they point into header
	size          uint64                 // of the whole body
	body          []byte                 // stays empty if the body is one frame
	giveBack      func()                 // returns a large body's memory to its pool; may be nil
	charged       int                    // its part of Reader.Assembled
	reservation   *admission.Reservation // for the body or new forwarders; may be nil
}

var incomings = sync.Pool{New: func() any { return new(incoming) }}

// incomingBytes is the memory charged for a message beside its header and body.
const incomingBytes = 1 << 10

func (s *session) publish(ch *channel, q *amqp091.BasicPublish) error {
	if q.Immediate {
		return raise(amqp091.NotImplemented, "the flag immediate is not supported")
	}
	m := incomings.Get().(*incoming)
	m.exchange = append(m.exchange[:0], q.Exchange...)
	m.key = append(m.key[:0], q.RoutingKey...)
	m.mandatory = q.Mandatory
	*q = amqp091.BasicPublish{} // the decoder keeps q, which would keep the read buffer
	ch.incoming = m
	s.charge(m)
	return nil
}

func (s *session) charge(m *incoming) {
	held := incomingBytes + cap(m.header)
	if m.reservation == nil {
		held += cap(m.body)
	}
	s.frames.Assembled += held - m.charged
	m.charged = held
}

func (m *incoming) dropBody() {
	m.body = nil
	if m.giveBack != nil {
		m.giveBack()
		m.giveBack = nil
	}
}

func (s *session) dropIncoming(ch *channel) {
	m := ch.incoming
	if m == nil {
		return
	}
	m.dropBody()
	s.frames.PassOn(m.charged)
	if m.reservation != nil {
		s.frames.Unreserve()
	}
	ch.incoming = nil
	*m = incoming{exchange: m.exchange, key: m.key, header: m.header[:0]}
	incomings.Put(m)
}

// reserve waits for the memory of a large message, unless the connection already has a reservation. The caller must
// not use the bytes of the current frame afterwards, because the read buffer may have changed.
func (s *session) reserve(m *incoming, bytes int) (err error) {
	if !s.client.Account().Large(bytes) || s.frames.Reserved() {
		return nil
	}
	if err := s.flush(); err != nil {
		return err
	}
	m.reservation, err = s.frames.Reserve(bytes)
	return err
}

// reserveForwarders waits for memory for the new forwarders that a complete message needs. It returns
// the body, which may have been copied.
func (s *session) reserveForwarders(m *incoming, body []byte, streams []*catalog.Stream) ([]byte, error) {
	if len(streams)*forwarderBytes <= admission.TightBytes || m.reservation != nil {
		return body, nil
	}
	bytes := s.forwarders.bytesFor(streams)
	if bytes <= admission.TightBytes {
		return body, nil
	}
	m.body = append(m.body[:0], body...)
	s.charge(m)
	err := s.reserve(m, bytes+len(body))
	m.reservation.Excuse()
	return m.body, err
}

// content takes a header or a body frame, and passes the message on after its last frame.
func (s *session) content(ch *channel, frame amqp091.Frame) (err error) {
	m := ch.incoming
	body := []byte(nil)
	switch {
	case m == nil || (frame.Type == amqp091.FrameHeader) != (len(m.header) == 0):
		return raise(amqp091.UnexpectedFrame, "a frame of type %d is out of turn on channel %d", frame.Type, ch.id)
	case frame.Type == amqp091.FrameHeader:
		m.header = append(m.header, frame.Payload...)
		if m.size, err = amqp091.DecodeHeader(m.header, &m.properties); err != nil {
			return raise(amqp091.SyntaxError, "header of a message: %w", err)
		}
		if most := s.client.MessageBytesMax(); m.size > uint64(most) {
			return raise(amqp091.PreconditionFailed, "message size %d is larger than the limit of %d", m.size, most)
		}
		if err := s.reserve(m, socket.BorrowedSize(int(m.size))); err != nil {
			return err
		}
		if m.reservation != nil {
			m.body, m.giveBack = socket.BorrowBytes(int(m.size))
		}
	case uint64(len(m.body)+len(frame.Payload)) > m.size:
		return raise(amqp091.FrameError, "a message's body is longer than the %d bytes that its header names", m.size)
	case uint64(len(frame.Payload)) == m.size:
		body = frame.Payload
	default:
		m.body = append(m.body, frame.Payload...)
		body = m.body
		m.reservation.Progress()
	}
	s.charge(m)
	if uint64(len(body)) < m.size {
		return nil
	}
	defer s.dropIncoming(ch)
	m.reservation.Excuse()
	if err := s.accept(ch, m, body); err != nil || m.reservation == nil && !s.forwarders.full() {
		return err
	}
	m.dropBody() // the reservation covers the converted message from now on, and must not wait for the client
	return s.forwarders.flush(s.agreed.wantsBlocked)
}

// accept checks and routes a whole message, and adds it to the stage, where messages wait for the next flush.
func (s *session) accept(ch *channel, m *incoming, body []byte) error {
	id := s.client.Login().Identity()
	filter := convert.FilterValue(m.properties.Headers)
	copies, errCopies := convert.CopyKeys(m.properties.Headers)
	streams, err := s.route(id, m, copies)
	switch user := m.properties.UserID; {
	case err != nil:
		return err
	case errCopies != nil:
		return raise(amqp091.PreconditionFailed, "invalid message: %w", errCopies)
	case user != nil && !id.MayPublishAs(s.routes.view, string(user)):
		return raise(amqp091.PreconditionFailed, "the property user_id is %q, but the connection's user is %q", user, id.Name)
	case len(filter) > wire.StringMax:
		return raise(amqp091.PreconditionFailed, "%s has %d bytes, and the limit is %d", convert.FilterHeader, len(filter), wire.StringMax)
	}
	if at := slices.IndexFunc(streams, (*catalog.Stream).Mirrored); at >= 0 {
		return raise(amqp091.AccessRefused, "stream %q is a mirror: publish to its source, or promote it", streams[at].Name)
	}
	// A message without a route may have one at the other site, so it must not be confirmed and dropped here.
	if view := s.routes.view; len(streams) == 0 || view.Fenced() {
		if err := view.CheckMoved(s.client.VHost()); err != nil {
			return err
		}
	}
	if body, err = s.reserveForwarders(m, body, streams); err != nil {
		return err
	}
	// A node that is partitioned from the metadata's leader, or lags behind it, can't tell whether a
	// binding exists by now.
	doubtful := len(streams) == 0 && (s.routes.behind || !s.client.InContact())
	if doubtful && !ch.confirming && !m.mandatory {
		s.forwarders.atRisk.Add(1)
		s.client.Lost("a message without a confirm has no route, and this node's metadata may be old", "exchange", string(m.exchange))
	}
	if len(streams) == 0 && !(doubtful && ch.confirming) {
		s.client.Broker().CountUnroutable(m.mandatory)
		if m.mandatory {
			s.out.answerRaw(func(b []byte) []byte { return m.appendReturn(b, ch.id, body, s.agreed.frameMax) })
		}
	}
	var to receipt
	if ch.confirming {
		to = s.out.expect(ch, len(streams), doubtful)
	}
	s.forwarders.add(streams, to, m, body, filter)
	return nil
}

func (m *incoming) appendReturn(b []byte, channel uint16, body []byte, frameMax uint32) []byte {
	b = amqp091.AppendMethod(b, channel, &amqp091.BasicReturn{
		Code: amqp091.NoRoute, Text: amqp091.NoRoute.String(), Exchange: m.exchange, RoutingKey: m.key,
	})
	properties := m.properties
	properties.Headers = convert.WithoutBlindCopies(properties.Headers)
	return amqp091.AppendBody(amqp091.AppendHeader(b, channel, m.size, &properties), channel, body, frameMax)
}

// routes remembers the last exchange and key of a connection, which most messages repeat.
type routes struct {
	router        catalog.Router
	exchange, key string
	topic         bool // the exchange is a topic exchange
	// The cached write permission on the exchange is valid for this catalog view and identity.
	view *catalog.State
	id   logins.Identity

	caughtUp time.Time // when a message without a route last made the node catch up
	behind   bool      // that attempt to catch up has failed
}

// catchUpEvery limits how often a connection's messages without a route make the node catch up with
// the metadata. Each time costs a raft entry, and some publishers send only such messages.
const catchUpEvery = 5 * time.Second

// route returns the streams of a message. Another node may just have made the exchange or a binding,
// so it catches up before it reports none.
func (s *session) route(id logins.Identity, m *incoming, copies []string) ([]*catalog.Stream, error) {
	streams, err := s.routeNow(id, m, copies)
	unrouted := err == nil && len(streams) == 0 && time.Since(s.routes.caughtUp) >= catchUpEvery
	if !unrouted && (err == nil || !isMissing(err)) {
		return streams, err
	}
	behind := s.client.CatchUp()
	s.routes.caughtUp = time.Now()
	s.routes.behind = behind != nil
	if behind != nil && err != nil {
		return nil, behind
	}
	return s.routeNow(id, m, copies)
}

func (s *session) routeNow(id logins.Identity, m *incoming, copies []string) ([]*catalog.Stream, error) {
	r := &s.routes
	view := s.client.Directory().View()
	vhost := s.client.VHost()
	if view != r.view || id != r.id || r.exchange != string(m.exchange) {
		exchange := string(m.exchange)
		if err := s.rules().Require(catalog.Write, declare.RightName(exchange)); err != nil {
			return nil, err
		}
		r.view = view
		r.id = id
		r.exchange = exchange
		r.topic = isTopic(view, vhost, exchange)
	}
	if r.key != string(m.key) {
		r.key = string(m.key)
	}
	refused := func(key string) bool { return !id.MayRoute(view, vhost, catalog.Write, r.exchange, key) }
	if r.topic && (refused(r.key) || slices.ContainsFunc(copies, refused)) {
		return nil, cmp.Or(s.rules().RequireKey(catalog.Write, r.exchange, append(copies, r.key)...), declare.ErrRefused) // the rights may be newer now
	}
	return r.router.Route(view, vhost, r.exchange, r.key, copies...)
}
