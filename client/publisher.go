package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// PublisherConfig says what to publish to, and how. Only Stream is needed.
type PublisherConfig struct {
	Stream string
	// Reference turns on deduplication (idempotent publishing). Publishing ids then continue after the last
	// one that the broker has stored under this name.
	Reference string
	// FrameMessages is how many messages go into a frame; default 100.
	FrameMessages int
	// Window is how many messages may be outstanding before publishing blocks; default 10,000.
	Window int
	// Confirmed and Refused, if set, are called for each frame of confirms or errors, in the order
	// of arrival. The slices are valid during the call only.
	Confirmed func(ids []uint64)
	Refused   func(refused []wire.PublishingError)
	// Ended, if set, is called when the publisher ends other than by its Close. It gets ErrClosed
	// if the Conn was closed.
	Ended func(error)

	claim      *claim        // set by ReliablePublisher
	mayBeginOn timelineCheck // only for ReliablePublisher; may be nil
}

// timelineCheck reports whether a publisher name that has no id in a stream may store its first one on this timeline.
type timelineCheck func(stream string, now timeline) bool

func (c PublisherConfig) withDefaults() PublisherConfig {
	if c.FrameMessages <= 0 {
		c.FrameMessages = 100
	}
	if c.Window <= 0 {
		c.Window = 10_000
	}
	return c
}

// Publisher batches messages into frames. A frame is sent when it is full or flushed. Only one
// goroutine may call the sending methods.
type Publisher struct {
	conn   *Conn
	id     uint8
	cfg    PublisherConfig
	frames framer
	last   uint64 // the last publishing id that Publish has given
	// declared is set once the broker has answered the declaration. Confirms and errors before that
	// answer are for an earlier publisher with the same id.
	declared atomic.Bool

	mu      sync.Mutex // guards what follows
	changed sync.Cond
	open    int // sent, neither confirmed nor refused
	err     error
}

// DeclarePublisher opens a publisher.
func (c *Conn) DeclarePublisher(ctx context.Context, cfg PublisherConfig) (*Publisher, error) {
	if err := checkNames(cfg.Stream, cfg.Reference); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	p := &Publisher{conn: c, cfg: cfg}
	p.changed.L = &p.mu
	var err error
	if p.id, err = freeID(c, &c.publishers, p); err != nil {
		return nil, err
	}
	p.frames = framer{publisher: p.id, frameMax: frameMaxOf(&c.Server), messagesMax: cfg.FrameMessages, emit: p.send}
	err = c.declarePublisher(ctx, wire.DeclarePublisher{PublisherID: p.id, Reference: cfg.Reference, Stream: cfg.Stream}, cfg.claim)
	if err != nil {
		c.publishers[p.id].CompareAndSwap(p, nil)
		return nil, err
	}
	p.declared.Store(true)
	if cfg.Reference != "" {
		if p.last, err = c.QuerySequence(ctx, cfg.Reference, cfg.Stream); err != nil {
			return nil, errors.Join(err, p.Close(ctx))
		}
	}
	return p, nil
}

// ID is the publisher's id on the wire.
func (p *Publisher) ID() uint8 { return p.id }

// Last returns the last publishing id that Publish assigned. With a reference, it starts at the
// broker's last id.
func (p *Publisher) Last() uint64 { return p.last }

// Publish adds a message under the next publishing id, which it returns.
func (p *Publisher) Publish(message []byte) (uint64, error) {
	p.last++
	return p.last, p.Send(p.last, message)
}

// Send adds a message under a publishing id of the caller's choice.
func (p *Publisher) Send(id uint64, message []byte) error { return p.frames.add(id, message) }

// SendFiltered adds a message with a filter value.
func (p *Publisher) SendFiltered(id uint64, filter string, message []byte) error {
	return p.frames.addFiltered(id, filter, message)
}

// SendSubBatch adds messages as one entry under one publishing id.
func (p *Publisher) SendSubBatch(id uint64, compression chunk.Compression, messages ...[]byte) error {
	return p.frames.addSubBatch(id, compression, messages)
}

// Flush sends the messages gathered so far, once they fit in the window.
func (p *Publisher) Flush() error {
	if p.frames.frame.Count() == 0 {
		return p.Err()
	}
	return p.frames.flush()
}

// send writes a frame and returns its buffer for reuse.
func (p *Publisher) send(frame []byte, n int) ([]byte, error) {
	if err := p.reserve(n); err != nil {
		return frame, err
	}
	return frame, p.conn.write(frame)
}

// reserve waits until n more messages fit into the window; a frame larger than the window waits
// until nothing is outstanding.
func (p *Publisher) reserve(n int) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.err == nil && p.open > 0 && p.open+n > p.cfg.Window {
		p.changed.Wait()
	}
	if p.err != nil {
		return p.err
	}
	p.open += n
	return nil
}

// Drain flushes, and waits until every message is confirmed or refused.
func (p *Publisher) Drain(ctx context.Context) error {
	if err := p.Flush(); err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.changed.Broadcast()
	})
	defer stop()
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.err == nil && p.open > 0 && ctx.Err() == nil {
		p.changed.Wait()
	}
	if p.err == nil && p.open > 0 {
		return fmt.Errorf("%d messages not confirmed: %w", p.open, ctx.Err())
	}
	return p.err
}

// Unconfirmed is how many messages were sent and neither confirmed nor refused.
func (p *Publisher) Unconfirmed() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.open
}

// Err is nil while the publisher can send.
func (p *Publisher) Err() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}

// Close deletes the publisher. Messages that are not flushed are dropped.
func (p *Publisher) Close(ctx context.Context) error {
	p.finish(ErrClosed)
	if p.conn.publishers[p.id].Load() != p {
		return nil // already ended, and the id may have been reused
	}
	err := p.conn.requestOK(ctx, func(id uint32) wire.Command {
		return &wire.DeletePublisher{Correlation: id, PublisherID: p.id}
	})
	p.conn.publishers[p.id].CompareAndSwap(p, nil)
	return err
}

func (p *Publisher) confirmed(ids []uint64) {
	if p.cfg.Confirmed != nil {
		p.cfg.Confirmed(ids)
	}
	p.settle(len(ids))
}

func (p *Publisher) refused(refused []wire.PublishingError) {
	if p.cfg.Refused != nil {
		p.cfg.Refused(refused)
	}
	p.settle(len(refused))
}

func (p *Publisher) settle(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.open -= n
	p.changed.Broadcast()
}

func (p *Publisher) end(err error) {
	if p.finish(err) && p.cfg.Ended != nil {
		p.cfg.Ended(err)
	}
}

// finish records why the publisher ended. Only the first error is kept.
func (p *Publisher) finish(err error) (first bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	first = p.err == nil
	if first {
		p.err = err
	}
	p.changed.Broadcast()
	return first
}
