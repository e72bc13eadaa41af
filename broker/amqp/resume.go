package amqp

import (
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
	"github.com/millrace/millrace/wire/amqp091"
)

// This file serves tools that read a stream as if it were a queue, and can't send consumer arguments. If their
// user has catalog.ResumeTag, the node names their consumers and stores the offsets.
//
// Such a tool expects a requeued message again. But a window needs offsets that rise with the delivery tags.
// So the node closes the connection, and the tool resumes at that message. Its reconnect delay paces the retries.

const (
	// resumePrefetch is the prefetch count of a tool that sets none.
	resumePrefetch = 1000
	// requeueGrace lies between a requeue and the close. It lets in the acks that are on their way, and
	// the cancel of a library that first requeues its prefetched messages.
	requeueGrace = 200 * time.Millisecond
	// earlierAcksTimeout covers the flush interval of a tool that acks in batches.
	earlierAcksTimeout = time.Minute
)

var (
	errRequeued      = errors.New("a message was requeued: connect again to get it")
	errRequeuedEarly = errors.New("a message was requeued while earlier ones have no ack: skipping it would skip those too")
)

// resumes reports whether the tag names a consumer.
func (s *session) resumes(arguments amqp091.Table) bool {
	for _, name := range []string{argumentOffset, argumentTracking, argumentReference} {
		if _, given := arguments.Get(name); given {
			return false
		}
	}
	return s.hasResumeTag()
}

func (s *session) hasResumeTag() bool {
	tags, _ := s.client.Login().Identity().Tags(s.client.Directory().View())
	return slices.Contains(tags, catalog.ResumeTag)
}

// resumeName returns a tool's consumer name.
func (s *session) resumeName() (consumerName string, _ error) {
	consumerName = broker.ResumePrefix + s.client.User()
	if len(consumerName) > tracking.ReferenceLengthMax {
		return "", raise(amqp091.PreconditionFailed, "the tag %s needs a user name of at most %d bytes", catalog.ResumeTag, tracking.ReferenceLengthMax-len(broker.ResumePrefix))
	}
	return consumerName, nil
}

// redeliver closes the connection of a consumer that has requeued a message, unless it has ended since. It first
// waits for the earlier deliveries to be settled, so that the stored offset reaches that message, and the
// other consumers of the connection make progress.
func (s *session) redeliver(c *consumer, sent map[*consumer]chunk.Offset, waited time.Duration) {
	if s.out.hasUnsettled(sent) && waited < earlierAcksTimeout {
		time.AfterFunc(requeueGrace, func() { s.redeliver(c, sent, waited+requeueGrace) })
		return
	}
	requeued := s.out.requeuedOffset(c)
	unsettledBefore := s.out.hasUnsettled(map[*consumer]chunk.Offset{c: requeued})
	if !s.out.end(c, nil) {
		return
	}
	c.unfollow()
	s.requeues.note(c.stream.Incarnation, c.consumerName, requeued)
	cause := errRequeued
	if unsettledBefore {
		cause = errRequeuedEarly
	}
	s.client.Warn(cause, "stream", c.stream.Name, "offset", uint64(requeued))
	s.Dismiss(errRequeued.Error())
}

func (o *outbox) requeuedOffset(c *consumer) chunk.Offset {
	o.mu.Lock()
	defer o.mu.Unlock()
	return c.window.requeued[0].offset
}

// sentEnds returns the offset after each consumer's last delivery, or that of its requeued message.
func (o *outbox) sentEnds() map[*consumer]chunk.Offset {
	o.mu.Lock()
	defer o.mu.Unlock()
	ends := map[*consumer]chunk.Offset{}
	for c := range o.consumers {
		ends[c] = c.window.sentEnd
		if c.window.awaitsRedelivery() {
			ends[c] = c.window.requeued[0].offset
		}
	}
	return ends
}

// hasUnsettled reports whether a live consumer has an unsettled delivery below its offset in ends.
func (o *outbox) hasUnsettled(ends map[*consumer]chunk.Offset) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for c, end := range ends {
		if oldest, ok := c.window.oldestRetained(); c.live && ok && oldest < end {
			return true
		}
	}
	return false
}
