package wait

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// The reasons why a wait ends early.
var (
	ErrStopping = errors.New("broker is closing")
	ErrClosed   = errors.New("connection has ended")
	ErrTimeout  = errors.New("timed out")
)

// Waiter ends the waits of one connection. Its owner closes the channels.
type Waiter struct {
	Stopping chan struct{} // closed when the broker stops
	Closed   chan struct{} // closed together with the socket
	// Blocked is true while backpressure keeps the connection from reading.
	Blocked atomic.Bool
	// Gauge counts the blocked connections of the node.
	Gauge *atomic.Int64
}

// For receives from ready, unless the timeout fires or the connection ends first. Either
// channel may be nil.
func For[T any](w *Waiter, ready <-chan T, timeout <-chan time.Time) (value T, err error) {
	select {
	case value = <-ready:
	case <-timeout:
		err = ErrTimeout
	case <-w.Stopping:
		err = ErrStopping
	case <-w.Closed:
		err = ErrClosed
	}
	return value, err
}

// Block marks the connection as blocked until Unblock.
func (w *Waiter) Block() { w.Blocked.Store(true); w.Gauge.Add(1) }

// Unblock undoes Block.
func (w *Waiter) Unblock() { w.Blocked.Store(false); w.Gauge.Add(-1) }

// Pause blocks the connection until ready or timeout fires. It fails only if the connection ends.
func (w *Waiter) Pause(ready <-chan struct{}, timeout <-chan time.Time) error {
	w.Block()
	defer w.Unblock()
	if _, err := For(w, ready, timeout); !errors.Is(err, ErrTimeout) {
		return err
	}
	return nil
}

// Sleep waits for d. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// Signal puts a token into a channel of capacity one, unless one is there already.
func Signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Broadcast wakes all goroutines that wait for a change. Call Next before checking the
// condition, so that a change between the check and the wait is not missed.
type Broadcast struct {
	mu sync.Mutex // guards the channel
	ch chan struct{}
}

// Next returns a channel that the next Announce closes.
func (b *Broadcast) Next() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch == nil {
		b.ch = make(chan struct{})
	}
	return b.ch
}

// Announce wakes all waiters.
func (b *Broadcast) Announce() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch != nil {
		close(b.ch)
		b.ch = nil
	}
}
