package lag

import (
	"context"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

func (l *fakeLog) FirstKept(ctx context.Context, start retention.Trim) chunk.Offset {
	first, _ := start.FirstKept(l.Stats().First, l.next, func(o chunk.Offset) (chunk.Timestamp, error) {
		at, _, _, err := l.AwaitTimestampAt(ctx, o)
		return at, err
	})
	return first
}

// A subscription that began below the start may still read what is on disk. A later one may not.
func TestStart_sparesARunningSubscription(t *testing.T) {
	for began, expired := range map[chunk.Offset]uint64{15: 0, 45: 30} {
		l := &fakeLog{next: 100, now: 1000, offsets: []chunk.Offset{14}}
		s := Stream{ID: 1, Replica: l, Start: catalog.Trim{Before: 45, Newest: 40}}
		name := new(Meter).Measure([]Stream{s})[1].Consumers[0].Name
		s.Subscribed = map[string]chunk.Offset{name: began}
		if got := new(Meter).Measure([]Stream{s})[1].Consumers[0]; got.Expired != expired || got.Messages != 85-expired {
			t.Errorf("subscribed at %d: got %+v, want %d expired", began, got, expired)
		}
	}
}

// A group has stored 14 in a log of 100 records, whose timestamps are their offsets rounded down to ten.
func TestStart_hidesNoYoungerRecord(t *testing.T) {
	for name, c := range map[string]struct {
		start   catalog.Trim
		expired uint64
	}{
		"behind the group":              {catalog.Trim{Before: 10, Newest: 0}, 0},
		"ahead of it":                   {catalog.Trim{Before: 45, Newest: 40}, 30},
		"offsets reused from 30 on":     {catalog.Trim{Before: 80, Newest: 25}, 15},
		"all its offsets reused":        {catalog.Trim{Before: 80, Newest: 5}, 0},
		"beyond the end, partly reused": {catalog.Trim{Before: 500, Newest: 25}, 15},
	} {
		l := &fakeLog{next: 100, now: 1000, offsets: []chunk.Offset{14}}
		got := new(Meter).Measure([]Stream{{ID: 1, Replica: l, Start: c.start}})[1].Consumers
		if len(got) != 1 || got[0].Expired != c.expired || got[0].Messages != 85-c.expired {
			t.Errorf("%s: got %+v, want %d expired", name, got, c.expired)
		}
	}
}
