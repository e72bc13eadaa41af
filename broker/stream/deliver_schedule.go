package stream

import (
	"slices"
	"time"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/wire"
)

// phase is a subscription's state in the outbox, which decides whose turn it is to deliver.
//
//	         Credit, new data
//	idle ─────────────────────→ queued ─→ running (the writer delivers)
//	  ↑                            ↑          │
//	  └──── no credit or no data ──┴── both ──┘
type phase uint8

const (
	idle phase = iota
	queued
	running
)

// advanced queues the subscriptions of a stream that has new committed records. The replica calls it.
func (o *outbox) advanced(use *streamUse) {
	woken := false
	o.mu.Lock()
	use.advances++
	for _, sub := range use.readers {
		sub.caughtUp = false
		woken = o.enqueueLocked(sub) || woken
	}
	o.mu.Unlock()
	if woken {
		wait.Signal(o.wake)
	}
}

// startHold is the pause between the answer to Subscribe and the subscription's first Deliver or
// ConsumerUpdate. If the JavaScript client gets both in one read, it calls the application's
// handler before the application has its consumer. On a busy machine 5 ms were too few.
const startHold = 10 * time.Millisecond

// start gives a new subscription its credit, and holds it until the writer calls releaseSoon.
// The answer to Subscribe must be queued already.
func (o *outbox) start(sub *subscription, credit int) {
	o.mu.Lock()
	if !sub.closed {
		sub.credit = credit
		sub.creditsLeft.Store(int64(credit))
		sub.held = true
		o.lastStart = time.Now()
		o.starting = append(o.starting, sub)
		if sub.reader != nil {
			o.attachLocked(sub)
		}
	}
	o.mu.Unlock()
	wait.Signal(o.wake)
}

// releaseSoon ends the hold of subscriptions whose answers have just been written.
func (o *outbox) releaseSoon(subs []*subscription) {
	time.AfterFunc(startHold, func() {
		o.mu.Lock()
		for _, sub := range subs {
			sub.held = false
			o.enqueueLocked(sub)
		}
		o.mu.Unlock()
		wait.Signal(o.wake)
		for _, sub := range subs {
			if sub.member != nil {
				o.startMember(sub.member, time.Now().Add(joinsAwaitedMax))
			}
		}
	})
}

const (
	// joinsQuiet is the pause after which a client has probably subscribed to all its partitions.
	joinsQuiet = 500 * time.Millisecond
	// joinsAwaitedMax keeps a client that never pauses from blocking its group.
	joinsAwaitedMax = 10 * time.Second
)

// startMember allows a member's ConsumerUpdates, once its library can take them.
func (o *outbox) startMember(m *member, latest time.Time) {
	o.mu.Lock()
	left := min(joinsQuiet-time.Since(o.lastStart), time.Until(latest))
	o.mu.Unlock()
	if m.awaitsJoins && left > 0 {
		time.AfterFunc(left, func() { o.startMember(m, latest) })
		return
	}
	m.start()
}

func (o *outbox) attachLocked(sub *subscription) {
	sub.attached = true
	sub.caughtUp = false
	sub.creditEnded = time.Now()
	sub.progress.reset(sub.reader.Offset(), !sub.start.Ahead)
	sub.use.readers = append(sub.use.readers, sub)
	o.enqueueLocked(sub)
}

// addCredit changes the credit within 0 and a maximum, and reports whether the subscription gets deliveries.
func (o *outbox) addCredit(sub *subscription, credit, most int) (attached bool) {
	o.mu.Lock()
	sub.setCreditLocked(min(max(sub.credit+credit, 0), most))
	woken := o.enqueueLocked(sub)
	attached = sub.attached
	o.mu.Unlock()
	if woken {
		wait.Signal(o.wake)
	}
	return attached
}

func (sub *subscription) setCreditLocked(credit int) {
	if credit == 0 && sub.credit > 0 {
		sub.creditEnded = time.Now()
	}
	sub.credit = credit
	sub.creditsLeft.Store(int64(credit))
}

// remove ends a subscription's deliveries for good. It returns the reader for the caller to close.
// During a turn it returns nil, and the writer closes the reader afterwards.
func (o *outbox) remove(sub *subscription) *segstore.Reader {
	o.mu.Lock()
	defer o.mu.Unlock()
	sub.closed = true
	if !o.detachLocked(sub) {
		return nil
	}
	return sub.readerToCloseLocked()
}

