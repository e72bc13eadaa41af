package client

import (
	"bytes"
	"sync"

	"github.com/millrace/millrace/wire"
)

// A reader needs answers from a broker before it can say where its turn begins. A callback can't wait for them on
// its own connection, and a quota or a changed password may refuse a second one. So the reader's activation runs
// beside the reading goroutine, which holds back the subscription's later frames to keep their order.

// A callback handles one frame of a subscription. It returns the answer, or nil.
type callback func() wire.Command

// activation lists the callbacks that run beside the reading goroutine. Credit bounds their number.
type activation struct {
	mu        sync.Mutex
	callbacks []callback // the first one is running
}

func (a *activation) running() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.callbacks) > 0
}

// add runs a callback after the earlier ones.
func (a *activation) add(conn *Conn, next callback) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.callbacks = append(a.callbacks, next)
	if len(a.callbacks) == 1 {
		conn.loops.Go(func() {
			for next != nil {
				next = a.finish(conn, next())
			}
		})
	}
}

// finish returns the next callback, or nil. It answers under the lock, so the chunks that follow the last answer
// are not held back, where a response could overtake them.
func (a *activation) finish(conn *Conn, answer wire.Command) callback {
	a.mu.Lock()
	defer a.mu.Unlock()
	if answer != nil {
		conn.sendSoon(answer)
	}
	a.callbacks = a.callbacks[1:]
	if len(a.callbacks) == 0 {
		return nil
	}
	return a.callbacks[0]
}

// receiveUpdate answers the broker's request to begin or end a turn.
func (s *Consumer) receiveUpdate(q *wire.ConsumerUpdate) {
	answer := func() wire.Command {
		return &wire.ConsumerUpdateResponse{Correlation: q.Correlation, Code: wire.CodeOK, Offset: s.update(q.Active)}
	}
	if mayAsk := q.Active && s.cfg.turn != nil; mayAsk || s.activation.running() {
		s.activation.add(s.conn, answer)
	} else {
		s.conn.sendSoon(answer())
	}
}

// receiveInOrder is receive, but never overtakes an activation.
func (s *Consumer) receiveInOrder(d *wire.Deliver) error {
	if !s.activation.running() {
		return s.receive(d)
	}
	held := *d
	held.Chunk = bytes.Clone(d.Chunk)
	s.activation.add(s.conn, func() wire.Command {
		if err := s.receive(&held); err != nil {
			s.conn.fail(err)
		}
		return nil
	})
	return nil
}
