package lag

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
)

// A cache holds what was last read for a consumer.
type cache struct {
	span       span
	measured   uint64 // the last round that computed the age, or tried to
	gapOffsets uint64 // unused offsets after the consumer's position; valid while gapsKey is unchanged
	gapsKey    gapsKey
}

type gapsKey struct {
	first, unread chunk.Offset
	all           uint64
}

func (e *extent) gapsKey(c *Consumer) gapsKey { return gapsKey{e.first, c.unread, e.gapOffsets} }

// knowsGaps reports whether the consumer's count of unused offsets is up to date.
func (e *extent) knowsGaps(c *Consumer) bool { return e.gapOffsets == 0 || c.gapsKey == e.gapsKey(c) }

// A span is a range of offsets that share a timestamp.
type span struct {
	from, until chunk.Offset
	at          chunk.Timestamp
	// bound marks an empty span with the time of an older message. It stands in until the bucket answers.
	bound  bool
	failed bool // the read has returned an error
}

func (s span) holds(o chunk.Offset) bool { return s.from <= o && o < s.until }

// A lookup is a consumer that needs a read from the disk.
type lookup struct {
	stream   *measurement
	consumer *Consumer
}

// read serves the consumers that have waited longest first. Among those it follows the order of the
// log, so that neighbours share a read. It does not wait for the bucket.
func read(lookups []lookup, mayRead func() bool, withAges bool) {
	slices.SortFunc(lookups, func(a, b lookup) int {
		return cmp.Or(cmp.Compare(a.consumer.measured, b.consumer.measured), cmp.Compare(a.consumer.unread, b.consumer.unread))
	})
	noWait, cancel := context.WithCancel(context.Background())
	cancel()
	for _, l := range lookups {
		m := l.stream
		c := l.consumer
		if !m.knowsGaps(c) {
			if !mayRead() {
				continue
			}
			c.gapOffsets = uint64(m.next-c.unread) - m.Replica.Count(c.unread, m.next)
			c.gapsKey = m.gapsKey(c)
			m.setMessages(c)
		}
		if !withAges {
			continue
		}
		if m.lastRead.holds(c.unread) || mayRead() {
			m.readAge(noWait, c)
		}
	}
}

// awaitBucket waits briefly for the ages that read has requested from the bucket.
func awaitBucket(lookups []lookup) {
	ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
	defer cancel()
	for _, l := range lookups {
		m := l.stream
		c := l.consumer
		requested := c.measured == m.round && !c.span.holds(c.unread) && !c.span.failed
		if requested && ctx.Err() == nil {
			m.readAge(ctx, c)
		}
	}
}

func (m *measurement) readAge(ctx context.Context, c *Consumer) {
	if !m.lastRead.holds(c.unread) {
		at, until, ok, err := m.Replica.AwaitTimestampAt(ctx, c.unread)
		m.lastRead = span{failed: err != nil}
		if ok && err == nil {
			m.lastRead = span{from: c.unread, until: until, at: at, bound: until <= c.unread}
		}
	}
	m.setAge(c, m.lastRead)
}
