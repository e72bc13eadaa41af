package route

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// offsetSender takes stored offsets to their streams' leaders, unless a leader on this node takes them
// at once. tracking.Outbox decides what goes where, and explains why.
type offsetSender struct {
	config   Config
	wake     chan struct{}
	progress wait.Broadcast // stores have left the outbox, or a leader has not answered
	held     atomic.Int64   // a copy of outbox.Len

	mu      sync.Mutex // guards the fields below; never held during a request
	outbox  tracking.Outbox
	started time.Time
	jumped  time.Duration // how far the wall clock is ahead of the steady one
	running bool          // run has been started, and will look at the outbox again
	closed  bool
}

const (
	// offsetSenderEvery is how often the courier looks for new leaders while it holds stores.
	offsetSenderEvery = 5 * time.Millisecond
	// requestBytes is the approximate size of a full request.
	requestBytes = 64 << 10
	// jumpMax is how far the wall clock may jump ahead before the machine counts as having been suspended.
	jumpMax = time.Second
)

func newOffsetSender(config Config) *offsetSender {
	return &offsetSender{config: config, wake: make(chan struct{}, 1), started: time.Now()}
}

// nowLocked reads the steady clock. It first drops the stores whose age that clock has missed.
func (c *offsetSender) nowLocked() tracking.Nanos {
	now := time.Now()
	steady := now.Sub(c.started)
	jumped := now.Round(0).Sub(c.started) - steady
	if jumped-c.jumped > jumpMax {
		c.outbox.DropAll()
	}
	c.jumped = jumped
	return tracking.Nanos(steady)
}

func leaderOf(stream *catalog.Stream) tracking.Leader {
	if !stream.Led() {
		return tracking.Leader{}
	}
	return tracking.Leader{Node: string(stream.Leader.Node), Epoch: stream.Epoch}
}

