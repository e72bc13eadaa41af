package metaraft

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
)

// view is the published catalog. It outlives raft instances.
type view struct {
	state   atomic.Pointer[catalog.State]
	applied watermark

	mu          sync.Mutex // guards subscribers; held while they run, so a cancel waits for them
	subscribers map[*func([]catalog.Change)]bool
}

func newView() *view {
	v := &view{subscribers: map[*func([]catalog.Change)]bool{}}
	v.state.Store(catalog.New())
	return v
}

// publish shows the state first, and notifies the subscribers afterwards.
func (v *view) publish(state *catalog.State, index uint64, changes []catalog.Change) {
	v.state.Store(state)
	v.applied.reach(index)
	if len(changes) == 0 {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	for notify := range v.subscribers {
		(*notify)(changes)
	}
}

// View returns the catalog as this node knows it now. The caller must not change it.
func (r *Raft) View() *catalog.State { return r.view.state.Load() }

// Subscribe reports all changes in order, once View shows them. notify runs on raft's goroutine
// under a lock: it must not block, subscribe or cancel.
func (r *Raft) Subscribe(notify func([]catalog.Change)) (cancel func()) {
	v := r.view
	v.mu.Lock()
	defer v.mu.Unlock()
	v.subscribers[&notify] = true
	return func() {
		v.mu.Lock()
		defer v.mu.Unlock()
		delete(v.subscribers, &notify)
	}
}

// Applied returns the index of the last entry that View shows.
func (r *Raft) Applied() uint64 { return r.view.applied.at() }

// AwaitApplied waits until View shows a committed entry.
func (r *Raft) AwaitApplied(ctx context.Context, index uint64) error {
	if err := r.view.applied.await(ctx, index); err != nil {
		return fmt.Errorf("%w: it was done, but this node does not see it yet: %w", ErrUnavailable, err)
	}
	return nil
}

// watermark is a growing index that goroutines can wait for.
type watermark struct {
	mu      sync.Mutex // guards the two below
	index   uint64
	reached chan struct{} // closed with the next growth; nil while nobody waits
}

func (w *watermark) reach(index uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if index <= w.index {
		return
	}
	w.index = index
	if w.reached != nil {
		close(w.reached)
		w.reached = nil
	}
}

// await returns when the index is reached or ctx ends.
func (w *watermark) await(ctx context.Context, index uint64) error {
	for {
		w.mu.Lock()
		if w.index >= index {
			w.mu.Unlock()
			return nil
		}
		if w.reached == nil {
			w.reached = make(chan struct{})
		}
		reached := w.reached
		w.mu.Unlock()
		select {
		case <-reached:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (w *watermark) at() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.index
}

// Signal wakes a loop. It never blocks the sender, so subscribers may use it. Several
// notifications may arrive as one.
type Signal chan struct{}

// NewSignal makes a Signal.
func NewSignal() Signal { return make(Signal, 1) }

// Notify wakes the receiver, now or when it next waits.
func (s Signal) Notify() { wait.Signal(s) }

// Wait waits for a notification. It returns false if ctx ends first.
func (s Signal) Wait(ctx context.Context) bool {
	select {
	case <-s:
		return true
	case <-ctx.Done():
		return false
	}
}
