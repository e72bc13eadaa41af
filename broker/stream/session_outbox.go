package stream

import (
	"sync"
	"time"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/wire"
)

// outbox holds the work of a connection's writer goroutine. Any goroutine may add to it without
// blocking. Only the connection's reader waits, in awaitSpace, if the client does not read.
type outbox struct {
	mu       sync.Mutex // guards all but the channels; never held during I/O
	answers  []byte     // whole frames, in order
	outcomes []outcome
	untold   int  // the bytes of the batches in outcomes
	holding  bool // notices go to held; see holdNotices
	held     []byte
	// ready lists the subscriptions that wait for their turn to deliver, each once, in order of arrival.
	ready     []*subscription
	starting  []*subscription    // new subscriptions whose answers are queued or taken
	lastStart time.Time          // of the newest subscription
	heartbeat time.Duration      // between two checks whether a heartbeat is due; 0 for never
	finishing bool               // the writer ends once the outbox is empty
	dead      bool               // nothing more will be written
	account   *admission.Account // is charged for answers and outcomes

	wake  chan struct{} // gets a token when the writer has work
	space chan struct{} // gets a token when the writer has taken the answers
}

// outcome is a batch that was confirmed or has failed.
type outcome struct {
	publisher *publisher
	batch     *replication.Batch
	err       error // nil: it is confirmed
}

func (o *outbox) init() {
	o.wake = make(chan struct{}, 1)
	o.space = make(chan struct{}, 1)
}

func (o *outbox) setAccount(account *admission.Account) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.account = account
}

// answer queues a frame.
func (o *outbox) answer(command wire.Command) {
	o.answerRaw(func(frames []byte) []byte { return wire.Append(frames, command) })
}

// answerRaw queues the frames that encode appends.
func (o *outbox) answerRaw(encode func([]byte) []byte) {
	o.mu.Lock()
	if !o.dead {
		o.answers = encode(o.answers)
		o.account.Hold(admission.Queued, len(o.answers)+o.untold)
	}
	o.mu.Unlock()
	wait.Signal(o.wake)
}

// notify queues a notice, which is a frame that the client did not ask for.
func (o *outbox) notify(command wire.Command) {
	o.mu.Lock()
	switch {
	case o.dead:
	case o.holding:
		o.held = wire.Append(o.held, command)
	default:
		o.answers = wire.Append(o.answers, command)
	}
	o.mu.Unlock()
	wait.Signal(o.wake)
}

// holdNotices delays notices until release is called, so that an answer can leave before them.
func (o *outbox) holdNotices() (release func()) {
	o.mu.Lock()
	o.holding = true
	o.mu.Unlock()
	return func() {
		o.mu.Lock()
		o.answers = append(o.answers, o.held...)
		o.holding = false
		o.held = nil
		o.mu.Unlock()
		wait.Signal(o.wake)
	}
}

// addOutcome queues a finished batch. Only the first since the last take wakes the writer.
func (o *outbox) addOutcome(p *publisher, b *replication.Batch, err error) {
	o.mu.Lock()
	if o.dead {
		o.mu.Unlock()
		p.discard(b)
		return
	}
	o.outcomes = append(o.outcomes, outcome{p, b, err})
	dropData := err == nil && len(b.Data) > admission.TightBytes && o.account.Tight() // a confirm needs only the ids
	o.untold += p.flow.Answered(b, dropData)
	o.account.Hold(admission.Queued, len(o.answers)+o.untold)
	first := len(o.outcomes) == 1
	o.mu.Unlock()
	if first {
		wait.Signal(o.wake)
	}
}

func (o *outbox) setHeartbeat(heartbeat time.Duration) {
	o.mu.Lock()
	o.heartbeat = heartbeat
	o.mu.Unlock()
	wait.Signal(o.wake)
}

// finish lets the writer write what is queued and end.
func (o *outbox) finish() {
	o.mu.Lock()
	o.finishing = true
	o.mu.Unlock()
	wait.Signal(o.wake)
}

// discard drops what is queued and ends the writer.
func (o *outbox) discard() {
	o.mu.Lock()
	o.dead = true
	lost := o.outcomes
	o.outcomes = nil
	o.answers = nil
	o.account.Hold(admission.Queued, 0)
	o.mu.Unlock()
	for _, outcome := range lost {
		outcome.publisher.flow.Told(outcome.batch)
	}
	wait.Signal(o.wake)
}

// awaitSpace blocks while more than most bytes of answers are queued.
func (o *outbox) awaitSpace(most int, w *wait.Waiter) error {
	for {
		o.mu.Lock()
		held := len(o.answers)
		dead := o.dead
		o.mu.Unlock()
		switch {
		case dead:
			return wait.ErrClosed
		case held <= most:
			return nil
		}
		if _, err := wait.For(w, o.space, nil); err != nil {
			return err
		}
	}
}

// writerState is the writer's copy of the outbox's fields of the same names.
type writerState struct {
	starting        []*subscription
	heartbeat       time.Duration
	finishing, dead bool
}

// take swaps the queued answers and outcomes with the writer's empty buffers.
func (o *outbox) take(w *writer) writerState {
	o.mu.Lock()
	state := writerState{starting: o.starting, heartbeat: o.heartbeat, finishing: o.finishing, dead: o.dead}
	o.starting = nil
	w.socket.Resume()
	// The writer keeps its buffer, which deliveries make large. If it always swapped, both would grow, and only one is counted.
	if len(o.answers) > cap(w.socket.Buf) {
		w.socket.Buf, o.answers = o.answers, w.socket.Buf // which flush has emptied
	} else {
		w.socket.Buf = append(w.socket.Buf, o.answers...)
		o.answers = o.answers[:0]
	}
	w.outcomes, o.outcomes = o.outcomes, w.outcomes[:0]
	o.untold = 0
	o.account.Hold(admission.Queued, 0) // flush counts them from now on
	o.mu.Unlock()
	wait.Signal(o.space)
	return state
}

// releaseBuffer recycles the buffer of answers if it is empty.
func (o *outbox) releaseBuffer() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.answers) == 0 {
		o.answers = socket.RecycleOutput(o.answers)
	}
}
