package workload

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"net"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace/millrace/integration/history"
)

// These clients speak AMQP 0-9-1 through RabbitMQ's Go client for that protocol. They know nothing
// of leaders, so they take any node.

// ackedReference is the tag of the consumer whose acks are stored as its offset.
const ackedReference = "acked"

var errChannelEnded = errors.New("the broker has ended the channel or the consumer")

// dialAMQP opens a channel and lets prepare set it up. The library's calls have no timeout, so the
// socket is closed if all this takes too long.
func (s *session) dialAMQP(prepare func(*amqp.Channel) error) error {
	n := s.nextNode()
	socket, err := net.DialTimeout("tcp", n.amqp, timeout)
	if err != nil {
		return err
	}
	s.node = n.name
	s.disconnect = func() { socket.Close() }
	defer time.AfterFunc(timeout, s.disconnect).Stop()
	conn, err := amqp.Open(socket, amqp.Config{
		SASL: []amqp.Authentication{&amqp.PlainAuth{Username: "guest", Password: "guest"}}, Vhost: "/", Locale: "en_US",
		Heartbeat: 2 * timeout, Properties: amqp.Table{"connection_name": s.client},
	})
	if err != nil {
		return err
	}
	channel, err := conn.Channel()
	if err != nil {
		return err
	}
	return prepare(channel)
}

// declareAMQP returns an unnamed publisher. A nack does not promise that the message is absent.
func declareAMQP(s *session, _ string) (*publisher, error) {
	p := newPublisher(s, "")
	return p, s.dialAMQP(func(channel *amqp.Channel) error {
		confirms := channel.NotifyPublish(make(chan amqp.Confirmation, batchMax))
		go func() {
			for c := range confirms { // a session's messages count from 1, like delivery tags
				result := history.Unknown
				if c.Ack {
					result = history.OK
				}
				offer(p.answers, answer{c.DeliveryTag, result})
			}
			offer(p.ended, errChannelEnded)
		}()
		p.send = func(_ *history.Op, bodies [][]byte) (_ bool, err error) {
			for _, body := range bodies {
				err = cmp.Or(err, channel.Publish("", s.stream.Name, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body}))
			}
			return false, err
		}
		return channel.Confirm(false)
	})
}

// consumeAMQP passes each delivery and its offset to handle, until messages stop coming or it is
// time to move to another node.
func (s *session) consumeAMQP(tag string, prefetch int, arguments amqp.Table, handle func(amqp.Delivery, history.Op) error) error {
	var deliveries <-chan amqp.Delivery
	err := s.dialAMQP(func(channel *amqp.Channel) (err error) {
		if err = channel.Qos(prefetch, 0, false); err == nil {
			deliveries, err = channel.Consume(s.stream.Name, tag, false, false, false, false, arguments)
		}
		return err
	})
	for moving := time.After(rand.N(stayMax / 2)); err == nil; {
		select {
		case d, ok := <-deliveries:
			if !ok {
				return errChannelEnded
			}
			op := s.begin(history.Deliver, "")
			offset, _ := d.Headers["x-stream-offset"].(int64) // without it, all messages claim offset 0
			op.Offset = uint64(offset)
			op.Messages = appendMessage(nil, d.Body)
			err = handle(d, op)
		case <-time.After(2 * timeout):
			return errNoAnswer
		case <-moving:
			return nil
		case <-s.ctx.Done():
			return nil
		}
	}
	return err
}

// amqpConsumer names its offset, which often lies inside a chunk. It has little credit.
func amqpConsumer() behaviour {
	var next uint64
	return func(s *session) error {
		from := next - min(next, rand.Uint64N(rewindMax))
		s.subscribing(from, "", "")
		return s.consumeAMQP("", batchMax-1, amqp.Table{"x-stream-offset": int64(from)}, func(d amqp.Delivery, op history.Op) error {
			s.record(op, history.OK, nil)
			if op.Offset >= next {
				next = op.Offset + 1
				s.progress(op)
			}
			return d.Ack(false)
		})
	}
}

// ackingConsumer lets the broker keep its position. Each ack is a store, and the place at which a
// session begins is the answer to a query. The checkers need unique stores above 0, so a message
// that comes again is settled only by the ack of a new one. The consumer has done its work when a
// later session begins after an ack.
func ackingConsumer() behaviour {
	const prefetch = 10_000 // more than any window of loss holds
	arguments := amqp.Table{"x-stream-offset": "first", "x-stream-automatic-offset-tracking": true}
	var highest uint64
	stores := map[uint64]history.Op{}
	return func(s *session) error {
		query := s.begin(history.Query, ackedReference)
		begun := false
		return s.consumeAMQP(ackedReference, prefetch, arguments, func(d amqp.Delivery, op history.Op) error {
			if !begun {
				begun = true
				query.Node = s.node
				query.Value = max(op.Offset, 1) - 1
				s.record(query, history.OK, nil)
				s.subscribing(op.Offset, "", "")
				if store, ok := stores[query.Value]; ok {
					s.progress(store)
				}
			}
			s.record(op, history.OK, nil)
			if op.Offset <= highest {
				return nil
			}
			store := s.begin(history.Store, ackedReference)
			store.Value = op.Offset
			highest = op.Offset
			stores[op.Offset] = store
			err := d.Ack(true)
			s.record(store, history.Unknown, err)
			return err
		})
	}
}

// offsetReader asks for a stored offset over the stream protocol.
func offsetReader(reference string) behaviour {
	return func(s *session) error {
		conn, err := s.dial(anyNode)
		for err == nil && s.pause() {
			asked := s.begin(history.Query, reference)
			if err = s.ask(history.Query, reference, func() (uint64, error) { return queryOffset(conn, reference, s.stream.Name) }); err == nil {
				s.progress(asked)
			}
		}
		return err
	}
}
