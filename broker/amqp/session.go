package amqp

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission/logins"
	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/amqp091"
)

// Protocol returns what Broker.Serve needs for AMQP 0-9-1. All listeners of a node share one result.
func Protocol() broker.Protocol {
	requeues := new(requeues)
	return func(c *broker.Client) broker.Session {
		c.Protocol = broker.ProtocolAMQP
		s := &session{client: c, frames: c.Reader(), requeues: requeues, channels: map[uint16]*channel{}, written: make(chan struct{})}
		s.offsets.init(c)
		s.out.init()
		s.forwarders.init(c, &s.out)
		return s
	}
}

// session is one client's connection. Its reader goroutine runs Run, and owns all state that is not
// marked otherwise. Its writer goroutine (writer.go) empties the outbox.
type session struct {
	client  *broker.Client
	frames  *socket.Reader
	decoder amqp091.Decoder

	agreed     agreement // never changes once the connection is open
	channels   map[uint16]*channel
	routes     routes
	forwarders forwarders
	credited   bool // the next flush wakes the writer

	// Any goroutine may use these.
	requeues     *requeues // of the node
	out          outbox
	offsets      offsetStore
	channelCount atomic.Int64
	dismissal    atomic.Pointer[exception] // why the connection was stopped, unless the node stops
	written      chan struct{}             // closed when the writer has ended
}

// Run implements broker.Session.
func (s *session) Run() error {
	s.out.account = s.client.Account()
	go s.write()
	err := s.open()
	if err == nil {
		err = s.serve()
	}
	err = s.end(err)
	s.client.Kill()
	s.forwarders.close()
	<-s.written
	return err
}

// serve handles frames until the connection ends, and returns the reason.
func (s *session) serve() error {
	for {
		if held := s.frames.Held(); len(held) < amqp091.HeadSize || amqp091.FrameSize(held) > uint64(len(held)) {
			if err := s.flush(); err != nil {
				return err
			}
		}
		frame, err := s.next(s.agreed.frameMax)
		if err == nil {
			err = s.handle(frame)
		}
		if err != nil {
			return err
		}
	}
}

// next returns the next frame, which is valid until the next call.
func (s *session) next(frameMax uint32) (amqp091.Frame, error) {
	held, err := s.frames.Peek(amqp091.HeadSize)
	if err != nil {
		return amqp091.Frame{}, err
	}
	size := amqp091.FrameSize(held)
	if size > uint64(frameMax)+frameSlack {
		return amqp091.Frame{}, raise(amqp091.FrameError, "a frame has %d bytes, and the limit is %d", size, frameMax)
	}
	if held, err = s.frames.Peek(int(size)); err != nil {
		return amqp091.Frame{}, err
	}
	s.frames.Skip(int(size))
	frame, err := amqp091.DecodeFrame(held[:size])
	if err != nil {
		return frame, &exception{code: amqp091.FrameError, cause: err}
	}
	return frame, nil
}

// flush passes on the messages, credit and offsets that have gathered since the last flush.
func (s *session) flush() error {
	if s.credited {
		s.credited = false
		wait.Signal(s.out.wake)
	}
	s.offsets.flush()
	if err := s.forwarders.flush(s.agreed.wantsBlocked); err != nil {
		return err
	}
	return s.out.awaitSpace(s.client.Config().AnswerBytes, s.client.Waiter())
}

