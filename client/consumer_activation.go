package client

import (
	"bytes"
	"sync"

	"github.com/millrace/millrace/wire"
)

// A reader needs answers from a broker before it can say where its activation begins. A callback can't wait for them on
// its own connection, and a quota or a changed password may refuse a second one. So the reader's answer is computed
// beside the reading goroutine, which holds back the subscription's later frames to keep their order.

// A callback handles one frame of a subscription. It returns the answer, or nil.
type callback func() wire.Command

// callbackQueue lists the callbacks that run beside the reading goroutine. Credit bounds their number.
type callbackQueue struct {
	mu        sync.Mutex
	callbacks []callback // the first one is running
}

func (q *callbackQueue) running() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.callbacks) > 0
}

// add runs a callback after the earlier ones.
func (q *callbackQueue) add(conn *Conn, next callback) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.callbacks = append(q.callbacks, next)
	if len(q.callbacks) == 1 {
		conn.loops.Go(func() {
			for next != nil {
				next = q.finish(conn, next())
			}
		})
	}
}

// finish returns the next callback, or nil. It answers under the lock, so the chunks that follow the last answer
// are not held back, where a response could overtake them.
func (q *callbackQueue) finish(conn *Conn, answer wire.Command) callback {
	q.mu.Lock()
	defer q.mu.Unlock()
	if answer != nil {
		conn.sendSoon(answer)
	}
	q.callbacks = q.callbacks[1:]
	if len(q.callbacks) == 0 {
		return nil
	}
	return q.callbacks[0]
}

// receiveUpdate answers the broker's request to begin or end an activation.
func (s *Consumer) receiveUpdate(q *wire.ConsumerUpdate) {
	answer := func() wire.Command {
		return &wire.ConsumerUpdateResponse{Correlation: q.Correlation, Code: wire.CodeOK, Offset: s.update(q.Active)}
	}
	if mayAsk := q.Active && s.cfg.updateVia != nil; mayAsk || s.callbacks.running() {
		s.callbacks.add(s.conn, answer)
	} else {
		s.conn.sendSoon(answer())
	}
}

// receiveInOrder is receive, but never overtakes a queued callback.
func (s *Consumer) receiveInOrder(d *wire.Deliver) error {
	if !s.callbacks.running() {
		return s.receive(d)
	}
	held := *d
	held.Chunk = bytes.Clone(d.Chunk)
	s.callbacks.add(s.conn, func() wire.Command {
		if err := s.receive(&held); err != nil {
			s.conn.fail(err)
		}
		return nil
	})
	return nil
}
