package election

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/metaraft"
	"github.com/millrace/millrace/segstore/chunk"
)

// waiter is a caller that waits for a stream's leader.
type waiter struct {
	stream   chunk.Incarnation
	released chan error // capacity 1
	orStuck  bool       // also stop waiting if no election can succeed now
}

// Await waits until a stream's leader confirms that it leads. It returns an ErrStreamMissing for
// a deleted stream, and metaraft.ErrNotLeader if the coordinator is not active.
func (c *Coordinator) Await(ctx context.Context, stream chunk.Incarnation) error {
	return c.wait(ctx, c.addWaiters(false, stream)[0])
}

// AwaitAll waits until each current stream has a leader, is deleted, or can't get a leader now.
func (c *Coordinator) AwaitAll(ctx context.Context, _ metaraft.None) (first error) {
	var streams []chunk.Incarnation
	for s := range c.raft.View().Streams() {
		streams = append(streams, s.Incarnation)
	}
	for _, w := range c.addWaiters(true, streams...) { // no early return: wait removes the waiter
		err := c.wait(ctx, w)
		if first == nil && !errors.Is(err, catalog.ErrStreamMissing) && !errors.Is(err, metaraft.ErrNoLeader) {
			first = err
		}
	}
	return first
}

// addWaiters registers a waiter for each stream, and has the next round look at the streams.
func (c *Coordinator) addWaiters(orStuck bool, streams ...chunk.Incarnation) []*waiter {
	list := make([]*waiter, len(streams))
	c.mu.Lock()
	for n, i := range streams {
		list[n] = &waiter{stream: i, released: make(chan error, 1), orStuck: orStuck}
		if c.running {
			c.waiters[i] = append(c.waiters[i], list[n])
		} else {
			list[n].released <- metaraft.ErrNotLeader
		}
	}
	c.mu.Unlock()
	c.touch(streams)
	return list
}

func (c *Coordinator) awaited() []chunk.Incarnation {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.waiters))
}

func (c *Coordinator) wait(ctx context.Context, w *waiter) error {
	select {
	case err := <-w.released:
		return err
	case <-ctx.Done():
		c.release(w.stream, nil, func(x *waiter) bool { return x == w })
		return fmt.Errorf("%w: stream %s has no leader yet: %w", metaraft.ErrUnavailable, w.stream, ctx.Err())
	}
}

// release answers and removes those waiters of a stream that match. A nil match selects all.
func (c *Coordinator) release(stream chunk.Incarnation, err error, match func(*waiter) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiters[stream] = slices.DeleteFunc(c.waiters[stream], func(w *waiter) bool {
		if match != nil && !match(w) {
			return false
		}
		w.released <- err
		return true
	})
	if len(c.waiters[stream]) == 0 {
		delete(c.waiters, stream)
	}
}