// end releases what the connection holds, and sends connection.close or close-ok. It returns the reason to log.
func (s *session) end(err error) error {
	c := s.client
	_ = s.flush() // it fails only if the connection is stopped, and then refuses the messages
	timeout := c.Config().RequestTimeout
	answerWait := c.Config().CloseTimeout
	e, _ := errors.AsType[*exception](err)
	if errors.Is(err, wait.ErrStopping) {
		<-c.Waiter().Stopping
		s.frames.Resume()
		timeout = broker.FlushTimeout
		answerWait = broker.FlushTimeout
		e = s.dismissal.Load()
		if e == nil {
			e = raise(amqp091.ConnectionForced, "the node stops")
		}
	}
	c.Unlist()
	s.endConsumers(s.out.consumersOf(nil)...)
	c.Flow().AwaitConfirms(timeout)
	// A publisher without confirms has only the end of the connection to tell that its messages are safe.
	if n := s.forwarders.atRisk.Load(); n > 0 && errors.Is(err, errClosedByClient) {
		e = raise(amqp091.InternalError, "%d of the messages that were published without confirms may be lost", n)
	}
	c.Leave()
	for _, ch := range s.channels {
		s.dropChannel(ch)
	}
	switch {
	case e != nil:
		if e.code != amqp091.ConnectionForced && !logins.Logged(e) {
			c.Warn(e)
		}
		s.out.finish(&amqp091.ConnectionClose{Code: e.code, Text: e.text(), Cause: e.method})
		_ = s.frames.Find(closeOK, time.Now().Add(answerWait))
	case errors.Is(err, errClosedByClient):
		s.out.finish(&amqp091.ConnectionCloseOK{})
	case errors.Is(err, io.EOF), errors.Is(err, errOtherProtocol): // the client may still be reading
		s.out.finish(nil)
	default:
		return err
	}
	c.Linger(s.written)
	return err
}

// closeOK is searched for as bytes, because frame boundaries are unknown after an exception.
var closeOK = amqp091.AppendMethod(nil, 0, &amqp091.ConnectionCloseOK{})

// Dismiss implements broker.Session.
func (s *session) Dismiss(reason string) {
	s.dismissal.CompareAndSwap(nil, raise(amqp091.ConnectionForced, "%s", reason))
	s.client.Unlist()
	s.out.stopDeliveries()
	s.client.Stop()
}

// RecheckAccess implements broker.Session. Publishing needs nothing, because each message is checked.
func (s *session) RecheckAccess() {
	if !s.client.MayStay() {
		s.Dismiss("the user may no longer use this virtual host")
		return
	}
	for _, c := range s.out.consumersOf(nil) {
		s.recheck(c)
	}
}

// RecheckService implements broker.Session. It sends the client away if this node can't serve one of its streams.
// AMQP can't move one publisher or consumer, so the whole connection closes. The affected publisher or consumer first
// gets stream.request_timeout as a grace period, because the node may recover. The connection's other streams keep
// working meanwhile.
func (s *session) RecheckService() {
	timeout := s.client.Config().RequestTimeout
	for _, c := range s.out.consumersOf(nil) {
		_, service := s.client.Service(c.stream.Incarnation)
		if (service.CutOff || c.consumerLog.Stuck()) && !time.Now().Before(c.staysUntil) && s.out.hasWaited(c, timeout) {
			s.sendAway(c, "this node reaches no replica that follows a leader")
		}
	}
	for _, o := range s.forwarders.all() {
		switch stream, service := s.client.Service(o.stream); {
		case service.PublishersMove && time.Since(o.made) >= timeout:
			s.dismissFor(stream.Name, "this node reaches no leader that has a quorum")
		case service.Refuses && o.isUnanswered():
			s.dismissFor(stream.Name, "its leader does not answer")
		}
	}
}

// Publishing implements broker.Session.
func (s *session) Publishing() (streams []chunk.Incarnation) {
	for _, o := range s.forwarders.all() {
		streams = append(streams, o.stream)
	}
	return streams
}

// dismissFor closes the connection because the node can't serve a stream.
func (s *session) dismissFor(stream, why string) {
	s.Dismiss(fmt.Sprintf("try another node for stream %q: %s", stream, why))
}

// Describe implements broker.Session.
func (s *session) Describe(c *broker.Connection) {
	s.agreed.describe(c)
	c.Channels = int(s.channelCount.Load())
	c.Publishers = s.forwarders.describe()
	c.Consumers = s.out.describe()
}
