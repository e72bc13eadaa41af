package lag

import (
	"context"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

// Replica is the part of a replication.Replica that this package uses.
type Replica interface {
	ChangeToken() replication.ChangeToken
	Stats() replication.Stats
	BeginTracked(answer func(*replication.Tracked, error))
	AwaitTimestampAt(context.Context, chunk.Offset) (at chunk.Timestamp, until chunk.Offset, ok bool, err error)
	FirstKept(context.Context, retention.Trim) chunk.Offset
	Count(from, to chunk.Offset) uint64
	Sizes(bytesMax, segmentBytes uint64) *retention.Sizes
}

// A Stream is a stream that this node leads.
type Stream struct {
	ID      chunk.Incarnation
	Replica Replica
	// Subscribed has the first unprocessed offset of the subscriptions on all nodes, by name.
	Subscribed map[string]chunk.Offset
	// Untracked may be nil. It selects the names whose subscription counts even if they have a stored offset,
	// and whose remembered start does not count.
	Untracked func(consumerName string) bool
	// WithRemembered shows the remembered start of a consumer that has no stored offset, as if it were one.
	WithRemembered bool
	// Expected are the consumers of the super streams that have the stream as a partition.
	Expected               SuperConsumers
	BytesMax, SegmentBytes uint64 // 0 without a limit on size
	// Copying is set for a mirror and during a restore, where offsets may arrive before their messages.
	Copying bool
	// Start names the deleted messages. They count as expired, unless a running subscription may still read them.
	Start catalog.Trim
}

// Measure returns the lag of the consumer with a name, or of all for "". It reads as much as that takes.
// seen comes from a recent Report, and may be nil.
func (s Stream) Measure(tracked *replication.Tracked, name string, seen Sightings) []Consumer {
	m := measurement{Stream: s, extent: extentOf(new(s.Replica.Stats())), Result: Result{Sightings: seen}}
	consumers := slices.DeleteFunc(m.positions(tracked), func(c Consumer) bool { return name != "" && c.Name != name })
	lookups := m.update(consumers, tracked.Time)
	read(lookups, func() bool { return true }, true)
	awaitBucket(lookups)
	return consumers
}

// An extent describes a stream's readable messages, which are first to next-1.
type extent struct {
	first, next chunk.Offset
	gapOffsets  uint64 // offsets between them without a message
	// gaps are the offset gaps that the catalog knows. They are subtracted at once, because they are
	// too large to show as lag even for one round.
	gaps chunk.Holes
}

func extentOf(s *replication.Stats) extent {
	offsets := uint64(s.Next - min(s.First, s.Next))
	return extent{first: s.First, next: s.Next, gapOffsets: offsets - min(s.Messages, offsets), gaps: s.Gaps}
}

// A measurement computes the lag on one stream, and remembers what it has read.
type measurement struct {
	Stream
	extent
	Result
	round    uint64
	now      chunk.Timestamp // the leader's time of the last answer
	lastRead span
}

// update replaces the consumers and fills in their lag. It returns those for which memory is not enough.
func (m *measurement) update(consumers []Consumer, now chunk.Timestamp) (lookups []lookup) {
	m.now = now
	m.Sightings = m.Sightings.with(m.next, now)
	var sizes *retention.Sizes
	if m.BytesMax > 0 {
		sizes = m.Replica.Sizes(m.BytesMax, m.SegmentBytes)
	}
	for i := range consumers {
		c := &consumers[i]
		if before, ok := m.Find(c.Name); ok {
			c.cache = before.cache
			c.Backlog = before.Backlog
			c.AgeMS = before.AgeMS
			c.AgeKnown = before.AgeKnown
		}
		c.unread = min(max(c.Position, c.first), m.next)
		m.setMessages(c)
		c.setBacklog(sizes)
		cached := c.span.holds(c.unread) && m.knowsGaps(c)
		if cached || c.Messages == 0 {
			m.setAge(c, c.span)
		} else {
			lookups = append(lookups, lookup{m, c})
		}
	}
	m.Consumers = consumers
	return lookups
}

// setMessages computes a consumer's lag. It estimates the gaps while their count is out of date.
func (m *measurement) setMessages(c *Consumer) {
	offsets := uint64(m.next - c.unread)
	if !m.knowsGaps(c) {
		if c.gapOffsets >= offsets {
			c.gapOffsets = 0 // the consumer has passed them
		}
		c.gapOffsets = max(c.gapOffsets, m.gaps.Between(c.unread, m.next))
		c.gapsKey = gapsKey{}
	}
	all := uint64(m.next-min(m.first, m.next)) - m.gapOffsets // Count knows only the listed gaps of the bucket's parts
	c.Messages = min(offsets-min(c.gapOffsets, m.gapOffsets, offsets), all)
}

// setBacklog computes the lag in bytes. It keeps the previous one while the bucket has not answered.
func (c *Consumer) setBacklog(sizes *retention.Sizes) {
	if sizes == nil || c.Messages == 0 {
		c.Backlog = nil
	} else if backlog, ok := sizes.Backlog(c.unread); ok {
		c.Backlog = &backlog
	}
}

// setAge computes a consumer's age. The age is unknown if the span lacks its unread message, unless it is a bound.
func (m *measurement) setAge(c *Consumer, from span) {
	c.span = from
	c.measured = m.round
	c.AgeKnown = c.Messages == 0 || from.holds(c.unread) || from.bound
	c.AgeMS = 0
	if c.AgeKnown && c.Messages > 0 {
		c.AgeMS = uint64(max(m.now-m.Sightings.correct(c.unread, from.at), 0))
	}
}