// readerToCloseLocked returns nil if a cursor may have the reader, because the writer frees cursors between turns.
func (sub *subscription) readerToCloseLocked() *segstore.Reader {
	if sub.filter.Exact() {
		return nil
	}
	return sub.reader
}

// detachLocked prevents further turns. It returns false if a turn is still running.
func (o *outbox) detachLocked(sub *subscription) bool {
	sub.attached = false
	sub.use.readers = without(sub.use.readers, sub)
	if sub.phase == queued {
		o.ready = without(o.ready, sub)
		sub.phase = idle
	}
	return sub.phase != running
}

func without[T comparable](list []T, item T) []T {
	return slices.DeleteFunc(list, func(other T) bool { return other == item })
}

// enqueueLocked queues a subscription if it is idle, has credit, and may have something to read.
func (o *outbox) enqueueLocked(sub *subscription) bool {
	if sub.phase != idle || sub.credit == 0 || sub.caughtUp || sub.held || sub.closed || !sub.attached || o.dead {
		return false
	}
	if sub.halted || sub.use.reads.inEffect() {
		return false
	}
	sub.phase = queued
	o.ready = append(o.ready, sub)
	return true
}

// next starts the next subscription's turn, and returns the subscription with its credit. seen counts the advances of
// the stream's commit so far. Pass it to served, which uses it to detect a commit during the turn.
func (o *outbox) next() (sub *subscription, credit int, seen uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.ready) == 0 || o.dead {
		return nil, 0, 0
	}
	sub = o.ready[0]
	copy(o.ready, o.ready[1:])
	o.ready = o.ready[:len(o.ready)-1]
	sub.phase = running
	return sub, sub.credit, sub.use.advances
}

// served ends a turn. The subscription is queued again, unless it reached the end of the log and
// the commit has not advanced during the turn.
func (o *outbox) served(sub *subscription, used int, seen uint64, atEnd, caughtUp bool) (closeReader bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	sub.setCreditLocked(max(sub.credit-used, 0)) // the client may have taken credit away meanwhile
	sub.phase = idle
	sub.caughtUp = caughtUp && sub.use.advances == seen
	if !atEnd || sub.use.advances != seen {
		o.enqueueLocked(sub)
	}
	if sub.stopNotice == nil || sub.closed {
		return sub.closed
	}
	if !o.dead {
		o.answers = wire.Append(o.answers, sub.stopNotice)
		wait.Signal(o.wake)
	}
	sub.stopNotice = nil
	sub.reader = nil
	return true
}

// favour gives a subscription the next turn, if it is queued.
func (o *outbox) favour(sub *subscription) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if sub.phase == queued {
		o.ready = slices.Insert(without(o.ready, sub), 0, sub)
	}
}

// activate starts deliveries to a single active consumer (a member of a group). It returns false
// if the subscription is closed, or if the writer is still in a turn with the previous reader.
func (o *outbox) activate(sub *subscription, reader *segstore.Reader, start route.Start) bool {
	o.mu.Lock()
	if sub.closed || o.dead || sub.phase == running {
		o.mu.Unlock()
		return false
	}
	sub.reader = reader
	sub.start = start
	sub.jumps = 0
	o.attachLocked(sub)
	o.mu.Unlock()
	wait.Signal(o.wake)
	return true
}

// deactivate ends deliveries to a member, and queues the notice, a ConsumerUpdate, after the last
// of them. It returns the reader for the caller to close, unless the writer is using it.
func (o *outbox) deactivate(sub *subscription, notice wire.Command) (unused *segstore.Reader) {
	o.mu.Lock()
	if !o.detachLocked(sub) {
		sub.stopNotice = notice
		o.mu.Unlock()
		return nil
	}
	if !o.dead {
		o.answers = wire.Append(o.answers, notice)
	}
	unused = sub.readerToCloseLocked()
	sub.reader = nil
	o.mu.Unlock()
	wait.Signal(o.wake)
	return unused
}

// owesStopNotice reports whether the notice of deactivate still waits for the end of a turn.
func (o *outbox) owesStopNotice(sub *subscription) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return sub.stopNotice != nil
}

// halt prevents further turns of a subscription that will be removed later. Its reader may be broken.
func (o *outbox) halt(sub *subscription) {
	o.mu.Lock()
	defer o.mu.Unlock()
	sub.halted = true
}

// resume queues a subscription whose deliveries were paused.
func (o *outbox) resume(sub *subscription) {
	o.mu.Lock()
	woken := o.enqueueLocked(sub)
	o.mu.Unlock()
	if woken {
		wait.Signal(o.wake)
	}
}
