package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/millrace/millrace/wire"
)

// outbox lets many goroutines share the ReliablePublisher of one stream. Its own goroutine sends
// whatever has gathered, so a lone message leaves at once and many share frames. Callers never
// block in the publisher, where a context could not reach them.
type outbox struct {
	stream string
	wake   chan struct{} // tells run that unsent has messages

	mu     sync.Mutex // guards what follows
	unsent [][]byte
	// waiting begins with the oldest unsettled message. Messages are numbered from 0 as they are
	// added, and waiting[0] has the number passed.
	waiting  []awaited
	passed   uint64
	bytes    int           // of waiting
	progress chan struct{} // closed when passed or err changes; nil while nobody waits
	err      error         // why the outbox has ended
	sealed   bool          // the client is closing, so no message may join
}

type awaited struct {
	confirmation *Confirmation // nil once the message is settled
	bytes        int
}

// These bound the unconfirmed messages of a stream. The publisher keeps a second copy of them.
const (
	outboxMessagesMax = 10_000
	outboxBytesMax    = 32 << 20
)

func newOutbox(stream string) *outbox { return &outbox{stream: stream, wake: make(chan struct{}, 1)} }

// add queues a message as soon as the outbox is below its limits.
func (o *outbox) add(ctx context.Context, message []byte, confirmation *Confirmation) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	for !o.sealed && (len(o.waiting) >= outboxMessagesMax || o.bytes >= outboxBytesMax) {
		if err := o.await(ctx); err != nil {
			return err
		}
	}
	if o.err != nil {
		return o.err
	}
	if o.sealed {
		return ErrClosed
	}
	o.waiting, o.bytes = append(o.waiting, awaited{confirmation, len(message)}), o.bytes+len(message)
	if o.unsent = append(o.unsent, message); len(o.unsent) == 1 {
		select {
		case o.wake <- struct{}{}:
		default:
		}
	}
	return nil
}

// seal refuses further messages, also those that wait in add. A later flush then covers them all.
func (o *outbox) seal() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.sealed = true
	o.advance()
}

// flush waits until the messages added so far are settled.
func (o *outbox) flush(ctx context.Context) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	for end := o.passed + uint64(len(o.waiting)); o.passed < end; {
		if err := o.await(ctx); err != nil {
			return publishError(o.stream, fmt.Errorf("%d messages not confirmed: %w", len(o.waiting), err))
		}
	}
	return nil
}

// await releases mu until there is progress.
func (o *outbox) await(ctx context.Context) error {
	if o.progress == nil {
		o.progress = make(chan struct{})
	}
	progress := o.progress
	o.mu.Unlock()
	defer o.mu.Lock()
	select {
	case <-progress:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// run publishes until ctx ends or the publisher fails for good, and returns the reason.
func (o *outbox) run(ctx context.Context, cfg Config, options Options) error {
	var first uint64 // the publishing id of message 0
	ended := make(chan error, 1)
	p, err := awaitPublisher(ctx, cfg, options.Patience, PublisherConfig{
		Stream: o.stream, Reference: options.Reference, Window: outboxMessagesMax,
		Confirmed: func(ids []uint64) { o.settle(first, nil, ids...) },
		Refused: func(refused []wire.PublishingError) {
			for _, r := range refused {
				o.settle(first, &CodeError{Command: wire.KeyPublish, Code: r.Code}, r.ID)
			}
		},
		Ended: func(err error) { ended <- err },
	})
	if err != nil {
		return err
	}
	defer p.Close()
	defer context.AfterFunc(ctx, p.Close)() // ends a write that is blocked
	first = p.Last() + 1
	var batch [][]byte
	for {
		select {
		case <-ctx.Done():
			return ErrClosed
		case err := <-ended:
			return err
		case <-o.wake:
		}
		o.mu.Lock()
		batch, o.unsent = o.unsent, batch[:0]
		o.mu.Unlock()
		for _, message := range batch {
			if id, err := p.Publish(message); errors.Is(err, ErrTooLarge) && p.Err() == nil {
				o.settle(first, err, id)
			} else if err != nil {
				return err
			}
		}
		clear(batch)
		if err := p.Flush(); err != nil {
			return err
		}
	}
}

// awaitPublisher is NewReliablePublisher, repeated during an outage.
func awaitPublisher(ctx context.Context, cfg Config, timeout time.Duration, publisher PublisherConfig) (*ReliablePublisher, error) {
	if timeout <= 0 {
		timeout = timeoutDefault
	}
	began := time.Now()
	for wait := pauseFirst; ; wait = min(2*wait, pauseLongest) {
		p, err := NewReliablePublisher(ctx, cfg, Recovery{Patience: timeout}, publisher)
		switch {
		case err == nil || !mayPass(err):
			return p, err
		case time.Since(began) >= timeout:
			return nil, fmt.Errorf("%w for %s: %w", ErrNoBroker, timeout, err)
		case !pause(ctx, wait):
			return nil, ErrClosed
		}
	}
}

// settle ends the wait for messages by their publishing ids. A nil err confirms them.
func (o *outbox) settle(first uint64, err error, ids ...uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, id := range ids {
		if i := id - first - o.passed; i < uint64(len(o.waiting)) && o.waiting[i].confirmation != nil {
			if err != nil {
				o.waiting[i].confirmation.fail(publishError(o.stream, err))
			}
			o.waiting[i].confirmation.settle()
			o.waiting[i].confirmation = nil
		}
	}
	o.advance()
}

// fail ends the outbox and its messages. It calls forget when the failure is on record for Flush,
// and before any caller wakes up and tries again.
func (o *outbox) fail(err error, forget func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.err, o.unsent = err, nil
	failure := publishError(o.stream, err)
	for _, w := range o.waiting {
		if w.confirmation != nil {
			w.confirmation.fail(failure)
		}
	}
	forget()
	for i, w := range o.waiting {
		if w.confirmation != nil {
			w.confirmation.settle()
			o.waiting[i].confirmation = nil
		}
	}
	o.advance()
}

// advance drops the settled messages at the front, and wakes the callers that wait.
func (o *outbox) advance() {
	for len(o.waiting) > 0 && o.waiting[0].confirmation == nil {
		o.bytes -= o.waiting[0].bytes
		o.waiting = o.waiting[1:]
		o.passed++
	}
	if o.progress != nil {
		close(o.progress)
		o.progress = nil
	}
}
