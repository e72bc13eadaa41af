package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/wire"
)

// This file implements Options.StableIDs. An outbox then outlives its publishers. Each declaration returns the broker's
// last id, and the messages up to it count as confirmed. That is true only as long as no id overtakes a message
// that is not stored, because it has failed, comes late, or was lost in a restore.

// errRedeclare ends a publisher whose messages need a new one, as after a take-over.
var errRedeclare = fmt.Errorf("the publisher must be declared again: %w", ErrTakenOver)

// stableIDs is what an outbox remembers from one publisher to the next. The outbox's lock guards it.
type stableIDs struct {
	redeclare bool     // the unsent messages need a new publisher
	failed    []uint64 // ascending
	skipped   skippedIDs
	// stored is the highest id that a broker has confirmed or reported on timeline.
	stored   uint64
	timeline timeline
	lost     bool // a restore or a new stream has taken the broker's last id below stored
}

// admit checks the messages that are about to be sent. last is the broker's last id.
func (s *stableIDs) admit(messages []outgoing, last uint64) error {
	if s.redeclare {
		return errRedeclare
	}
	if s.lost && len(messages) > 0 {
		if messages[0].id > last+1 {
			return fmt.Errorf("%w; send all after id %d again", ErrMessagesLost, last)
		}
		s.lost = false
		s.failed = nil // the source may have lost them too
	}
	for len(s.failed) > 0 && s.failed[0] <= last {
		s.failed = s.failed[1:]
	}
	for i := 0; i < len(messages) && len(s.failed) > 0; i++ {
		switch id := messages[i].id; {
		case id > s.failed[0]:
			return overtakeError(id, s.failed[0])
		case id == s.failed[0]:
			s.failed = s.failed[1:]
		}
	}
	for _, m := range messages {
		if s.skipped.contains(m.id) {
			return fmt.Errorf("%w: %d can't be stored, because a higher id was sent first; send from one goroutine", ErrOrder, m.id)
		}
		s.skipped.sent(m.id)
	}
	return nil
}

// tooLargeError is the ErrTooLarge of a message with the caller's id.
type tooLargeError struct {
	id  uint64
	err error
}

func (e *tooLargeError) Error() string { return fmt.Sprintf("publishing id %d: %v", e.id, e.err) }
func (e *tooLargeError) Unwrap() error { return e.err }

// frameMaxAssumed stands in until a publisher knows its broker's limit.
const frameMaxAssumed = 8 << 10

// addChecked is add. With StableIDs it also waits for a message that may be too large, because only a
// caller that knows which message has failed may go on without it. The publisher decides, since limits can change.
func (o *outbox) addChecked(ctx context.Context, m outgoing, confirmation *Confirmation) error {
	const filterSizeField = 2
	size := wire.PublishOverhead + filterSizeField + len(m.filter) + len(m.encoded)
	if o.stable == nil || int64(size) <= cmp.Or(o.frameMax.Load(), frameMaxAssumed) {
		return o.add(ctx, m, confirmation)
	}
	if o.hasSkipped(m.id) { // a retried batch must be able to leave it out again
		return &tooLargeError{id: m.id, err: ErrTooLarge}
	}
	m.skippable = true
	own := &Confirmation{done: make(chan struct{}), failures: confirmation.failures}
	own.open.Store(1)
	if err := o.add(ctx, m, own); err != nil {
		return err
	}
	if err := own.await(ctx); err != nil {
		return err
	}
	if err := own.failure(); err != nil {
		return errors.Unwrap(err) // send names the stream again
	}
	confirmation.settle()
	return nil
}

func (o *outbox) hasSkipped(id uint64) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.stable.skipped.contains(id)
}

// blocksAfter reports whether higher ids must wait for a message that has failed.
func (m *outgoing) blocksAfter(err error) bool { return !m.skippable || !errors.Is(err, ErrTooLarge) }

