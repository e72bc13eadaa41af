package amqp

import (
	"errors"

	"github.com/millrace/millrace/broker/admission/logins"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/wire/amqp091"
)

// channel is one channel of a connection.
type channel struct {
	id uint16

	// Owned by the reader.
	closing    bool      // the node has closed it, and waits for the answer
	confirming bool      // confirm.select has come
	prefetch   uint16    // of later consumers
	incoming   *incoming // the message whose frames are arriving, or nil
	lastQueue  string    // what an empty queue name stands for
	// sharesPrefetch is set by a global prefetch count, which refuses later consumers.
	sharesPrefetch bool

	// Guarded by outbox.mu.
	closed    bool
	confirms  confirms
	consumers []*consumer // those that are live, or have unacknowledged deliveries

	delivered uint64 // the last delivery tag; owned by the writer
}

// handle carries out one frame of an open connection. An error ends the connection.
func (s *session) handle(frame amqp091.Frame) (err error) {
	ch := s.channels[frame.Channel]
	method := (*amqp091.BasicPublish)(nil).ID()
	switch {
	case frame.Type == amqp091.FrameHeartbeat && frame.Channel == 0:
	case frame.Type == amqp091.FrameHeartbeat:
		return raise(amqp091.FrameError, "a heartbeat is on channel %d", frame.Channel)
	case frame.Type == amqp091.FrameMethod:
		method = amqp091.IDOf(frame.Payload)
		err = s.method(frame, ch)
	case ch == nil:
		return raise(amqp091.ChannelError, "channel %d is not open", frame.Channel)
	case !ch.closing:
		err = s.content(ch, frame)
	}
	if err == nil || errors.Is(err, errClosedByClient) || errors.Is(err, wait.ErrStopping) || errors.Is(err, wait.ErrClosed) || errors.Is(err, logins.ErrLate) {
		return err
	}
	e := exceptionOf(err)
	e.method = method
	if ch == nil || !e.code.ClosesChannel() {
		return e
	}
	s.client.Log().Debug("channel closed", "channel", ch.id, "error", e)
	ch.closing = true
	return s.closeChannel(ch, &amqp091.ChannelClose{Code: e.code, Text: e.text(), Cause: e.method})
}

func (s *session) decode(payload []byte) (amqp091.Method, error) {
	m, err := s.decoder.Method(payload)
	switch {
	case errors.Is(err, amqp091.ErrUnknownMethod):
		return nil, raise(amqp091.NotImplemented, "%s is unknown", amqp091.IDOf(payload))
	case err != nil:
		return nil, raise(amqp091.SyntaxError, "%s: %w", amqp091.IDOf(payload), err)
	}
	return m, nil
}

// method carries out a method frame. ch is nil unless the frame's channel is open.
func (s *session) method(frame amqp091.Frame, ch *channel) error {
	m, err := s.decode(frame.Payload)
	switch {
	case err != nil:
		return err
	case frame.Channel == 0:
		return s.connectionMethod(m)
	case ch == nil:
		return s.openChannel(frame.Channel, m)
	case ch.closing:
		return s.closingMethod(ch, m)
	case ch.incoming != nil:
		return raise(amqp091.UnexpectedFrame, "%s comes within a message", m.ID())
	}
	switch q := m.(type) {
	case *amqp091.BasicPublish:
		return s.publish(ch, q)
	case *amqp091.BasicAck:
		return s.settle(ch, settlement{tag: q.DeliveryTag, multiple: q.Multiple})
	case *amqp091.BasicNack:
		return s.settle(ch, settlement{tag: q.DeliveryTag, multiple: q.Multiple, requeue: q.Requeue})
	case *amqp091.BasicReject:
		return s.settle(ch, settlement{tag: q.DeliveryTag, requeue: q.Requeue})
	}
	if err := s.flush(); err != nil { // what came earlier takes effect earlier
		return err
	}
	return s.channelMethod(ch, m)
}

func (s *session) connectionMethod(m amqp091.Method) error {
	switch q := m.(type) {
	case *amqp091.ConnectionClose:
		return errClosedByClient
	case *amqp091.ConnectionUpdateSecret:
		if err := s.flush(); err != nil {
			return err
		}
		return s.updateSecret(q)
	case *amqp091.ConnectionBlocked, *amqp091.ConnectionUnblocked:
		return nil
	}
	return raise(amqp091.CommandInvalid, "%s is not allowed on channel 0 of an open connection", m.ID())
}

