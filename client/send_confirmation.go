package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
)

// Confirmation is the outcome of one Send.
type Confirmation struct {
	open atomic.Int64 // messages that are neither confirmed nor failed
	err  atomic.Pointer[error]
	done chan struct{}
	// attempt is that of the last message's publisher.
	attempt atomic.Pointer[lastAttempt]

	failures *failures    // of its Client
	call     *handlerCall // whose context it was sent with, or nil
	began    uint64       // by failureClock
	flushed  bool         // Flush reports its failure; Publish does that itself
	// seen means that the handler knows of its failure, or that the handler's call has failed anyway.
	seen atomic.Bool
}

// Done is closed when each message is confirmed or has failed.
func (f *Confirmation) Done() <-chan struct{} { return f.done }

// Wait returns nil once all messages are confirmed, or else the first failure. The end of ctx stops
// the wait, but does not take the messages back.
func (f *Confirmation) Wait(ctx context.Context) error {
	if err := f.await(ctx); err != nil {
		return err
	}
	f.markSeen()
	return f.failure()
}

// await fails only if ctx ends first.
func (f *Confirmation) await(ctx context.Context) error {
	select {
	case <-f.done:
	case <-ctx.Done():
		if f.open.Load() > 0 {
			return fmt.Errorf("no confirm yet: %w", f.attempt.Load().explain(ctx.Err()))
		}
	}
	return nil
}

func (f *Confirmation) failure() error {
	if err := f.err.Load(); err != nil {
		return *err
	}
	return nil
}

func (f *Confirmation) markSeen() {
	f.seen.Store(true)
	if f.call != nil && f.flushed && f.failure() != nil {
		_ = f.failures.inHandlers.report() // so Close does not return a failure that a retry has mended
	}
}

// fail records why a message has failed. settle must follow.
func (f *Confirmation) fail(err error) {
	switch first := f.err.CompareAndSwap(nil, &err); {
	case !first || !f.flushed:
	case f.call == nil:
		f.failures.elsewhere.note(err)
	default:
		f.call.failure.note(err)
		f.failures.inHandlers.note(err)
		if f.seen.Load() {
			f.markSeen()
		}
	}
}

// abandon settles the n messages that Send could not queue. Send returns err itself.
func (f *Confirmation) abandon(n int, err error) {
	f.seen.Store(true)
	f.err.CompareAndSwap(nil, &err)
	for range n {
		f.settle()
	}
}

// settle counts one message as done.
func (f *Confirmation) settle() {
	if f.open.Add(-1) != 0 {
		return
	}
	if f.failure() == nil {
		f.failures.elsewhere.confirmed(f.began)
		f.failures.inHandlers.confirmed(f.began)
		if f.call != nil {
			f.call.failure.confirmed(f.began)
		}
	}
	close(f.done)
}

// failures holds a Client's failed sends. Those of handlers are apart, so that one partition does not fail another.
type failures struct{ inHandlers, elsewhere sendFailure }

// failureClock orders sends and handlers' calls against failures. A handler may use several Clients, so they all share it.
var failureClock atomic.Uint64

// sendFailure is a failure that Flush has to return. Flush can't tell whose message it was, so every caller gets it,
// until a message that was sent after the first report is confirmed.
type sendFailure struct {
	current atomic.Bool // err is still to be returned

	mu         sync.Mutex // guards what follows, and changes of current
	err        error
	failedAt   uint64 // by failureClock
	reportedAt uint64 // 0: not yet
	// hidden is the last failure that was cleared before a Flush without a handler's context, and hiddenAt is its failedAt.
	hidden   error
	hiddenAt uint64
}

func (s *sendFailure) note(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err == nil || s.reportedAt > 0 {
		s.err = err
	}
	s.failedAt = failureClock.Add(1)
	s.reportedAt = 0
	s.current.Store(true)
}

// report returns the current failure, or nil.
func (s *sendFailure) report() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reportLocked()
}

// reportFirst is report unless somebody has seen the failure. A handler that sends nothing could never clear it.
func (s *sendFailure) reportFirst() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reportedAt > 0 {
		return nil
	}
	return s.reportLocked()
}

// reportToAnyone is report for a caller that may be a handler with another context; see hiddenSince. It leaves out
// ErrTooLarge, which would fail every retry of a handler that has dealt with it.
func (s *sendFailure) reportToAnyone() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.current.Load() && !errors.Is(s.err, ErrTooLarge) {
		s.hidden = s.err
		s.hiddenAt = s.failedAt
	}
	return s.reportLocked()
}

// hiddenSince returns a failure after a time that a Flush has not returned. A handler that ran then may have missed its own.
func (s *sendFailure) hiddenSince(at uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hiddenAt <= at {
		return nil
	}
	return s.hidden
}

func (s *sendFailure) reportLocked() error {
	if !s.current.Load() {
		return nil
	}
	if s.reportedAt == 0 {
		s.reportedAt = failureClock.Add(1)
	}
	return s.err
}

// since returns a failure that came after a time, even if it is no longer current. It moves the time past that failure.
func (s *sendFailure) since(at *atomic.Uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failedAt <= at.Load() {
		return nil
	}
	at.Store(s.failedAt)
	return s.err
}

// confirmed takes the time at which a confirmed call began.
func (s *sendFailure) confirmed(began uint64) {
	if !s.current.Load() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reportedAt > 0 && began >= s.reportedAt {
		s.current.Store(false)
	}
}
