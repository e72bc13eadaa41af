package broker

import (
	"errors"
	"time"

	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/wire"
)

// writer is the state of a connection's writer goroutine. In each round it takes the answers and
// confirms from the outbox, adds a bounded amount of deliveries, and writes everything at once.
// So an answer waits for at most one round of deliveries.
type writer struct {
	session    *session
	socket     socket.Writer
	heartbeat  heartbeatTimer
	views      []segstore.View // the chunks that the unflushed output refers to
	outcomes   []outcome       // taken from the outbox
	ids        []uint64        // scratch
	duplicates []uint64        // scratch
}

// idsKept is the largest capacity of ids that an idle writer keeps.
const idsKept = 16 << 10

// write is the writer goroutine. It ends when the outbox is finished or dead, or the socket fails.
func (s *session) write() {
	defer close(s.writerDone)
	w := &writer{session: s, socket: socket.NewWriter(s.conn, s.config.BlockedSocketTimeout, s.account, &s.broker.stats.sentBytes)}
	defer w.heartbeat.stop()
	defer w.releaseViews()
	for {
		state := s.out.take(w)
		if state.dead {
			return
		}
		w.heartbeat.set(state.heartbeat)
		more, err := w.round(state.cuts)
		switch {
		case err != nil:
			if errors.Is(err, socket.ErrBlocked) {
				s.broker.stats.cutConsumers.Add(1)
			}
			s.broker.logEnd(s, err)
			s.kill()
			return
		case w.socket.Wrote:
			w.heartbeat.quiet = false
		case more:
		case state.finishing:
			return
		default:
			w.sleep()
		}
	}
}

// round writes what was taken from the outbox, and some deliveries. more is true if others are ready.
func (w *writer) round(cuts []int) (more bool, err error) {
	w.appendOutcomes(w.outcomes)
	clear(w.outcomes)
	w.socket.Wrote = false
	if err := w.socket.WriteUpTo(cuts); err != nil {
		return false, err
	}
	if more, err = w.deliver(); err != nil {
		return false, err
	}
	return more, w.flush()
}

// sleep releases the writer's memory, and waits for work or the next heartbeat.
func (w *writer) sleep() {
	w.socket.Idle()
	w.session.out.releaseBuffer()
	if cap(w.ids) > idsKept {
		w.ids, w.duplicates = nil, nil
	}
	select {
	case <-w.session.out.wake:
	case <-w.heartbeat.tick():
		if w.heartbeat.due() {
			w.session.out.answer(&wire.Heartbeat{})
		}
	}
}

func (w *writer) flush() error {
	defer w.releaseViews()
	return w.socket.Flush()
}

func (w *writer) releaseViews() {
	for i := range w.views {
		w.views[i].Release()
	}
	clear(w.views)
	w.views = w.views[:0]
}

// heartbeatTimer ticks once per interval. A heartbeat is due at the first tick, and at each later
// tick if nothing was written since the one before.
type heartbeatTimer struct {
	interval time.Duration
	timer    *time.Timer
	quiet    bool
	first    bool
}

func (h *heartbeatTimer) set(interval time.Duration) {
	if interval == h.interval {
		return
	}
	h.stop()
	h.interval, h.first, h.timer = interval, true, nil
	if interval > 0 {
		h.timer = time.NewTimer(interval)
	}
}

func (h *heartbeatTimer) tick() <-chan time.Time {
	if h.timer == nil {
		return nil
	}
	return h.timer.C
}

// due handles a tick, and reports whether to send a heartbeat.
func (h *heartbeatTimer) due() bool {
	due := h.quiet || h.first
	h.quiet, h.first = true, false
	h.timer.Reset(h.interval)
	return due
}

func (h *heartbeatTimer) stop() {
	if h.timer != nil {
		h.timer.Stop()
	}
}