func (s *session) channelMethod(ch *channel, m amqp091.Method) error {
	switch q := m.(type) {
	case *amqp091.ChannelClose:
		defer s.dropChannel(ch)
		return s.closeChannel(ch, &amqp091.ChannelCloseOK{})
	case *amqp091.ChannelOpen:
		return raise(amqp091.ChannelError, "channel %d is open already", ch.id)
	case *amqp091.ChannelFlow:
		if !q.Active {
			return raise(amqp091.NotImplemented, "active=false")
		}
		return s.reply(ch, false, &amqp091.ChannelFlowOK{Active: true}, nil)
	case *amqp091.ConfirmSelect:
		ch.confirming = true
		return s.reply(ch, q.NoWait, &amqp091.ConfirmSelectOK{}, nil)

	case *amqp091.BasicQos:
		return s.reply(ch, false, &amqp091.BasicQosOK{}, ch.qos(q))
	case *amqp091.BasicConsume:
		return s.consume(ch, q)
	case *amqp091.BasicCancel:
		if c := s.out.consumer(ch, q.Tag); c != nil {
			s.endConsumers(c)
		}
		return s.reply(ch, q.NoWait, &amqp091.BasicCancelOK{Tag: q.Tag}, nil)
	case *amqp091.BasicRecover:
		return s.reply(ch, false, &amqp091.BasicRecoverOK{}, s.requeueAll(ch, q.Requeue))
	case *amqp091.BasicRecoverAsync:
		return s.requeueAll(ch, q.Requeue)
	case *amqp091.BasicCancelOK, *amqp091.ChannelCloseOK: // the second comes if both sides closed at once
		return nil

	case *amqp091.QueueDeclare:
		answer, err := s.declareQueue(ch, q)
		return s.reply(ch, q.NoWait, answer, err)
	case *amqp091.QueueDelete:
		answer, err := s.deleteQueue(ch, q)
		return s.reply(ch, q.NoWait, answer, err)
	case *amqp091.QueueBind:
		return s.reply(ch, q.NoWait, &amqp091.QueueBindOK{}, s.bind(ch.binding(q.Exchange, q.Queue, q.RoutingKey, q.Arguments)))
	case *amqp091.QueueUnbind:
		return s.reply(ch, false, &amqp091.QueueUnbindOK{}, s.unbind(ch.binding(q.Exchange, q.Queue, q.RoutingKey, q.Arguments)))
	case *amqp091.ExchangeDeclare:
		return s.reply(ch, q.NoWait, &amqp091.ExchangeDeclareOK{}, s.declareExchange(q))
	case *amqp091.ExchangeDelete:
		return s.reply(ch, q.NoWait, &amqp091.ExchangeDeleteOK{}, s.deleteExchange(q))
	case *amqp091.ExchangeBind:
		return s.reply(ch, q.NoWait, &amqp091.ExchangeBindOK{}, s.bind(exchangeBinding(q.Source, q.Destination, q.RoutingKey)))
	case *amqp091.ExchangeUnbind:
		return s.reply(ch, q.NoWait, &amqp091.ExchangeUnbindOK{}, s.unbind(exchangeBinding(q.Source, q.Destination, q.RoutingKey)))

	case *amqp091.BasicGet, *amqp091.QueuePurge, *amqp091.TxSelect, *amqp091.TxCommit, *amqp091.TxRollback:
		return raise(amqp091.NotImplemented, "Millrace has only streams, and they don't support %s", m.ID())
	}
	return raise(amqp091.CommandInvalid, "%s is not allowed on channel %d", m.ID(), ch.id)
}

// reply queues the answer to a request that has succeeded, unless the client wants none. It returns err.
func (s *session) reply(ch *channel, noWait bool, answer amqp091.Method, err error) error {
	if err == nil && !noWait {
		s.out.answer(ch.id, answer)
	}
	return err
}

func (s *session) openChannel(id uint16, m amqp091.Method) error {
	switch m.(type) {
	case *amqp091.ChannelOpen:
	case *amqp091.ChannelCloseOK: // both sides closed at once
		return nil
	default:
		return raise(amqp091.ChannelError, "channel %d is not open", id)
	}
	if id > s.agreed.channelMax {
		return raise(amqp091.NotAllowed, "channel %d is above the connection's limit of %d", id, s.agreed.channelMax)
	}
	quota := s.client.Quota()
	defer quota.EndReservation()
	if err := quota.ReserveChannel(s.client.Directory().View()); err != nil {
		return &exception{code: amqp091.NotAllowed, cause: err}
	}
	quota.ChannelOpened()
	s.channels[id] = &channel{id: id}
	s.channelCount.Add(1)
	s.out.countChannels(1)
	s.out.answer(id, &amqp091.ChannelOpenOK{})
	return nil
}

// closingMethod ignores all that the client sent before it learned that the node closed the channel.
func (s *session) closingMethod(ch *channel, m amqp091.Method) error {
	switch m.(type) {
	case *amqp091.ChannelClose:
		s.out.answer(ch.id, &amqp091.ChannelCloseOK{})
		s.dropChannel(ch)
	case *amqp091.ChannelCloseOK:
		s.dropChannel(ch)
	}
	return nil
}

// closeChannel ends a channel's consumers and confirms, and queues its last frame.
func (s *session) closeChannel(ch *channel, last amqp091.Method) error {
	err := s.flush()
	s.dropIncoming(ch)
	s.endConsumers(s.out.consumersOf(ch)...)
	s.out.closeChannel(ch, last)
	return err
}

// dropChannel frees a channel's number.
func (s *session) dropChannel(ch *channel) {
	s.dropIncoming(ch)
	delete(s.channels, ch.id)
	s.channelCount.Add(-1)
	s.out.countChannels(-1)
	s.client.Quota().ChannelClosed()
}
