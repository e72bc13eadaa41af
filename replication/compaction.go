package replication

import (
	"context"
	"sync"
	"time"

	"github.com/millrace/millrace/segstore"
)

// compaction drives one of the store's Compactors. The copying runs on a timer's goroutine, in
// parallel with the replicas. Only planning and installing run inside an iteration of a
// replica's event loop. There is no timer while no log needs compaction.
type compaction struct {
	node      *Node
	compactor *segstore.Compactor

	mu      sync.Mutex // guards the fields below
	running bool
	rearmed bool // arm was called during the current step
	closed  bool
	ended   chan struct{} // closed when compaction is closed and no step is running
	stop    func() bool   // stops the timer
	due     time.Time     // when it fires
}

// newCompaction starts a Compactor, unless the rate is negative.
func newCompaction(n *Node, bytesPerSecond int64, create func(segstore.CompactorOptions) *segstore.Compactor) *compaction {
	c := &compaction{node: n, ended: make(chan struct{})}
	if bytesPerSecond < 0 {
		c.closed = true
		close(c.ended)
		return c
	}
	c.compactor = create(segstore.CompactorOptions{
		BytesPerSecond: bytesPerSecond, Enter: n.enterLog, Wake: func() { c.arm(0) },
	})
	c.arm(0)
	return c
}

// enterLog runs f inside an iteration of the replica that owns the log.
func (n *Node) enterLog(l *segstore.Log, f func()) bool {
	r, ok := n.Replica(l.Incarnation())
	return ok && r.inbox.do(f) // f does nothing if the log was closed meanwhile
}

// arm schedules a step after wait, unless one is scheduled earlier.
func (c *compaction) arm(wait time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch due := c.node.config.Clock.Now().Add(wait); {
	case c.closed:
	case c.running:
		c.rearmed = true
	case c.stop != nil && !due.Before(c.due):
	default:
		if c.stop != nil {
			c.stop()
		}
		c.due = due
		c.stop = c.node.config.Clock.AfterFunc(wait, c.run)
	}
}

func (c *compaction) run() {
	if !c.begin() {
		return
	}
	wait := c.compactor.Step(c.node.config.Clock.Now())
	if c.end() {
		wait = 0
	}
	if wait < segstore.CompactorIdle {
		c.arm(wait)
	}
}

func (c *compaction) begin() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || c.running {
		return false
	}
	c.running = true
	c.rearmed = false
	c.stop = nil
	return true
}

func (c *compaction) end() (again bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running = false
	if c.closed {
		c.compactor.Stop()
		close(c.ended)
	}
	return c.rearmed
}

// close stops compaction and waits for the current step.
func (c *compaction) close(ctx context.Context) error {
	c.mu.Lock()
	if !c.closed {
		c.closed = true
		if c.stop != nil {
			c.stop()
		}
		if !c.running {
			c.compactor.Stop()
			close(c.ended)
		}
	}
	c.mu.Unlock()
	select {
	case <-c.ended:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
