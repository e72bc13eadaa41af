package client

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"
)

// noteUnusedEvery bounds the work that a redo repeats without need.
const noteUnusedEvery = time.Minute

// unusedPartitions are the output's partitions that have no result of one input partition.
//
// Example: both ends have the same keys and three partitions, so in-0 writes only to out-0. After a restore, out-1 and
// out-2 look as if they had lost all results, and the redo would begin at offset 0. So a turn records from time to time
// that no input below some offset has a result in these two. The field is named after that set. If out-0 has lost
// everything too, the set is another one, and nothing is known. An old or missing field only makes the redo longer.
type unusedPartitions struct {
	names      map[string]bool
	since, due time.Time
}

func unusedAmong(lastIDs map[string]uint64) unusedPartitions {
	u := unusedPartitions{names: map[string]bool{}, since: time.Now()}
	for partition, id := range lastIDs {
		if id == 0 {
			u.names[partition] = true
		}
	}
	return u
}

// field includes the input's timeline, because the offsets of another one mean other inputs.
func (u *unusedPartitions) field(input stamp) string {
	return fmt.Sprint(fieldUnused, stampOf(input.count(), slices.Sorted(maps.Keys(u.names))))
}

// findComplete sets s.complete.
func (t *relayTurn) findComplete(ctx context.Context, record relayRecord, s *relayState) (err error) {
	s.complete = s.lowest
	if s.lowest > 0 || s.highest == 0 {
		return nil
	}
	s.complete, err = record.get(ctx, t.name+t.unused.field(s.record.input))
	for _, id := range t.publisher.reported {
		if id > 0 {
			s.complete = min(s.complete, id)
		}
	}
	return err
}

// noteUnused takes the offset below which all results are confirmed. A young turn records it more often, because its
// set may still shrink.
func (t *relayTurn) noteUnused(ctx context.Context, record relayRecord, next uint64) {
	u := &t.unused
	someUsed := len(u.names) < len(t.routes.Partitions)
	if len(u.names) == 0 || !someUsed || time.Now().Before(u.due) {
		return
	}
	u.due = time.Now().Add(min(time.Since(u.since), noteUnusedEvery))
	ctx, cancel := context.WithTimeout(ctx, relayTimeout)
	defer cancel()
	name := t.name + u.field(t.fields.input)
	if old, err := record.get(ctx, name); err == nil && old < next {
		_ = record.swap(ctx, name, old, next) // a failure only makes a redo longer
	}
}
