package lag

import (
	"context"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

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
	ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
	defer cancel()
	// A binary search, which begins at the last record because that is usually the only one to read.
	low, start := m.first, end
	for probe := end - 1; low < start; probe = low + (start-low)/2 {
		switch at, _, known, err := m.Replica.AwaitTimestampAt(ctx, probe); {
		case err != nil || !known || ctx.Err() != nil:
			return max(m.first, end) // the next round tries again
		case at > m.KafkaStart.Newest:
			start = probe
		default:
			low = probe + 1
		}
	}
	m.found = foundStart{of: m.KafkaStart, end: end, start: start}
	return max(m.first, start)
}
