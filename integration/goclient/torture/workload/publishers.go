package workload

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/history"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

const (
	frameMessages = 4
	batchMax      = 6 // messages
	bulkBatchMax  = 100
	red           = "red"
	// longTimeout is longer than any wait that the checkers allow.
	longTimeout = time.Minute
	// restMax is longer than most of the operator's age limits.
	restMax = 14 * time.Second
)

var (
	errRefused  = errors.New("the broker refused a message")
	errNoAnswer = errors.New("no answer in time")
)

// publisher is a declared publisher of either client library.
type publisher struct {
	*session
	reference string
	last      uint64 // the reference's sequence at the declaration
	// send sends the operation's messages. A sub-batch has only the id of its last message.
	send    func(op *history.Op, bodies [][]byte) (subBatch bool, err error)
	close   func() error
	answers chan answer
	ended   chan error
}

type answer struct {
	id     uint64
	result history.Result
}

// declarer connects and declares a publisher.
type declarer func(s *session, reference string) (*publisher, error)

func newPublisher(s *session, reference string) *publisher {
	return &publisher{session: s, reference: reference, answers: make(chan answer, bulkBatchMax), ended: make(chan error, 1)}
}

// offer sends a value unless the channel is full, because callbacks must not block.
func offer[T any](c chan<- T, value T) {
	select {
	case c <- value:
	default:
	}
}

func (s *session) batchAfter(producer uint32, last uint64) history.Span {
	var most uint64 = batchMax
	if s.stream == bulk {
		most = bulkBatchMax
	}
	return history.Span{Producer: producer, First: last + 1, Count: 1 + rand.N(most)}
}

// namedPublisher resends each batch until it is confirmed. Sometimes it also resends a confirmed
// batch, like an application that has lost count.
func namedPublisher(producer uint32, declare declarer) behaviour {
	return resendingPublisher(producer, declare, timeout)
}

// waitingPublisher is a namedPublisher that waits until its node tells it something, as most
// applications do.
func waitingPublisher(producer uint32, declare declarer) behaviour {
	return resendingPublisher(producer, declare, longTimeout)
}

func resendingPublisher(producer uint32, declare declarer, timeout time.Duration) behaviour {
	batch := history.Span{Producer: producer, First: 1, Count: 1}
	return func(s *session) error {
		p, err := declare(s, s.client)
		for ok := err == nil; ok; ok = err == nil && s.pause() {
			if err = p.publish(batch, timeout); err == nil && rand.N(10) > 0 {
				batch = s.batchAfter(producer, batch.Last())
			}
			if err == nil && s.stream == idle && rand.N(4) == 0 {
				s.rest()
			}
		}
		return err
	}
}

// rest records a time without publishing.
func (s *session) rest() {
	rest := history.Pause{Stream: s.stream.Name, Start: s.recorder.Now()}
	end := rest.Start + restMax/2 + rand.N(restMax/2)
	for running := true; running && s.recorder.Now() < end && !s.finishing.Load(); {
		running = s.pause()
	}
	rest.End = s.recorder.Now()
	s.recorder.Record(history.Event{Pause: &rest})
}

// unnamedPublisher sends each message once. Each session is a new producer, because the broker
// keeps no order between connections.
func unnamedPublisher(declare declarer) behaviour {
	return func(s *session) error {
		p, err := declare(s, "")
		for batch := s.batchAfter(s.id, 0); err == nil && s.pause(); batch = s.batchAfter(s.id, batch.Last()) {
			err = p.publish(batch, timeout)
		}
		return err
	}
}

// contender takes a reference from other sessions, and continues its sequence with messages of its
// own. A confirm for an id that another session has used therefore shows as a lost message.
func contender(s *session) error {
	conn, err := s.dial(anyNode)
	for err == nil && s.sleep(rand.N(30*s.pace)) {
		var p *publisher
		if p, err = declareOn(conn, s, "contended"); err != nil {
			break
		}
		for batch := s.batchAfter(s.ids.Add(1), p.last); err == nil && s.pause(); batch = s.batchAfter(batch.Producer, batch.Last()) {
			if rand.N(20) == 0 {
				return p.publish(batch, 0) // the connection breaks with messages in flight
			}
			err = p.publish(batch, timeout)
		}
		if errors.Is(err, errRefused) {
			err = p.close()
		}
	}
	return err
}

