package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// outbox lets many goroutines share the ReliablePublisher of one stream. Its own goroutine sends
// whatever has gathered, so a lone message leaves at once and many share frames. Callers never
// block in the publisher, where a context could not reach them.
type outbox struct {
	stream   string
	wake     chan struct{} // tells run that unsent has messages
	stable   *stableIDs    // nil without Options.StableIDs
	claim    *claim        // nil or noClaim with Options.StableIDs, whose publishers take the name back
	attempt  lastAttempt
	frameMax atomic.Int64 // of the last publisher; only with Options.StableIDs

	mayBeginOn timelineCheck // the Client's

	mu     sync.Mutex // guards what follows
	unsent []outgoing
	// waiting begins with the oldest unsettled message, and its ids rise.
	waiting  []awaited
	busyAt   time.Time     // when a message last found waiting empty
	passed   uint64        // how many messages have left waiting
	ownIDs   bool          // the caller chooses the publishing ids; the first message decides
	lastID   uint64        // of the last message that was added
	bytes    int           // of waiting
	progress chan struct{} // closed when passed or err changes; nil while nobody waits
	err      error         // why the outbox has ended
	sealed   bool          // the client is closing, so no message may join
}

// outgoing is a message on its way to the publisher.
type outgoing struct {
	encoded []byte
	filter  string
	// id is the caller's publishing id. Otherwise add counts from 1, and the publishing id is that much
	// above the last one that the broker had at the start.
	id uint64
	// skippable means that the caller waits for this message, and may leave it out if it is too large.
	skippable bool
}

type awaited struct {
	confirmation *Confirmation // nil once the message is settled
	bytes        int
	id           uint64
	packed       int       // how many messages precede this one in the sub-batch that it ends
	kept         *outgoing // for the next publisher; only with StableIDs
}

// These bound the unconfirmed messages of a stream. The publisher keeps a second copy of them.
const (
	outboxMessagesMax = 10_000
	outboxBytesMax    = 32 << 20
)

// These bound a sub-batch. A consumer unpacks all of it to read one message.
const (
	subBatchMessagesMax = 1000
	subBatchBytesMax    = 256 << 10
)

// idleAfter is how long an outbox must have had no messages before it gives up its connection.
const idleAfter = time.Minute

// logReusedIDs is the only sign of such messages, because they never reach the broker and its alert.
const logReusedIDs = "messages up to the last stored id are dropped as duplicates; if they are new, use higher ids or another publisher name"

// errIdle ends an outbox that has no messages. A caller that still has it takes a new one.
var errIdle = errors.New("the publisher was idle")

func newOutbox(stream string) *outbox { return &outbox{stream: stream, wake: make(chan struct{}, 1)} }

// add queues a message as soon as the outbox is below its limits.
func (o *outbox) add(ctx context.Context, m outgoing, confirmation *Confirmation) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	for !o.sealed && o.mustWait(m.id) {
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
	if err := o.number(&m); err != nil {
		return err
	}
	if len(o.waiting) == 0 {
		o.busyAt = time.Now()
	}
	o.waiting = append(o.waiting, awaited{confirmation: confirmation, bytes: len(m.encoded), id: m.id})
	if o.stable != nil {
		o.waiting[len(o.waiting)-1].kept = new(m)
	}
	o.bytes += len(m.encoded)
	confirmation.attempt.Store(&o.attempt)
	o.unsent = append(o.unsent, m)
	if len(o.unsent) == 1 {
		wait.Signal(o.wake)
	}
	return nil
}

// neededSince implements Recovery.neededSince.
func (o *outbox) neededSince() time.Time {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.waiting) == 0 {
		return time.Now()
	}
	return o.busyAt
}

// mustWait reports whether the outbox is full, is about to restart, or must drain because an id goes back.
func (o *outbox) mustWait(id uint64) bool {
	if len(o.waiting) >= outboxMessagesMax || o.bytes >= outboxBytesMax {
		return true
	}
	if o.stable == nil {
		return false
	}
	draining := id <= o.lastID && len(o.waiting) > 0
	return draining || o.err != nil
}

