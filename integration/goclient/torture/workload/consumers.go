package workload

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/history"
	"github.com/millrace/millrace/wire"
)

// rewindMax bounds the messages that a consumer reads again after it reconnects.
const rewindMax = 50

// consumer follows the stream on any node, and moves to another within stay.
func consumer(filter string, stay time.Duration) behaviour {
	var next uint64
	return func(s *session) error {
		from := next // may lie in the uncommitted tail of a deposed leader
		if rand.N(2) == 0 {
			from -= min(next, rand.Uint64N(rewindMax))
		}
		coalesced := rand.N(2) == 0
		config := client.ConsumerConfig{Offset: wire.FromOffset(from), StoredChunks: !coalesced, Deliver: func(d *client.Delivery) {
			if end := s.delivered(d, coalesced); end > next {
				next = end
				s.progress(s.begin(history.Deliver, ""))
			}
		}}
		if filter != "" {
			config.Properties = map[string]string{"filter.0": filter}
		}
		conn, err := s.dial(anyNode)
		if err != nil {
			return err
		}
		s.subscribing(from, "", filter)
		return s.consume(s.ctx, conn, config, rand.N(stay))
	}
}

// groupMember is shared by the members of a group of single active consumers. A member that becomes
// active continues after the last message that any member has received.
func groupMember() behaviour {
	const group = "group"
	var next atomic.Uint64
	return func(s *session) error {
		conn, err := s.dial(anyNode)
		if err != nil {
			return err
		}
		turn := *s // belongs to the connection's reader
		return s.consume(s.ctx, conn, client.ConsumerConfig{
			Offset:     wire.FromOffset(0),
			Properties: map[string]string{"single-active-consumer": "true", "name": group},
			Update: func(active bool) wire.OffsetSpec {
				if !active {
					turn.record(turn.begin(history.Unsubscribe, group), history.OK, nil)
					return wire.OffsetSpec{}
				}
				from := next.Load()
				turn.id = s.ids.Add(1)
				turn.subscribing(from, group, "")
				return wire.FromOffset(from)
			},
			Deliver: func(d *client.Delivery) {
				next.Store(turn.delivered(d, true))
				turn.progress(turn.begin(history.Deliver, ""))
			},
		}, rand.N(2*stayMax))
	}
}

// consume reads until the subscription or ctx ends, or the time is over.
func (s *session) consume(ctx context.Context, conn *client.Conn, config client.ConsumerConfig, stay time.Duration) error {
	ended := make(chan error, 1)
	config.Stream = s.stream.Name
	config.Ended = func(err error) { offer(ended, err) }
	subscription, err := conn.Subscribe(ctx, config)
	if err != nil {
		return err
	}
	select {
	case err = <-ended:
	case <-ctx.Done():
	case <-time.After(stay):
		if rand.N(2) == 0 { // otherwise the connection just breaks
			err = subscription.Close(ctx)
		}
	}
	return err
}

// subscribing records a subscription before it is requested, so that it precedes its deliveries.
func (s *session) subscribing(from uint64, group, filter string) {
	op := s.begin(history.Subscribe, group)
	op.Offset = from
	op.Filter = filter
	s.record(op, history.Unknown, nil)
}

// delivered records a chunk and returns the offset after it.
func (s *session) delivered(d *client.Delivery, coalesced bool) uint64 {
	op := s.begin(history.Deliver, "")
	h := &d.Header
	op.Coalesced = coalesced
	op.Value = uint64(d.Committed)
	op.Chunk = chunkOf(harness.Line{Base: h.BaseOffset, Records: h.Records, Time: h.Timestamp, Epoch: h.Epoch, CRC: h.DataCRC})
	for record := range d.Records() { // a record with an error has no body, and counts as damaged
		if op.Messages == nil {
			op.Offset = uint64(record.Offset)
		}
		body := record.Message
		if s.stream == official || s.stream == overAMQP || s.stream.Kafka {
			body, _ = client.UnwrapData(body)
		}
		op.Messages = appendMessage(op.Messages, body)
	}
	if op.Messages != nil {
		s.record(op, history.OK, nil)
	}
	return uint64(h.Next())
}

func chunkOf(l harness.Line) history.Chunk {
	return history.Chunk{Base: uint64(l.Base), Records: uint64(l.Records), Epoch: uint64(l.Epoch), Timestamp: int64(l.Time), CRC: l.CRC}
}

func appendMessage(spans []history.Span, body []byte) []history.Span {
	producer, number, _ := harness.ParseMessage(body) // a damaged body has producer 0
	if n := len(spans) - 1; n >= 0 && spans[n].Producer == producer && spans[n].Last()+1 == number {
		spans[n].Count++
		return spans
	}
	return append(spans, history.Span{Producer: producer, First: number, Count: 1})
}
