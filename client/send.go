package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
)

// Publish sends messages to a stream or a super stream, in order, and waits until the broker has
// confirmed them all. It resends them after a reconnect; see Options.Reference. After an error,
// any of them may still be stored.
//
// Each call waits for the brokers' disks. For speed, pass many messages, call it from many
// goroutines, or use Send.
func (c *Client) Publish(ctx context.Context, stream string, messages ...Message) error {
	confirmation, err := c.send(ctx, stream, messages, nil)
	if err != nil {
		return err
	}
	return confirmation.Wait(ctx)
}

// Send is Publish without the wait for confirms. The messages leave at once, and the caller may
// reuse their memory. Send blocks while 10,000 messages or 32 MiB of a stream are unconfirmed.
// The Confirmation may be ignored, because Flush and Close report failures too.
func (c *Client) Send(ctx context.Context, stream string, messages ...Message) (*Confirmation, error) {
	return c.send(ctx, stream, messages, c)
}

// Flush waits until all messages sent so far are confirmed or have failed. It returns the first
// failure of a Send since the last Flush.
func (c *Client) Flush(ctx context.Context) error {
	c.mu.Lock()
	outboxes := slices.Collect(maps.Values(c.outboxes))
	c.mu.Unlock()
	for _, o := range outboxes {
		if err := o.flush(ctx); err != nil {
			return err
		}
	}
	return c.takeFailure()
}

func (c *Client) takeFailure() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	err := c.failure
	c.failure = nil
	return err
}

func (c *Client) noteFailure(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failure == nil {
		c.failure = err
	}
}

// send encodes and routes all messages before it queues any, so a bad one stops the whole call.
func (c *Client) send(ctx context.Context, name string, messages []Message, report *Client) (*Confirmation, error) {
	ownIDs := len(messages) > 0 && messages[0].PublishingID != 0 && c.options.Reference != ""
	if ownIDs {
		if err := c.unsent.admit(name, messages); err != nil {
			return nil, publishError(name, err)
		}
	}
	queued := 0
	fail := func(err error) (*Confirmation, error) {
		if ownIDs && !errors.Is(err, ErrOrder) {
			c.unsent.add(name, messages[queued:])
		}
		return nil, publishError(name, err)
	}
	if err := ctx.Err(); err != nil {
		return fail(err)
	}
	r, err := c.routesOf(ctx, name)
	if err != nil {
		return fail(err)
	}
	type routed struct {
		index  int // in messages
		stream string
		outgoing
	}
	all := make([]routed, 0, 1)
	for i := range messages {
		m, err := c.prepare(&messages[i])
		if err != nil {
			return fail(err)
		}
		streams, err := c.route(ctx, r, messages[i].RoutingKey)
		if err != nil {
			return fail(err)
		}
		for _, stream := range streams {
			all = append(all, routed{index: i, stream: stream, outgoing: m})
		}
	}
	confirmation := &Confirmation{done: make(chan struct{}), report: report}
	confirmation.open.Store(int64(len(all)) + 1)
	confirmation.settle() // a call without messages is done now
	var o *outbox
	for _, m := range all {
		queued = m.index
		if o == nil || o.stream != m.stream {
			if o, err = c.outbox(m.stream); err != nil {
				return fail(err)
			}
		}
		if err := o.add(ctx, m.outgoing, confirmation); err != nil {
			return fail(err)
		}
	}
	return confirmation, nil
}

var errNoReference = errors.New("publishing ids need Options.Reference")

func (c *Client) prepare(m *Message) (outgoing, error) {
	if m.PublishingID != 0 && c.options.Reference == "" {
		return outgoing{}, errNoReference
	}
	if err := checkNames(m.FilterValue); err != nil {
		return outgoing{}, err
	}
	encoded, err := m.encode()
	return outgoing{encoded: encoded, filter: m.FilterValue, id: m.PublishingID}, err
}

// LastPublishingID returns the id after which a restarted publisher goes on, or 0 if the stream has none of
// Options.Reference. For a super stream it is the lowest of the partitions' last ids.
func (c *Client) LastPublishingID(ctx context.Context, stream string) (uint64, error) {
	if c.options.Reference == "" {
		return 0, errNoReference
	}
	r, err := c.routesOf(ctx, stream)
	if err != nil {
		return 0, publishError(stream, err)
	}
	ids := make([]uint64, len(r.Partitions))
	if err := c.ask(ctx, c.timeout(timeoutDefault), func(conn *Conn) (err error) {
		for i, partition := range r.Partitions {
			if ids[i], err = conn.QuerySequence(ctx, c.options.Reference, partition); err != nil {
				return err
			}
		}
		return nil
	}); err != nil {
		return 0, publishError(stream, err)
	}
	return slices.Min(ids), nil
}

func publishError(stream string, err error) error {
	return fmt.Errorf("publish to %q: %w", stream, err)
}

// outbox returns a stream's outbox, and starts one if there is none.
func (c *Client) outbox(stream string) (*outbox, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, ErrClosed
	}
	if o := c.outboxes[stream]; o != nil {
		return o, nil
	}
	o, cfg := newOutbox(stream), c.cfg
	c.outboxes[stream] = o
	c.running.Go(func() {
		err := o.run(c.life, cfg, c.options)
		o.fail(err, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			delete(c.outboxes, stream)
			clear(c.routes)
		})
	})
	return o, nil
}

// Confirmation is the outcome of one Send.
type Confirmation struct {
	open   atomic.Int64 // messages that are neither confirmed nor failed
	err    atomic.Pointer[error]
	done   chan struct{}
	report *Client // whose Flush reports a failure; nil for Publish
}

// Done is closed when each message is confirmed or has failed.
func (f *Confirmation) Done() <-chan struct{} { return f.done }

// Wait returns nil once all messages are confirmed, or else the first failure. The end of ctx stops
// the wait, but does not take the messages back.
func (f *Confirmation) Wait(ctx context.Context) error {
	select {
	case <-f.done:
	case <-ctx.Done():
		if f.open.Load() > 0 {
			return fmt.Errorf("no confirm yet: %w", ctx.Err())
		}
	}
	if err := f.err.Load(); err != nil {
		return *err
	}
	return nil
}

// fail records why a message has failed. settle must follow.
func (f *Confirmation) fail(err error) {
	if f.err.CompareAndSwap(nil, &err) && f.report != nil {
		f.report.noteFailure(err)
	}
}

// settle counts one message as done.
func (f *Confirmation) settle() {
	if f.open.Add(-1) == 0 {
		close(f.done)
	}
}
