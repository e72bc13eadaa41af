package lag

import (
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// A group has stored 14 in a log of 100 records, whose timestamps are their offsets rounded down to ten.
func TestKafkaStart_hidesNoYoungerRecord(t *testing.T) {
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
		got := new(Meter).Measure([]Stream{{ID: 1, Replica: l, KafkaStart: c.start}})[1].Consumers
		if len(got) != 1 || got[0].Expired != c.expired || got[0].Messages != 85-c.expired {
			t.Errorf("%s: got %+v, want %d expired", name, got, c.expired)
		}
	}
}
