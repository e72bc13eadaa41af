package lag

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
	"github.com/millrace/millrace/tracking"
)

// positions lists each consumer once, by name and without its lag.
func (m *measurement) positions(tracked *replication.Tracked) []Consumer {
	all := slices.Concat(tracked.Offsets, tracked.Starts)
	entries := make(map[string]*tracking.StoredOffset, len(all))
	names := slices.AppendSeq(slices.Clone(m.Expected), maps.Keys(m.Subscribed))
	for i, o := range all {
		entries[o.Name] = &all[i]
		name, isStart := tracking.ConsumerOf(o.Name)
		if abridged := isStart && len(o.Name) == tracking.ReferenceLengthMax; !abridged {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	list := make([]Consumer, 0, len(names))
	end := sync.OnceValue(m.end)
	firstKept := sync.OnceValue(m.firstKept)
	for _, name := range slices.Compact(names) {
		c, listed := m.position(name, entries[name], entries[tracking.StartName(name)], tracked.Progress, firstKept)
		if o := c.Stored; o != nil {
			c.Ahead = o.Offset != tracking.AtStart && o.Offset > m.next && !m.Copying && o.Offset > end()
		}
		if listed {
			list = append(list, c)
		}
	}
	return list
}

// position decides where a name's lag counts from. Its offset and its remembered start may be nil.
//
// A stopped consumer goes on at tracking.Position.Next. A subscription shows which kind of consumer runs, so it
// chooses the position within tracking.Position.Span, but none before the stored offset. Without a stored offset, the
// subscription alone counts. An expected consumer that has nothing here has the whole stream to read.
func (m *measurement) position(name string, offset, start *tracking.StoredOffset, progress map[string]tracking.Progress, firstKept func() chunk.Offset) (_ Consumer, listed bool) {
	if m.WithRemembered && offset == nil && start != nil {
		offset = new(*start)
		offset.Name = name
		start = nil
	}
	p := tracking.Position{Stored: offset != nil, Remembered: start != nil, Untracked: m.Untracked != nil && m.Untracked(name)}
	if p.Stored {
		p.Offset = offset.Offset
	}
	if p.Remembered {
		p.Start = start.Offset
	}
	next, known := p.Next()
	earliest, latest, _ := p.Span()
	subscription, connected := m.Subscribed[name]
	startAlone := known && !p.Stored
	c := Consumer{Name: name, Stored: offset, Remembered: startAlone || earliest != latest, ExpiredTotal: progress[name].Expired}
	c.first = m.first
	if min(next, earliest) < m.Start.Before {
		c.first = firstKept()
	}
	if c.HasCommitted = known && next <= math.MaxInt64; c.HasCommitted {
		c.Committed = cmp.Or(next, c.first) // a group at the start gets the first offset that is left
	}
	if connected { // it may have begun before the deletion
		c.first = max(m.first, min(c.first, subscription))
	}
	switch {
	case connected && !p.Stored:
		c.Position = subscription
		c.Subscribed = true
		c.ExpiredTotal = tracking.Expired(subscription, m.first, m.gaps)
	case connected && p.Untracked:
		c.Position = subscription
		c.ExpiredTotal = 0
	case connected:
		c.Position = max(min(subscription, latest), progress[name].Position(p.Offset))
	case startAlone:
		c.Position = next
		c.ExpiredTotal = progress[start.Name].Expired
	case known:
		c.Position = max(next, progress[name].Scanned)
	default:
		c.Position = c.first
		c.Elsewhere = true
		if _, expected := slices.BinarySearch(m.Expected, name); !expected {
			return Consumer{}, false
		}
	}
	c.Expired = tracking.Expired(c.Position, c.first, m.gaps)
	return c, true
}

// firstKept returns the first offset that a new reader gets.
func (m *measurement) firstKept() chunk.Offset {
	ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
	defer cancel()
	return max(m.first, min(m.Replica.FirstKept(ctx, retention.Trim(m.Start)), m.next))
}

// end returns the offset of the stream's next message. It asks again, because a consumer may have read and
// stored past m.next meanwhile. It includes the uncommitted messages, because a new leader may not know their commit yet.
func (m *measurement) end() chunk.Offset {
	stats := m.Replica.Stats()
	return max(stats.Next, stats.Log.Next, stats.Gaps.End())
}

// SuperConsumers are the names of a super stream's consumers, in order.
//
// This is the one rule for their lag, which the API, the metrics, the console and the commands
// follow. A consumer with a stored offset in one partition is expected to read all of them. Where
// it has no offset, remembered start or subscription, every message is unread. A stored start at offset 0 counts as an offset.
type SuperConsumers []string

// ConsumersOf takes the consumer names that have a stored offset in each partition.
func ConsumersOf(stored ...[]string) SuperConsumers {
	all := slices.Concat(stored...)
	slices.Sort(all)
	return slices.Compact(all)
}
