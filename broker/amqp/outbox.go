package amqp

import (
	"sync"
	"time"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/internal/ring"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/wire/amqp091"
)

// outbox holds the work of a connection's writer goroutine: answers here, confirms in confirms.go,
// and consumers in schedule.go. Any goroutine may add to it without blocking. Only the connection's
// reader waits, in awaitSpace.
type outbox struct {
	account *admission.Account // is charged for answers, channels, consumers, deliveries and confirms
	wake    chan struct{}      // gets a token when the writer has work
	space   chan struct{}      // gets a token when the writer has taken the answers

	mu        sync.Mutex // guards the fields below; never held during I/O
	answers   []byte     // whole frames, in order
	encoder   amqp091.Encoder
	heartbeat time.Duration // between two checks whether a heartbeat is due; 0 for never
	finishing bool          // nothing is added any more, and the writer ends after the answers

	confirmable []*channel
	unconfirmed int              // messages of all channels
	ack         amqp091.BasicAck // reused

	consumers map[*consumer]struct{} // of all channels
	starting  []*consumer            // their consume-ok is among the answers
	ready     ring.Queue[*consumer]  // those that wait for their turn to deliver
	made      int                    // numbers the consumers
	unsettled int                    // unacknowledged deliveries of all consumers
	held      int                    // the bytes of the channels and consumers
	stopped   bool                   // no consumer gets another turn
}

func (o *outbox) init() {
	o.wake = make(chan struct{}, 1)
	o.space = make(chan struct{}, 1)
	o.consumers = map[*consumer]struct{}{}
}

// answer queues a method.
func (o *outbox) answer(channel uint16, m amqp091.Method) {
	o.mu.Lock()
	o.appendLocked(channel, m)
	o.mu.Unlock()
	wait.Signal(o.wake)
}

// answerRaw queues the frames that encode appends.
func (o *outbox) answerRaw(encode func([]byte) []byte) {
	o.mu.Lock()
	if !o.finishing {
		o.answers = encode(o.answers)
		o.chargeLocked()
	}
	o.mu.Unlock()
	wait.Signal(o.wake)
}

func (o *outbox) appendLocked(channel uint16, m amqp091.Method) {
	if !o.finishing {
		o.answers = o.encoder.Method(o.answers, channel, m)
		o.chargeLocked()
	}
}

func (o *outbox) chargeLocked() {
	o.account.Hold(admission.Queued, len(o.answers)+o.held+o.unsettled*deliveryBytes+o.unconfirmed*confirmStateBytes)
}

// channelBytes is the memory charged for a channel.
const channelBytes = 256

// countChannels changes the number of channels that the connection is charged for.
func (o *outbox) countChannels(change int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.held += change * channelBytes
	o.chargeLocked()
}

// closeChannel queues a channel's last frame, and forgets its confirms and deliveries. Its consumers
// must have ended.
func (o *outbox) closeChannel(ch *channel, last amqp091.Method) {
	o.mu.Lock()
	o.appendConfirmsLocked()
	o.unconfirmed -= ch.confirms.pending.Len()
	for _, c := range ch.consumers {
		o.settledLocked(c.window.unsettled)
		o.forgetLocked(c)
	}
	ch.closed = true
	ch.confirms = confirms{}
	ch.consumers = nil
	o.appendLocked(ch.id, last)
	o.mu.Unlock()
	wait.Signal(o.wake)
}

func (o *outbox) setHeartbeat(heartbeat time.Duration) {
	o.mu.Lock()
	o.heartbeat = heartbeat
	o.mu.Unlock()
	wait.Signal(o.wake)
}

// finish queues the connection's last frame, if there is one, and lets the writer end.
func (o *outbox) finish(last amqp091.Method) {
	o.mu.Lock()
	o.appendConfirmsLocked()
	if last != nil {
		o.appendLocked(0, last)
	}
	o.finishing = true
	o.mu.Unlock()
	wait.Signal(o.wake)
}

// awaitSpace blocks while more than most bytes of answers are queued, or too many messages wait for
// their confirm.
func (o *outbox) awaitSpace(most int, w *wait.Waiter) error {
	for {
		o.mu.Lock()
		o.chargeLocked() // for the messages since the last flush
		full := len(o.answers) > most || o.unconfirmed > unconfirmedMax
		o.mu.Unlock()
		if !full {
			return nil
		}
		if _, err := wait.For(w, o.space, nil); err != nil {
			return err
		}
	}
}

// take appends the answers and confirms to the writer's buffer. New consumers get their first turn
// only now, so that no delivery overtakes their consume-ok.
func (o *outbox) take(buf []byte) (longer []byte, heartbeat time.Duration, finishing bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.appendConfirmsLocked()
	buf = append(buf, o.answers...)
	if cap(o.answers) > answersKept {
		o.answers = nil
	}
	o.answers = o.answers[:0]
	o.chargeLocked() // the writer counts them from now on
	for _, c := range o.starting {
		c.phase = idle
		o.enqueueLocked(c)
	}
	o.starting = nil
	wait.Signal(o.space)
	return buf, o.heartbeat, o.finishing
}

// answersKept is the largest buffer of answers that a connection keeps.
const answersKept = 4 << 10
