package replication

import (
	"sync"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// inbox holds a replica's work until the next iteration of its event loop. Any
// goroutine may post to it.
type inbox struct {
	ready func() // gives the replica to the Scheduler

	mu        sync.Mutex // guards the fields below
	scheduled bool       // the replica is in the run queue or in an iteration
	closed    bool       // no further iteration will run
	woken     bool       // an iteration is wanted even without work
	work      work
}

// work is the input of one iteration.
type work struct {
	batches  []*Batch
	events   []event
	arrivals []arrival
}

// event is any input other than a batch or a frame.
type event struct {
	kind         eventKind
	run          *run            // if set, the event is ignored once the log has been reopened
	reference    *sequenceState  // eventForget
	name         string          // eventSequence, eventOffset
	id           uint64          // eventSynced, eventPersisted: the protocol's request
	tail         chunk.Tail      // eventSynced: how far the log is durable
	input        *protocol.Input // eventStep
	err          error           // eventSynced, eventPersisted, eventFailed
	settings     *Settings       // eventSettings
	offsetCommit *offsetCommit   // eventOffsetCommit

	// At most one of these is set. It gets the answer.
	sequence func(uint64, bool, error)
	offset   func(chunk.Offset, bool, error)
	report   func(*protocol.Report, error)
	done     func(error)
}

type eventKind uint8

const (
	eventSynced       eventKind = iota // a sync of the log has ended
	eventPersisted                     // a write to the journal has ended
	eventStep                          // the coordinator has an input for the protocol
	eventForget                        // a publisher name may have lost its last session
	eventSequence                      // a client asks for a publisher's sequence
	eventOffset                        // a client asks for a stored offset
	eventOffsetCommit                  // a client stores an offset, and waits
	eventCall                          // call done inside the iteration
	eventSettings                      // the stream's settings have changed
	eventRetain                        // apply retention
	eventDamage                        // a segment was found to be damaged
	eventFailed                        // the node's disk has failed for good
	eventClose                         // flush and close the replica
	eventRetire                        // like eventClose, but with a short deadline, for a deleted stream
	eventRemove                        // delete the replica
)

// refuse answers an event with an error.
func (e *event) refuse(err error) {
	switch {
	case e.sequence != nil:
		e.sequence(0, false, err)
	case e.offset != nil:
		e.offset(0, false, err)
	case e.report != nil:
		e.report(nil, err)
	case e.done != nil:
		e.done(err)
	}
}

// post adds an event and schedules an iteration. It returns false if the inbox is closed.
func (in *inbox) post(e event) bool { return add(in, &in.work.events, e) }

// postBatch is post for a batch.
func (in *inbox) postBatch(b *Batch) bool { return add(in, &in.work.batches, b) }

// postArrival is post for a frame or a link change.
func (in *inbox) postArrival(a arrival) bool { return add(in, &in.work.arrivals, a) }

func add[T any](in *inbox, list *[]T, item T) bool {
	in.mu.Lock()
	open := !in.closed
	if open {
		*list = append(*list, item)
	}
	in.unlockAndSchedule()
	return open
}

// ask posts an event, or answers it with ErrClosed.
func (in *inbox) ask(e event) {
	if !in.post(e) {
		e.refuse(ErrClosed)
	}
}

// call runs f(nil) inside an iteration, or f(ErrClosed) if the replica closes first.
func (in *inbox) call(f func(error)) { in.ask(event{kind: eventCall, done: f}) }

// do runs f inside an iteration, unless the replica closes first. It returns false if the inbox is closed already.
func (in *inbox) do(f func()) bool {
	return in.post(event{kind: eventCall, done: func(closed error) {
		if closed == nil {
			f()
		}
	}})
}

// wake schedules an iteration without work.
func (in *inbox) wake() {
	in.mu.Lock()
	in.woken = true
	in.unlockAndSchedule()
}

func (in *inbox) unlockAndSchedule() {
	idle := !in.scheduled && !in.closed
	in.scheduled = true
	in.mu.Unlock()
	if idle {
		in.ready()
	}
}

// swap replaces the finished work w with the new work. The inbox reuses w's memory.
func (in *inbox) swap(w *work) {
	clear(w.batches)
	clear(w.events)
	clear(w.arrivals)
	in.mu.Lock()
	defer in.mu.Unlock()
	*w, in.work = in.work, work{w.batches[:0], w.events[:0], w.arrivals[:0]}
	in.woken = false
}

// leave ends an iteration and reports whether another one is needed.
func (in *inbox) leave() (more bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.scheduled = !in.closed && (in.woken || len(in.work.batches)+len(in.work.events)+len(in.work.arrivals) > 0)
	return in.scheduled
}

// open lets posted events schedule iterations. A new inbox is marked as already scheduled, so that no
// iteration runs while the replica is still being opened.
func (in *inbox) open() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.scheduled = false
}

func (in *inbox) isClosed() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.closed
}

// close refuses further work and returns the work that no iteration has taken.
func (in *inbox) close() work {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.closed = true
	return in.work
}
