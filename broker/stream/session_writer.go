package stream

import (
	"runtime"

	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/wire"
)

// writer is the state of a connection's writer goroutine. In each round it takes the answers and
// confirms from the outbox, adds a bounded amount of deliveries, and writes everything at once.
// So an answer waits for at most one round of deliveries.
type writer struct {
	out        *outbox
	socket     output
	confirms   confirmer
	deliveries deliverer
	heartbeats socket.Heartbeats
	firstBeat  bool      // the first tick sends a heartbeat, whatever was written before
	outcomes   []outcome // taken from the outbox
}

// run writes until the outbox is finished or dead, or the socket fails.
func (w *writer) run() error {
	defer w.socket.Close()
	defer w.socket.releaseViews()
	defer w.deliveries.cursors.Close()
	for {
		state := w.out.take(w)
		if state.dead {
			return nil
		}
		w.firstBeat = w.heartbeats.Set(state.heartbeat) || w.firstBeat
		more, err := w.round()
		if len(state.starting) > 0 {
			w.out.releaseSoon(state.starting)
		}
		switch {
		case err != nil:
			return err
		case w.socket.Wrote:
			w.heartbeats.Wrote = true
		case more:
			w.yield()
		case state.finishing:
			return nil
		default:
			w.sleep()
		}
	}
}

// round writes what was taken from the outbox, and some deliveries. more is true if others are ready.
func (w *writer) round() (more bool, err error) {
	w.confirms.appendOutcomes(w.outcomes)
	clear(w.outcomes)
	select {
	case <-w.deliveries.cursors.SweepDue(): // a busy writer never sleeps
		w.deliveries.cursors.Sweep()
	default:
	}
	w.socket.Wrote = false
	if more, err = w.deliveries.deliver(); err != nil {
		return false, err
	}
	if err := w.socket.Flush(); err != nil {
		return false, err
	}
	return more, w.socket.Drain()
}

// sleep releases the writer's memory, and waits for work or the next heartbeat.
func (w *writer) sleep() {
	w.socket.Idle()
	w.out.releaseBuffer()
	w.confirms.idle()
	select {
	case <-w.out.wake:
	case <-w.deliveries.cursors.SweepDue():
		w.deliveries.cursors.Sweep()
	case <-w.heartbeats.Ticks:
		w.beat()
	}
}

// yield follows a round in which filters have skipped everything. Such a scan may run for minutes without blocking.
func (w *writer) yield() {
	select {
	case <-w.heartbeats.Ticks:
		w.beat()
	default:
		runtime.Gosched()
	}
}

func (w *writer) beat() {
	if w.heartbeats.Due() || w.firstBeat {
		w.out.answer(&wire.Heartbeat{})
	}
	w.firstBeat = false
}

// output is the socket's writer. It keeps the chunks that its unflushed bytes refer to.
type output struct {
	socket.Writer
	views []segstore.View
}

// referTo adds data without copying it, and releases its view after the next Flush.
func (o *output) referTo(data []byte, view *segstore.View) {
	o.Refer(data)
	o.views = append(o.views, *view)
}

func (o *output) Flush() error {
	defer o.releaseViews()
	return o.Writer.Flush()
}

func (o *output) releaseViews() {
	for i := range o.views {
		o.views[i].Release()
	}
	clear(o.views)
	o.views = o.views[:0]
}