// number checks the caller's id, or assigns the next one.
func (o *outbox) number(m *outgoing) error {
	own := m.id != 0
	switch {
	case o.lastID > 0 && own != o.ownIDs:
		return fmt.Errorf("%w: only some of the stream's messages have a PublishingID", ErrOrder)
	case !own:
		m.id = o.lastID + 1
	case m.id <= o.lastID && o.stable != nil:
		o.stable.redeclare = true
	case m.id <= o.lastID:
		return fmt.Errorf("%w: %d after %d", ErrOrder, m.id, o.lastID)
	}
	o.ownIDs = own
	o.lastID = m.id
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
		return o.attempt.explain(ctx.Err())
	}
}

// endIfIdle ends an idle outbox, provided that release takes it from the Client.
func (o *outbox) endIfIdle(release func() bool) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.waiting) > 0 || time.Since(o.busyAt) < idleAfter || !release() {
		return false
	}
	o.err = errIdle
	return true
}

// run publishes until ctx ends, the publisher fails for good or the outbox is released, and returns the reason.
func (o *outbox) run(ctx context.Context, cfg Config, options Options, release func() bool) error {
	var base atomic.Uint64 // a publishing id less the message's id
	ended := make(chan error, 1)
	p, err := o.awaitPublisher(ctx, cfg, options.Patience, PublisherConfig{
		Stream: o.stream, Reference: options.Reference, Window: outboxMessagesMax, claim: o.claim, mayBeginOn: o.mayBeginOn,
		Confirmed: func(ids []uint64) { o.settle(base.Load(), nil, ids...) },
		Refused: func(refused []wire.PublishingError) {
			for _, r := range refused {
				o.settle(base.Load(), &CodeError{Command: wire.KeyPublish, Code: r.Code}, r.ID)
			}
		},
		Ended: func(err error) { ended <- err },
	})
	if err != nil {
		return err
	}
	if o.stable != nil {
		defer o.follow(p)()
	}
	defer p.Close()
	defer context.AfterFunc(ctx, p.Close)() // ends a write that is blocked
	stored := p.Last()
	var batch []outgoing
	var logReuse sync.Once
	idleCheck := time.Tick(idleAfter)
	for {
		select {
		case <-ctx.Done():
			return ErrClosed
		case err := <-ended:
			return err
		case <-idleCheck:
			if o.endIfIdle(release) {
				return errIdle
			}
			continue
		case <-o.wake:
		}
		o.mu.Lock()
		batch, o.unsent = o.unsent, batch[:0]
		ownIDs := o.ownIDs
		err := o.err
		if err == nil && o.stable != nil {
			err = o.stable.admit(batch, stored)
		}
		o.mu.Unlock()
		if err != nil {
			return err
		}
		fresh := batch
		if ownIDs {
			p.ownIDs.Store(true)
			if len(fresh) > 0 && fresh[0].id <= stored && o.stable == nil {
				logReuse.Do(func() {
					options.Log.Warn(logReusedIDs, "stream", o.stream, "publisher", options.Reference, "id", fresh[0].id, "last_stored_id", stored)
				})
			}
			// The broker can't drop these itself, because a sub-batch has only its last message's id.
			for ; len(fresh) > 0 && fresh[0].id <= stored; fresh = fresh[1:] {
				o.settle(0, nil, fresh[0].id)
			}
		} else {
			base.Store(stored)
		}
		if err := o.write(ctx, p, base.Load(), options.Compression, fresh); err != nil {
			return err
		}
		clear(batch)
	}
}

