package amqp

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission/logins"
	"github.com/millrace/millrace/broker/declare"
	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/wire/amqp091"
	"github.com/millrace/millrace/wire/convert"
)

// These are RabbitMQ's proposals. A client may choose less.
const (
	channelsMax = 2047
	frameMax    = 128 << 10
)

// frameSlack is how much larger than agreed a client's frame may be. AMQPStorm, rabbitpy and aioamqp
// don't count a frame's head and end, and RabbitMQ lets them.
const frameSlack = 8

// agreement is what the handshake has settled.
type agreement struct {
	properties   map[string]string // what the client says about itself
	mechanism    string
	channelMax   uint16
	frameMax     uint32
	heartbeat    time.Duration // 0 for none
	wantsBlocked bool          // the client understands connection.blocked
}

func (a *agreement) describe(c *broker.Connection) {
	c.Properties = maps.Clone(a.properties)
	c.Mechanism = a.mechanism
	c.FrameMax = a.frameMax
	c.Heartbeat = a.heartbeat
}

// open takes the connection from the protocol header into a virtual host.
func (s *session) open() error {
	for _, step := range []func() error{s.greet, s.logIn, s.tune, s.enter} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func (s *session) greet() error {
	for n := 1; n <= len(amqp091.ProtocolHeader); n++ {
		held, err := s.frames.Peek(n)
		if err != nil {
			return err
		}
		if held[n-1] != amqp091.ProtocolHeader[n-1] {
			s.client.Warn(errOtherProtocol, "guess", guessProtocol(held))
			s.out.answerRaw(func(b []byte) []byte { return append(b, amqp091.ProtocolHeader...) })
			return errOtherProtocol
		}
	}
	s.frames.Skip(len(amqp091.ProtocolHeader))
	s.out.answer(0, &amqp091.ConnectionStart{
		VersionMinor: 9, Properties: s.serverProperties(), Locales: "en_US",
		Mechanisms: strings.Join(logins.Mechanisms(s.client.Conn().Secure()), " "),
	})
	return nil
}

func guessProtocol(first []byte) string {
	switch wrapper := socket.GuessWrapper(first, "amqp.tls.addr"); {
	case wrapper != "":
		return wrapper
	case first[0] == 0:
		return "a stream client: the stream protocol has a port of its own, stream.addr"
	case bytes.HasPrefix(first, []byte("AMQP")):
		return "another version of AMQP, such as 1.0"
	}
	return "not AMQP"
}

func (s *session) serverProperties() amqp091.Table {
	var properties, capabilities amqp091.Table
	for _, name := range []string{
		"publisher_confirms", "exchange_exchange_bindings", "basic.nack", "consumer_cancel_notify",
		"connection.blocked", "authentication_failure_close", "per_consumer_qos",
	} {
		capabilities = capabilities.With(name, amqp091.Flag(true))
	}
	for name, value := range s.client.ServerProperties().All() {
		properties = properties.With(name, amqp091.Text(value))
	}
	return properties.With("capabilities", amqp091.Value{Type: amqp091.Nested, Data: capabilities})
}

// expect reads the next method of the handshake, which must be an M.
func expect[M amqp091.Method](s *session) (want M, err error) {
	s.client.Ticket().Listening()
	defer s.client.Ticket().Answering()
	frame := amqp091.Frame{Type: amqp091.FrameHeartbeat}
	for frame.Type == amqp091.FrameHeartbeat {
		if frame, err = s.next(max(s.client.Config().InitialFrameMax, amqp091.FrameMaxFloor)); err != nil {
			return want, err
		}
	}
	if frame.Type != amqp091.FrameMethod || frame.Channel != 0 {
		return want, raise(amqp091.UnexpectedFrame, "expected %s on channel 0", want.ID())
	}
	method, err := s.decode(frame.Payload)
	if err != nil {
		return want, err
	}
	switch m := method.(type) {
	case M:
		return m, nil
	case *amqp091.ConnectionClose:
		return want, errClosedByClient
	}
	return want, raise(amqp091.CommandInvalid, "expected %s, and not %s", want.ID(), method.ID())
}

func (s *session) logIn() error {
	q, err := expect[*amqp091.ConnectionStartOK](s)
	if err != nil {
		return err
	}
	s.agreed.mechanism = q.Mechanism
	s.agreed.properties = shown(q.Properties)
	delete(s.agreed.properties, "capabilities")
	capabilities, _ := q.Properties.Get("capabilities")
	blocked, _ := capabilities.Table().Get("connection.blocked")
	s.agreed.wantsBlocked, _ = blocked.Bool()

	arrived := time.Now()
	id, err := s.client.Authenticate(logins.AMQPPort, q.Mechanism, q.Response)
	if err != nil {
		return s.refuseLogin(amqp091.AccessRefused, err, arrived)
	}
	s.client.LogIn(id, func() { s.Dismiss("the token has expired") })
	return nil
}

// These bound the part of a client's table that is kept for operators.
const shownFieldsMax, shownBytesMax = 16, 4 << 10

// shown returns the fields of a table as operators see them.
func shown(table amqp091.Table) map[string]string {
	var kept amqp091.Table
	fields := 0
	for name, value := range table.All() {
		if fields < shownFieldsMax && len(kept)+len(name)+len(value.Data) <= shownBytesMax {
			fields++
			kept = kept.With(string(name), value)
		}
	}
	texts := map[string]string{}
	for name, value := range convert.Arguments(kept) {
		texts[name] = declare.Text(value)
	}
	return texts
}

// loginRefusal hides from the client why its login has failed.
type loginRefusal struct{ cause error }

func (r loginRefusal) Unwrap() error { return r.cause }

func (r loginRefusal) Error() string {
	for _, harmless := range []error{logins.ErrMechanism, logins.ErrMalformed, logins.ErrNoCertificate, logins.ErrLoopbackOnly, logins.ErrOtherUser} {
		if errors.Is(r.cause, harmless) {
			return "login was refused: " + harmless.Error()
		}
	}
	return "login was refused; the node's log has the reason"
}

func (s *session) refuseLogin(code amqp091.Code, err error, arrived time.Time) error {
	if errors.Is(err, logins.ErrLate) { // an answer would say that the password is wrong
		return err
	}
	return s.refuseLater(&exception{code: code, cause: loginRefusal{err}}, arrived)
}

func (s *session) refuseLater(e *exception, arrived time.Time) error {
	if !s.client.DelayRefusal(arrived) {
		return fmt.Errorf("the client left before its refusal: %w", e.cause)
	}
	return e
}

func (s *session) tune() error {
	seconds := min(max(s.client.Config().Heartbeat, 0)/time.Second, 1<<16-1)
	s.out.answer(0, &amqp091.ConnectionTune{ChannelMax: channelsMax, FrameMax: frameMax, Heartbeat: uint16(seconds)})
	q, err := expect[*amqp091.ConnectionTuneOK](s)
	if err != nil {
		return err
	}
	a := &s.agreed
	a.channelMax = cmp.Or(q.ChannelMax, channelsMax)
	a.frameMax = cmp.Or(q.FrameMax, frameMax)
	a.heartbeat = time.Duration(q.Heartbeat) * time.Second
	switch {
	case a.channelMax > channelsMax:
		return raise(amqp091.NotAllowed, "channel_max is %d: use at most %d", a.channelMax, channelsMax)
	case a.frameMax < amqp091.FrameMaxFloor || a.frameMax > frameMax:
		return raise(amqp091.NotAllowed, "frame_max is %d: use %d to %d", a.frameMax, amqp091.FrameMaxFloor, frameMax)
	}
	s.client.Conn().Acknowledge() // tune-ok has no answer
	s.out.setHeartbeat(a.heartbeat / 2)
	return nil
}

func (s *session) enter() error {
	q, err := expect[*amqp091.ConnectionOpen](s)
	if err != nil {
		return err
	}
	arrived := time.Now()
	if err := s.client.Enter(q.VirtualHost); err != nil {
		e := &exception{code: amqp091.NotAllowed, cause: err, method: q.ID()}
		if errors.Is(err, broker.ErrVHostAccess) {
			return s.refuseLater(e, arrived)
		}
		return e
	}
	s.client.Open(s.agreed.frameMax+frameSlack, s.agreed.heartbeat)
	s.out.answer(0, &amqp091.ConnectionOpenOK{})
	s.RecheckAccess()
	return nil
}

// updateSecret gives an open connection the rights of a new login. A new token may allow less.
func (s *session) updateSecret(q *amqp091.ConnectionUpdateSecret) error {
	arrived := time.Now()
	id, err := s.client.AuthenticateAgain(logins.AMQPPort, q.Secret)
	if err == nil {
		err = s.client.Login().Renew(id)
	}
	if err != nil {
		return s.refuseLogin(amqp091.NotAllowed, err, arrived)
	}
	if !s.client.MayStay() {
		return broker.ErrVHostAccess
	}
	s.out.answer(0, &amqp091.ConnectionUpdateSecretOK{})
	s.RecheckAccess()
	return nil
}
