package stream

import (
	"bytes"
	"errors"
	"strings"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission/logins"
	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/wire"
)

// This file has the ways in which a connection ends.

func (s *session) closeByClient(q *wire.Close) error { return clientClose{q.Correlation} }

// clientClose answers Close last. A client that has the answer is not listed any more, and no
// longer counts against the limits of its user and virtual host.
type clientClose struct{ correlation uint32 }

func (clientClose) Error() string { return "closed by the client" }

func (c clientClose) end(s *session) {
	s.respond(wire.KeyClose, c.correlation, wire.CodeOK)
	s.shutDown()
}

// closeError is an error of a handler that also says how to close the connection. The publishers and
// subscriptions are dropped before end is called.
type closeError interface {
	error
	end(*session)
}

// violation ends a connection that broke the protocol. Before Open the broker just closes the
// socket. After Open it sends Close, and ignores all input except the response.
type violation struct {
	code  wire.ResponseCode
	cause error
}

func (v violation) Error() string {
	prefix := v.code.String() + ": "
	return prefix + strings.TrimPrefix(v.cause.Error(), prefix)
}

func (v violation) Unwrap() error { return v.cause }

// closeResponse is the start of a Close response: size, key and version. The broker searches for
// these bytes, because frame boundaries are unknown after a violation.
var closeResponse = wire.Append(nil, &wire.Response{To: wire.KeyClose})[:8]

func (v violation) end(s *session) {
	if s.handshake.state != open {
		return
	}
	s.port.stats.count(v.code)
	s.out.answer(&wire.Close{Correlation: 1, Code: v.code, Reason: v.code.String()})
	_ = s.frames.Find(closeResponse, time.Now().Add(s.config.CloseTimeout))
	s.shutDown()
}

// closeAfterAnswers ends a connection once the answers in its outbox are written.
type closeAfterAnswers struct{ cause error }

func (a closeAfterAnswers) Error() string  { return "answered and closed: " + a.cause.Error() }
func (a closeAfterAnswers) Unwrap() error  { return a.cause }
func (a closeAfterAnswers) end(s *session) { s.shutDown() }

// delayedRefusal ends a connection with an answer that is held back, to slow down guessing.
type delayedRefusal struct {
	answer wire.Command
	cause  error
	since  time.Time // when the request arrived
}

func (d delayedRefusal) Error() string { return "refused: " + d.cause.Error() }
func (d delayedRefusal) Unwrap() error { return d.cause }

func (d delayedRefusal) end(s *session) {
	if s.DelayRefusal(d.since) {
		s.out.answer(d.answer)
		s.shutDown()
	}
}

// shutDown lets the writer finish, and gives the client time to read.
func (s *session) shutDown() {
	s.out.finish()
	s.Linger(s.writerDone)
}

// blame marks the reasons for a connection's end that are the client's mistakes, so that the log has them.
func (s *session) blame(err error) error {
	_, violated := errors.AsType[violation](err)
	_, refused := errors.AsType[delayedRefusal](err)
	switch {
	case violated && s.Quota() == nil:
		return broker.Mistake{Err: err, Pairs: []any{"guess", guessProtocol(s.frames.First[:])}}
	case violated:
		return broker.Mistake{Err: err, Pairs: []any{"connection", s.Name()}}
	case refused && !logins.Logged(err):
		return broker.Mistake{Err: err}
	}
	return err
}

// guessProtocol names a foreign protocol by a connection's first bytes.
func guessProtocol(first []byte) string {
	switch wrapper := socket.GuessWrapper(first, "stream.tls.addr"); {
	case wrapper != "":
		return wrapper
	case bytes.HasPrefix(first, []byte("AMQP")):
		return "AMQP: this port speaks the stream protocol; AMQP 0-9-1 has a port of its own, amqp.addr"
	case bytes.Equal(first, []byte("GET ")), bytes.Equal(first, []byte("POST")),
		bytes.Equal(first, []byte("HEAD")), bytes.Equal(first, []byte("PUT ")):
		return "HTTP: this port speaks the stream protocol"
	}
	return "not the stream protocol"
}