// write sends messages through the publisher.
func (o *outbox) write(ctx context.Context, p *ReliablePublisher, base uint64, compression chunk.Compression, messages []outgoing) error {
	for len(messages) > 0 {
		var packed [][]byte
		if compression != chunk.CompressionNone {
			packed = subBatchOf(messages, min(subBatchBytesMax, p.frames.frameMax/2)) // compression may add bytes
		}
		n := max(1, len(packed))
		last := &messages[n-1]
		messages = messages[n:]
		var err error
		switch {
		case len(packed) > 0:
			o.mu.Lock()
			o.waiting[o.index(last.id)].packed = n - 1
			o.mu.Unlock()
			err = p.frames.addSubBatch(base+last.id, compression, packed)
		case last.filter != "":
			err = p.frames.addFiltered(base+last.id, last.filter, last.encoded)
		default:
			err = p.frames.add(base+last.id, last.encoded)
		}
		switch {
		case err == nil:
		case !errors.Is(err, ErrTooLarge) || p.Err() != nil:
			return err
		case p.ownIDs.Load():
			return cmp.Or(p.Drain(ctx), error(&tooLargeError{id: last.id, err: err}))
		default:
			o.settle(0, err, last.id)
		}
	}
	return p.Flush()
}

// subBatchOf returns the first messages that fit into a sub-batch, which can't carry a filter value.
func subBatchOf(messages []outgoing, bytesMax int) (packed [][]byte) {
	const sizeField = 4
	for _, m := range messages[:min(len(messages), subBatchMessagesMax)] {
		bytesMax -= sizeField + len(m.encoded)
		if bytesMax < 0 || m.filter != "" {
			break
		}
		packed = append(packed, m.encoded)
	}
	return packed
}

// awaitPublisher is NewReliablePublisher, repeated during an outage.
func (o *outbox) awaitPublisher(ctx context.Context, cfg Config, timeout time.Duration, publisher PublisherConfig) (*ReliablePublisher, error) {
	if timeout <= 0 {
		timeout = timeoutDefault
	}
	began := time.Now()
	for pause := pauseFirst; ; pause = min(2*pause, pauseLongest) {
		p, err := NewReliablePublisher(ctx, cfg, Recovery{Patience: timeout, awaitsToken: true, attempt: &o.attempt, neededSince: o.neededSince}, publisher)
		switch {
		case err == nil || !isRetriable(err):
			return p, err
		case time.Since(began) >= timeout:
			return nil, fmt.Errorf("%w for %s: %w", ErrNoBroker, timeout, err)
		case !wait.Sleep(ctx, pause):
			return nil, ErrClosed
		}
	}
}

// settle ends the wait for messages by their publishing ids. A nil err confirms them.
func (o *outbox) settle(base uint64, err error, ids ...uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, id := range ids {
		last := o.index(id - base)
		if last < 0 || o.waiting[last].confirmation == nil {
			continue
		}
		for i := last - o.waiting[last].packed; i <= last; i++ {
			o.settleOne(&o.waiting[i], err)
		}
	}
	if err != nil && o.ownIDs {
		o.err = cmp.Or(o.err, err)
		wait.Signal(o.wake)
	}
	o.advance()
}

func (o *outbox) settleOne(w *awaited, err error) {
	if err != nil {
		w.confirmation.fail(publishError(o.stream, err))
		if o.stable != nil && w.kept.blocksAfter(err) {
			o.stable.failed = append(o.stable.failed, w.id) // restart sorts them
		}
	}
	w.confirmation.settle()
	w.confirmation = nil
	w.kept = nil
}

// index returns where a message is in waiting, or -1.
func (o *outbox) index(id uint64) int {
	if i := id - 1 - o.passed; !o.ownIDs && i < uint64(len(o.waiting)) {
		return int(i)
	}
	if i, found := slices.BinarySearchFunc(o.waiting, id, func(w awaited, id uint64) int { return cmp.Compare(w.id, id) }); found {
		return i
	}
	return -1
}

// fail ends the outbox and its messages. If a new outbox may follow, it calls forget when the failure is on
// record for Flush, and before any caller wakes up and tries again.
func (o *outbox) fail(err error, forget func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.err = err
	o.unsent = nil
	failure := publishError(o.stream, err)
	for _, w := range o.waiting {
		if w.confirmation != nil {
			w.confirmation.fail(failure)
		}
	}
	switch {
	case errors.Is(err, ErrTakenOver): // two clients would take turns with the reference
	case o.ownIDs: // after a higher id, the broker would drop the failed messages as duplicates
		o.err = fmt.Errorf("%w; open a new Client, and go on after its LastPublishingID", err)
	default:
		forget()
	}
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
