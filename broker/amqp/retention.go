package amqp

import (
	"time"

	"github.com/millrace/millrace/segstore/chunk"
)

// This file lets a stored offset pass an unacknowledged message that retention has deleted. Otherwise one
// forgotten ack would hold the offset back for ever. It polls, because a node without a replica hears nothing
// of retention.

// retentionCheckEvery is how long one message must hold an offset back before the node asks whether it still exists.
const retentionCheckEvery = 5 * time.Second

// watchRetention repeats that check while a consumer is live.
func (s *session) watchRetention(c *consumer) {
	before, _ := s.out.heldAt(c)
	s.out.scheduleRetentionCheck(c, func() {
		defer s.watchRetention(c)
		if at, held := s.out.heldAt(c); !held || at != before {
			return
		}
		if first, err := s.firstOffset(c); err == nil && first > before {
			s.client.Lost("retention has deleted a message that a consumer has not acknowledged", "stream", c.stream.Name, "reference", c.consumerName, "offset", before)
			s.out.expired(c, first, s.offsets.advanceSoon)
		}
	})
}

// heldAt returns where a consumer would resume, and whether it has finished later messages.
func (o *outbox) heldAt(c *consumer) (at chunk.Offset, held bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	at = c.window.resumeAt()
	return at, at < c.window.doneEnd
}

func (o *outbox) scheduleRetentionCheck(c *consumer, check func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if c.live {
		c.retentionCheck = time.AfterFunc(retentionCheckEvery, check)
	}
}

// expired notes where a consumer's stream begins. Like skipped, it calls moved under the lock.
func (o *outbox) expired(c *consumer, first chunk.Offset, moved func(c *consumer, resumeAt chunk.Offset)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if c.live {
		c.window.expire(first)
		moved(c, c.window.resumeAt())
	}
}