// has reports whether a store of the reference is on its way.
func (c *offsetSender) has(stream chunk.Incarnation, reference string) bool {
	if c.held.Load() == 0 {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.outbox.Has(stream, reference)
}

// put takes a store. It blocks the connection while the outbox is full and a leader is making room.
func (c *offsetSender) put(w *wait.Waiter, stream *catalog.Stream, reference string, offset chunk.Offset) error {
	c.mu.Lock()
	for c.outbox.Crowded() {
		capacity := c.progress.Next()
		c.mu.Unlock()
		if err := w.Pause(capacity, nil); err != nil {
			return err
		}
		c.mu.Lock()
	}
	defer c.mu.Unlock()
	c.outbox.Put(stream.Incarnation, leaderOf(stream), reference, offset, c.nowLocked())
	c.held.Store(int64(c.outbox.Len()))
	if !c.running {
		c.running = true
		go c.run()
	}
	wait.Signal(c.wake)
	return nil
}

// run sends parcels until the outbox is empty.
func (c *offsetSender) run() {
	tick := time.NewTicker(offsetSenderEvery)
	defer tick.Stop()
	for {
		batches, more := c.next()
		c.progress.Announce()
		if !more {
			return
		}
		c.send(batches)
		select {
		case <-c.wake:
		case <-tick.C:
		}
	}
}

func (c *offsetSender) next() (due []tracking.Batch, more bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	view := c.config.Catalog.View() // under the lock, so that it knows the streams of all stores
	due = c.outbox.Next(c.nowLocked(), view.Agreed() >= catalog.Release03, func(i chunk.Incarnation) (tracking.Leader, bool) {
		stream, exists := view.Incarnation(i)
		if !exists || c.closed {
			return tracking.Leader{}, false
		}
		return leaderOf(stream), true
	})
	c.held.Store(int64(c.outbox.Len()))
	c.running = c.outbox.Len() > 0
	return due, c.running
}

// send sends parcels. The fresh ones for one node share requests.
func (c *offsetSender) send(batches []tracking.Batch) {
	type request struct {
		body    []byte
		batches []tracking.Batch
	}
	fresh := map[string]request{}
	for _, p := range batches {
		switch node := p.To.Node; {
		case node == c.config.Node:
			c.answered(c.storeHere(&p), p)
		case p.Late:
			c.ask(node, methodStoreLate, appendLate(nil, &p), p)
		default:
			r := fresh[node]
			for _, h := range p.Stores {
				s := stored{stream: p.Stream, epoch: p.To.Epoch, since: h.Since, offset: h.Offset, reference: h.Ref}
				r.body = s.append(r.body)
			}
			r.batches = append(r.batches, p)
			if fresh[node] = r; len(r.body) >= requestBytes {
				c.ask(node, methodStore, r.body, r.batches...)
				delete(fresh, node)
			}
		}
	}
	for node, r := range fresh {
		c.ask(node, methodStore, r.body, r.batches...)
	}
}

var unanswered = tracking.Receipt{Verdict: tracking.Unanswered}

// storeHere hands a parcel to the replica on this node.
func (c *offsetSender) storeHere(p *tracking.Batch) tracking.Receipt {
	replica, ok := c.config.Replicas.Replica(p.Stream)
	if !ok {
		return unanswered
	}
	if p.Late {
		return replica.StoreLate("", p.To.Epoch, p.Stores)
	}
	for _, h := range p.Stores {
		if _, err := replica.StoreOffsetFrom(replication.Origin{Epoch: p.To.Epoch}, h.Ref, h.Offset); err != nil {
			return unanswered
		}
	}
	return tracking.Receipt{Verdict: tracking.Taken}
}

// ask sends one request to another node.
func (c *offsetSender) ask(node string, method Method, body []byte, batches ...tracking.Batch) {
	if c.config.Peers == nil {
		c.answered(unanswered, batches...)
		return
	}
	err := c.config.Peers.Ask(node, method, body, time.Now().Add(c.config.RequestTimeout), func(status Status, answer []byte, err error) {
		switch {
		case err != nil:
			c.answered(unanswered, batches...)
		case method == methodStoreLate:
			receipt, err := decodeLateReceipt(answer)
			if err != nil || status != statusDone {
				receipt = unanswered
			}
			c.answered(receipt, batches...)
		case status != statusDone:
			c.answered(tracking.Receipt{Verdict: tracking.Refused}, batches...)
		default:
			positions := decodePositions(answer)
			for _, p := range batches {
				c.answered(tracking.Receipt{Verdict: tracking.Taken, Clock: positions[p.Stream]}, p)
			}
		}
	})
	if errors.Is(err, ErrPeerBusy) {
		c.answered(tracking.Receipt{Verdict: tracking.Unsent}, batches...)
	} else if err != nil {
		c.answered(unanswered, batches...)
	}
}

func (c *offsetSender) answered(receipt tracking.Receipt, batches ...tracking.Batch) {
	c.mu.Lock()
	now := c.nowLocked()
	for i := range batches {
		c.outbox.Answered(&batches[i], receipt, now)
	}
	c.held.Store(int64(c.outbox.Len()))
	c.mu.Unlock()
	c.progress.Announce()
	wait.Signal(c.wake)
}

// await waits until the stores that were made before the call are taken or dropped. stream and
// reference select them as in tracking.Outbox.Waiting. Unless patient is set, it gives up as soon as
// their leader does not answer. It reports whether none is left.
func (c *offsetSender) await(stream chunk.Incarnation, reference string, patient bool, limit time.Duration, cancel <-chan struct{}) bool {
	if c.held.Load() == 0 {
		return true
	}
	timeout := time.After(limit)
	c.mu.Lock()
	serial := c.outbox.Serial()
	c.mu.Unlock()
	for {
		progress := c.progress.Next()
		c.mu.Lock()
		waiting, stuck := c.outbox.Waiting(stream, reference, serial)
		c.mu.Unlock()
		if !waiting || stuck && !patient {
			return !waiting
		}
		select {
		case <-progress:
		case <-timeout:
			return false
		case <-cancel:
			return false
		}
	}
}

// StoreOffset stores an offset with the stream's leader, or holds it for the next one. It does not
// keep the reference's memory.
func (t *Target) StoreOffset(reference string, offset chunk.Offset) error {
	offsets := t.router.offsets
	if t.replica != nil && !offsets.has(t.Stream.Incarnation, reference) {
		if err := t.replica.StoreOffset(reference, offset); !errors.Is(err, replication.ErrNotLeader) {
			return err
		}
	}
	return offsets.put(t.waiter, t.Stream, reference, offset)
}

// Storer returns the Target for a stream's stored offsets. Unlike Leader, it succeeds during an
// election.
func (r *Router) Storer(w *wait.Waiter, vhost, name string) (Target, error) {
	t, err := r.Leader(w, vhost, name)
	if errors.Is(err, ErrUnavailable) && t.Stream != nil && !t.Stream.Restoring() {
		return Target{Stream: t.Stream, router: r, waiter: w}, nil
	}
	return t, err
}

// StreamChanged takes note of elections, for the offsets that clients store during them. A leader
// whose node is down is not worth asking.
func (r *Router) StreamChanged(before, after *catalog.Stream) {
	if before == nil {
		return
	}
	r.relays.review(before.Incarnation)
	c := r.offsets
	c.mu.Lock()
	defer c.mu.Unlock()
	if after == nil || after.Led() {
		c.outbox.Deposed(before.Incarnation, tracking.Leader{})
	} else if before.Led() && r.config.Catalog.Up(string(before.Leader.Node)) {
		c.outbox.Deposed(before.Incarnation, leaderOf(before))
	}
}

// AwaitStores waits until a leader has taken the offsets that this node's clients have stored in a
// stream so far, at most for limit.
func (r *Router) AwaitStores(stream chunk.Incarnation, limit time.Duration) {
	r.offsets.await(stream, "", true, limit, nil)
}

// HeldOffsets returns how many stored offsets wait for a leader, and how many were given up.
func (r *Router) HeldOffsets() (held int, dropped uint64) {
	c := r.offsets
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.outbox.Len(), c.outbox.Dropped()
}

// Close delivers the stored offsets that are left, for at most limit, and then drops them.
func (r *Router) Close(ctx context.Context, limit time.Duration) {
	c := r.offsets
	c.await(0, "", true, limit, ctx.Done())
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
}
