package lag

import (
	"cmp"
	"context"
	"errors"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

var errNoTimestamp = errors.New("the record's time is unknown")

// foundStart is the last result of kafkaStart.
type foundStart struct {
	of         catalog.Trim
	end, start chunk.Offset
}

// kafkaStart returns the first offset that Kafka's clients can read; see catalog.Stream.SkipDeleted. That is below
// the catalog's start if a recovery has given those offsets to younger records.
func (m *measurement) kafkaStart() chunk.Offset {
	end := min(m.KafkaStart.Before, m.next)
	if m.found.of == m.KafkaStart && m.found.end == end {
		return max(m.first, m.found.start)
	}
	stream := catalog.Stream{KafkaStart: m.KafkaStart}
	start, err := stream.SkipDeleted(m.first, func(at chunk.Timestamp) (chunk.Offset, error) { return m.storedSince(at, end) })
	if err != nil {
		return max(m.first, end) // the next round tries again
	}
	m.found = foundStart{of: m.KafkaStart, end: end, start: start}
	return start
}

// storedSince returns the first offset below end that was stored at a time or later, or else end. Its binary search
// begins at the last record, because that is usually the only one to read.
func (m *measurement) storedSince(since chunk.Timestamp, end chunk.Offset) (chunk.Offset, error) {
	ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
	defer cancel()
	low := m.first
	for probe := end - 1; low < end; probe = low + (end-low)/2 {
		switch at, _, known, err := m.Replica.AwaitTimestampAt(ctx, probe); {
		case err != nil || !known || ctx.Err() != nil:
			return 0, cmp.Or(err, ctx.Err(), errNoTimestamp)
		case at >= since:
			end = probe
		default:
			low = probe + 1
		}
	}
	return end, nil
}