// follow compares a new publisher's stream with that of the last one. Call the result when the publisher has ended.
func (o *outbox) follow(p *ReliablePublisher) (ended func()) {
	s := o.stable
	p.stableIDs.Store(true)
	o.frameMax.Store(int64(p.frames.frameMax))
	stored, now := p.lastStored()
	o.mu.Lock()
	defer o.mu.Unlock()
	s.skipped.resumeAfter(stored)
	evicted := now.id == s.timeline.id // the same stream can only have forgotten the name; other brokers give no id
	s.lost = stored < s.stored && !evicted
	return func() {
		p.mute()
		stored, now := p.lastStored()
		o.mu.Lock()
		defer o.mu.Unlock()
		if !s.lost {
			s.stored = stored
			s.timeline = now
		}
	}
}

// acceptLoss ends ErrMessagesLost once the caller knows the broker's last id. Its ids may have gaps, so its next one proves nothing.
func (o *outbox) acceptLoss(last uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if s := o.stable; s != nil && s.lost {
		s.stored = last
		s.lost = false
		s.failed = nil
	}
}

// restart prepares for the next publisher. After a take-over that one sends the unconfirmed messages. Otherwise they fail.
func (o *outbox) restart(cause error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	cause = cmp.Or(o.err, cause)
	resend := errors.Is(cause, ErrTakenOver)
	large, _ := errors.AsType[*tooLargeError](cause)
	o.err = nil
	o.unsent = nil
	for i := range o.waiting {
		switch w := &o.waiting[i]; {
		case w.confirmation == nil:
		case resend:
			w.packed = 0
			o.unsent = append(o.unsent, *w.kept)
		case large != nil && w.id != large.id: // its caller must not give it up as too large
			o.settleOne(w, overtakeError(w.id, large.id))
		default:
			o.settleOne(w, cause)
		}
	}
	s := o.stable
	s.redeclare = false
	slices.Sort(s.failed)
	s.failed = slices.Compact(s.failed)
	s.failed = s.failed[:min(len(s.failed), outboxMessagesMax)] // a caller may ignore its errors for ever
	if resend {
		s.skipped.resumeAfter(s.stored) // another client may have sent the ids that this one seemed to skip
	} else {
		o.lastID = 0
	}
	o.advance()
}

// awaitUnsent returns false if ctx ends first. An idle outbox must not take the name from the client that has work.
func (o *outbox) awaitUnsent(ctx context.Context) bool {
	for ctx.Err() == nil {
		o.mu.Lock()
		found := len(o.unsent) > 0
		o.mu.Unlock()
		if found {
			wait.Signal(o.wake)
			return true
		}
		select {
		case <-o.wake:
		case <-ctx.Done():
		}
	}
	return false
}

// checkStable refuses a call whose messages the broker would take for duplicates.
func (c *Client) checkStable(name string, call *handlerCall, messages []Message) error {
	var last uint64
	for i := range messages {
		id := messages[i].PublishingID
		if id <= last {
			return fmt.Errorf("%w: with StableIDs, message %d of the call needs a PublishingID above %d", ErrOrder, i+1, last)
		}
		last = id
	}
	if call == nil || len(messages) == 0 {
		return nil
	}
	if !strings.HasSuffix(c.options.Reference, call.partition) { // no Client can see what other processes use the name for
		return fmt.Errorf("%w: each input has its own ids, so a handler of %q needs a Client whose Reference ends with that name", ErrOrder, call.partition)
	}
	// One input's name may end with another's.
	if first, _ := c.sources.LoadOrStore(name, call.partition); first != call.partition {
		return fmt.Errorf("%w: the ids from %q would collide with those from %q; give each partition a Client with its own Reference", ErrOrder, call.partition, first)
	}
	return nil
}

// forgetStored drops the unsent ids that another client has stored meanwhile.
func (c *Client) forgetStored(ctx context.Context, name string) error {
	r, err := c.routesForIDs(ctx, name)
	if err != nil {
		return err
	}
	last, err := c.lastIDs(ctx, r)
	if err != nil {
		return err
	}
	stored := map[unsentID]bool{}
	for _, u := range c.unsent.list(name) {
		streams, err := c.route(ctx, r, u.routingKey)
		stored[u] = err == nil && !slices.ContainsFunc(streams, func(stream string) bool { return last[stream] < u.id })
	}
	c.unsent.remove(name, stored)
	return nil
}