// publish sends a batch and waits for the answers. It records one operation for each run of
// messages with the same result, and returns nil if all are confirmed.
func (p *publisher) publish(batch history.Span, timeout time.Duration) error {
	var bodies [][]byte
	for id := batch.First; id <= batch.Last(); id++ {
		bodies = append(bodies, harness.AppendMessage(nil, batch.Producer, id, int(p.stream.MessageBytes)))
	}
	op := p.begin(history.Publish, p.reference)
	op.Messages = []history.Span{batch}
	subBatch, err := p.send(&op, bodies)
	results := map[uint64]history.Result{}
	for late := time.After(timeout); err == nil && len(results) < len(bodies); {
		select {
		case a := <-p.answers:
			for id := batch.First; id <= batch.Last(); id++ {
				if id == a.id || subBatch && a.id == batch.Last() {
					results[id] = a.result
				}
			}
		case err = <-p.ended:
		case <-late:
			err = errNoAnswer
		}
	}
	for first, id := batch.First, batch.First; id <= batch.Last(); id++ {
		if id < batch.Last() && results[id+1] == results[id] {
			continue
		}
		op.Messages = []history.Span{{Producer: batch.Producer, First: first, Count: id + 1 - first}}
		first = id + 1
		if results[id] == history.OK {
			p.record(op, history.OK, nil)
			p.progress(op)
		} else {
			err = cmp.Or(err, errRefused)
			p.record(op, cmp.Or(results[id], history.Unknown), err)
		}
	}
	return err
}

func declareAt(to target) declarer {
	return func(s *session, reference string) (*publisher, error) {
		conn, err := s.dial(to)
		if err != nil {
			return nil, err
		}
		return declareOn(conn, s, reference)
	}
}

func declareOn(conn *client.Conn, s *session, reference string) (*publisher, error) {
	p := newPublisher(s, reference)
	query := s.begin(history.Sequence, reference)
	declared, err := conn.DeclarePublisher(s.ctx, client.PublisherConfig{
		Stream: s.stream.Name, Reference: reference, FrameMessages: frameMessages,
		Confirmed: func(ids []uint64) {
			for _, id := range ids {
				offer(p.answers, answer{id, history.OK})
			}
		},
		Refused: func(refused []wire.PublishingError) {
			for _, r := range refused {
				offer(p.answers, answer{r.ID, history.Fail})
			}
		},
		Ended: func(err error) { offer(p.ended, err) },
	})
	if err != nil {
		return nil, err
	}
	if reference != "" {
		p.last = declared.Last()
		query.Value = declared.Last()
		s.record(query, history.OK, nil)
	}
	p.send = func(op *history.Op, bodies [][]byte) (bool, error) { return send(declared, op, bodies) }
	p.close = func() error { return declared.Close(s.ctx) }
	return p, nil
}

// send chooses the form of a batch by its first id, so a resent batch keeps its form.
func send(p *client.Publisher, op *history.Op, bodies [][]byte) (subBatch bool, err error) {
	batch := op.Messages[0]
	if batch.First%7 == 0 {
		return true, cmp.Or(p.SendSubBatch(batch.Last(), chunk.CompressionNone, bodies...), p.Flush())
	}
	op.Filter = []string{"", red, "blue"}[batch.First%3]
	for i := 0; i < len(bodies) && err == nil; i++ {
		if id := batch.First + uint64(i); op.Filter == "" {
			err = p.Send(id, bodies[i])
		} else {
			err = p.SendFiltered(id, op.Filter, bodies[i])
		}
	}
	return false, cmp.Or(err, p.Flush())
}
