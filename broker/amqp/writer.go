package amqp

import (
	"runtime"

	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/wire/amqp091"
)

// write is the writer goroutine. In each round it takes the answers and confirms from the outbox, adds
// a bounded amount of deliveries, and writes everything at once.
func (s *session) write() {
	defer close(s.written)
	w := &writer{out: &s.out, socket: s.client.NewWriter(s.out.wake), closed: s.client.Waiter().Closed}
	w.deliveries = deliverer{
		client: s.client, socket: &w.socket, out: &s.out, stores: &s.offsets, cursors: s.client.NewKeeper(&w.socket), agreed: &s.agreed, failed: s.logFailed,
	}
	defer w.socket.Close()
	defer w.deliveries.cursors.Close()
	if err := w.run(); err != nil {
		s.client.WriteFailed(err)
	}
}

type writer struct {
	out        *outbox
	socket     socket.Writer
	deliveries deliverer
	closed     <-chan struct{}
	heartbeats socket.Heartbeats
}

// run writes until the outbox is finished, or the socket is closed or fails.
func (w *writer) run() error {
	for {
		w.socket.Resume()
		buf, heartbeat, finishing := w.out.take(w.socket.Buf)
		w.heartbeats.Set(heartbeat)
		w.socket.Buf = buf
		w.socket.Wrote = false
		more, err := w.deliveries.deliver()
		if err != nil {
			return err
		}
		if err := w.socket.Flush(); err != nil {
			return err
		}
		if err := w.socket.Drain(); err != nil || finishing {
			return err
		}
		w.heartbeats.Wrote = w.heartbeats.Wrote || w.socket.Wrote
		if !w.await(more) {
			return nil
		}
	}
}

// ready is a channel that never blocks.
var ready = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// await handles the timers, and waits for work unless there is more. It returns false once the
// socket is closed.
func (w *writer) await(more bool) bool {
	work := ready
	if !more {
		w.socket.Idle()
		work = w.out.wake
	} else if !w.socket.Wrote {
		runtime.Gosched() // a scan without matches never blocks
	}
	select {
	case <-work:
	case <-w.deliveries.cursors.SweepDue():
		w.deliveries.cursors.Sweep()
	case <-w.heartbeats.Ticks:
		if w.heartbeats.Due() {
			w.socket.Buf = amqp091.AppendFrame(w.socket.Buf, amqp091.FrameHeartbeat, 0, nil)
		}
	case <-w.closed:
		return false
	}
	return true
}
