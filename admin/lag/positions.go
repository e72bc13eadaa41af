package lag

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// positions lists each consumer once, by name and without its lag. Its stored offset counts first, then its
// subscription. An expected consumer without either has the whole stream to read.
func (m *measurement) positions(tracked *replication.Tracked) []Consumer {
	stored, remembered := splitRemembered(slices.Concat(tracked.Offsets, tracked.Starts))
	if m.WithRemembered {
		stored = withRemembered(stored, remembered)
	}
	slices.SortFunc(stored, func(a, b tracking.StoredOffset) int { return cmp.Compare(a.Name, b.Name) })
	list := make([]Consumer, len(stored))
	end := sync.OnceValue(m.end)
	for i, o := range stored {
		progress := tracked.Progress[o.Name]
		at := progress.Position(o.Offset)
		if start, ok := remembered[o.Name]; ok && !tracking.ReplacesStart(o.Offset) {
			at = max(at, tracking.After(start.Offset))
		}
		if delivered, ok := m.Subscribed[o.Name]; ok && m.Untracked != nil && m.Untracked(o.Name) {
			at = delivered
			progress.Expired = 0
		}
		list[i] = Consumer{
			Name: o.Name, Position: at, Stored: &stored[i], Expired: tracking.Expired(at, m.first, m.gaps), ExpiredTotal: progress.Expired,
			Ahead: o.Offset != tracking.AtStart && o.Offset > m.next && !m.Copying && o.Offset > end(),
		}
	}
	withOffset := Result{Consumers: list}
	for name, at := range m.Subscribed {
		if _, ok := withOffset.Find(name); !ok {
			expired := tracking.Expired(at, m.first, m.gaps)
			list = append(list, Consumer{Name: name, Position: at, Subscribed: true, Expired: expired, ExpiredTotal: expired})
		}
	}
	for _, name := range m.Expected {
		_, subscribed := m.Subscribed[name]
		if _, ok := withOffset.Find(name); !ok && !subscribed {
			list = append(list, Consumer{Name: name, Position: m.first, Elsewhere: true})
		}
	}
	slices.SortFunc(list, func(a, b Consumer) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

// splitRemembered separates the consumers' offsets from the remembered starts, which it returns by consumer name.
func splitRemembered(all []tracking.StoredOffset) (stored []tracking.StoredOffset, remembered map[string]tracking.StoredOffset) {
	remembered = map[string]tracking.StoredOffset{}
	for _, o := range all {
		if name, isStart := tracking.ConsumerOf(o.Name); isStart {
			o.Name = name
			remembered[name] = o
		} else {
			stored = append(stored, o)
		}
	}
	return stored, remembered
}

// withRemembered adds the starts of the consumers that have no offset.
func withRemembered(stored []tracking.StoredOffset, remembered map[string]tracking.StoredOffset) []tracking.StoredOffset {
	alone := maps.Clone(remembered)
	for _, o := range stored {
		delete(alone, o.Name)
	}
	return slices.AppendSeq(stored, maps.Values(alone))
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
// it has neither an offset nor a subscription, every message is unread. A stored start at offset 0 counts as an offset.
type SuperConsumers []string

// ConsumersOf takes the consumer names that have a stored offset in each partition.
func ConsumersOf(stored ...[]string) SuperConsumers {
	all := slices.Concat(stored...)
	slices.Sort(all)
	return slices.Compact(all)
}
