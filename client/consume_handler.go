package client

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/wait"
)

// handlerCall is the context of one call of a handler. It collects what the handler sends with it, through any Client.
type handlerCall struct {
	context.Context
	partition  string
	checkpoint uint64 // see reader
	// failure is for Flush. The calls of one Consume share it, because a handler may flush only now and then.
	failure *sendFailure
	// toldUntil is the time, by failureClock, after which the failures of sends with other contexts are new to the call.
	toldUntil atomic.Uint64

	mu       sync.Mutex // guards what follows
	sends    []*Confirmation
	returned bool
}

func newHandlerCall(ctx context.Context, partition string, failure *sendFailure) *handlerCall {
	h := &handlerCall{Context: ctx, partition: partition, failure: failure}
	h.toldUntil.Store(failureClock.Load())
	return h
}

type handlerCallKey struct{}

func (h *handlerCall) Value(key any) any {
	if key == (handlerCallKey{}) {
		return h
	}
	return h.Context.Value(key)
}

// runningCall returns the call that ctx comes from, or nil if there is none or it has returned.
func runningCall(ctx context.Context) *handlerCall {
	h, _ := ctx.Value(handlerCallKey{}).(*handlerCall)
	if h == nil {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.returned {
		return nil
	}
	return h
}

// add records a Send. It forgets the oldest ones if they are done with, so a long call needs little memory.
func (h *handlerCall) add(f *Confirmation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for len(h.sends) > 0 && h.sends[0].open.Load() == 0 && unseenFailure(h.sends[0]) == nil {
		h.sends = h.sends[1:]
	}
	h.sends = append(h.sends, f)
}

// flush waits for the call's sends, and shows the handler their failure.
func (h *handlerCall) flush(ctx context.Context) error {
	h.mu.Lock()
	sends := h.sends
	h.mu.Unlock()
	for _, f := range sends {
		if err := f.await(ctx); err != nil {
			return err
		}
	}
	markSeen(sends)
	return h.failure.report()
}

// end returns the sends that the consumer's offset must wait for.
func (h *handlerCall) end() []*Confirmation {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.returned = true
	return h.sends
}

// awaitSends returns nil once each send is confirmed, or has failed with the handler's knowledge.
func awaitSends(ctx context.Context, sends []*Confirmation) error {
	for _, f := range sends {
		if err := f.await(ctx); err != nil {
			return err
		}
		if err := unseenFailure(f); err != nil {
			return fmt.Errorf("%w (if the consumer should go on without that message, send it with context.Background instead of the handler's context)", err)
		}
	}
	return nil
}

func unseenFailure(f *Confirmation) error {
	if f.seen.Load() {
		return nil
	}
	return f.failure()
}

func markSeen(sends []*Confirmation) {
	for _, f := range sends {
		f.markSeen()
	}
}

// A worker is the goroutine that calls a handler: one for all partitions in Consume, and one for each in ConsumeBatch.
type worker struct {
	queue chan received
	// busy holds a token while the handler runs, or its sends are awaited. A member that rejoined its group
	// meanwhile would take a partition from a healthy one.
	busy    chan struct{}
	failure sendFailure // see handlerCall; only for Consume
}

func newWorker(chunks int) *worker {
	return &worker{queue: make(chan received, chunks), busy: make(chan struct{}, 1)}
}

// beginWork locks the reader for its worker.
func (r *reader) beginWork() {
	r.mu.Lock()
	r.beginCall()
}

func (r *reader) endWork() {
	r.endCall()
	r.mu.Unlock()
}

// beginCall notes that the handler or Resume runs. The reader does not rejoin its group meanwhile.
func (r *reader) beginCall() {
	r.worker.busy <- struct{}{}
	r.steps.Add(1)
}

func (r *reader) endCall() {
	r.steps.Add(1)
	<-r.worker.busy
}

// slowHandlerAfter is when the client warns of a handler. A broker waits as long for a member to hand a partition over.
const slowHandlerAfter = time.Minute

// watchHandler logs each call that takes too long, until ctx ends.
func (r *reader) watchHandler(ctx context.Context) {
	var last uint64
	var running time.Duration
	for wait.Sleep(ctx, stallCheckEvery) {
		running += stallCheckEvery
		if step := r.steps.Load(); step != last || step%2 == 0 {
			last = step
			running = 0
		}
		if running == slowHandlerAfter {
			r.client.options.Log.Warn("the handler has not finished, so its partition waits", "stream", r.stream, "consumer", r.name, "running_for", running)
		}
	}
}

var errHandlerTimeout = fmt.Errorf("the handler or Resume did not finish within HandlerTimeout: %w", context.DeadlineExceeded)

// limitCall applies options.HandlerTimeout to a call. The reader leaves its group by ending the subscription via.
func (r *reader) limitCall(ctx context.Context, via *Consumer) (_ context.Context, end func() (timedOut bool)) {
	if r.options.HandlerTimeout == 0 {
		return ctx, func() bool { return false }
	}
	leave := sync.OnceFunc(func() {
		r.client.options.Log.Warn("the consumer leaves its group until the handler returns", "stream", r.stream, "consumer", r.name, "error", errHandlerTimeout)
		via.leave(errHandlerTimeout)
	})
	deadline := time.Now().Add(r.options.HandlerTimeout)
	timer := time.AfterFunc(r.options.HandlerTimeout, leave)
	ctx, cancel := context.WithDeadlineCause(ctx, deadline, errHandlerTimeout)
	return ctx, func() bool {
		cancel()
		if timer.Stop() && time.Now().Before(deadline) {
			return false
		}
		leave()
		return true
	}
}
