package mirror

import (
	"context"
	"fmt"
)

// aheadBytes is how much of a node's batches may be uncommitted before its workers wait for earlier
// ones. It must stay well below protocol.Limits.UncommittedBytes, or a leader refuses a batch.
const aheadBytes = 32 << 20

// commit is the replica's answer to a batch.
type commit struct {
	done chan struct{} // closed when err is set
	err  error
}

// beginCommit counts a batch's bytes as uncommitted until finish is called.
func (m *memory) beginCommit(bytes int) (_ *commit, finish func(error)) {
	c := &commit{done: make(chan struct{})}
	m.uncommitted.Add(int64(bytes))
	return c, func(err error) {
		m.uncommitted.Add(-int64(bytes))
		c.err = err
		close(c.done)
	}
}

func (c *commit) answered() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

func (c *commit) await(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	select {
	case <-c.done:
		return c.err
	case <-ctx.Done():
		return fmt.Errorf("wait for the mirror's replicas: %w", ctx.Err())
	}
}

// commits holds the batches whose answers a worker has not yet taken, oldest first.
type commits []*commit

// lastDone returns the channel of the newest batch, or nil.
func (q commits) lastDone() <-chan struct{} {
	if len(q) == 0 {
		return nil
	}
	return q[len(q)-1].done
}

// awaitCapacity applies backpressure: it waits until the node has less than aheadBytes uncommitted, or only the
// newest batch is left. It also takes the answers that have come, so that a failure ends the attempt early.
func (q *commits) awaitCapacity(ctx context.Context, m *memory) error {
	return q.awaitWhile(ctx, func() bool { return len(*q) > 1 && ((*q)[0].answered() || m.uncommitted.Load() >= aheadBytes) })
}

func (q *commits) awaitAll(ctx context.Context) error {
	return q.awaitWhile(ctx, func() bool { return len(*q) > 0 })
}

// awaitWhile returns the oldest failure, because later batches fail only as its consequence.
func (q *commits) awaitWhile(ctx context.Context, more func() bool) error {
	for ; more(); *q = (*q)[1:] {
		if err := (*q)[0].await(ctx); err != nil {
			return err
		}
	}
	return nil
}
