//go:build !race

// The race detector makes sync.Pool drop items, so allocations can't be counted under it.

package segstore

import (
	"testing"

	"github.com/millrace/millrace/segstore/wal"
)

func TestWriteBack_reusesItsBuffer(t *testing.T) {
	f := sharedFixture(t)
	r := wal.Record{Kind: wal.Bytes, Stream: testIncarnation, Segment: 1, Data: make([]byte, 8)}
	allocations := func(records int) float64 {
		return testing.AllocsPerRun(50, func() {
			f.must(f.store.writeBack(testIncarnation, func(yield func(*wal.Record, error) bool) {
				for i := range records {
					r.Position = int64(i * len(r.Data))
					yield(&r, nil)
				}
			}))
		})
	}
	if one, many := allocations(1), allocations(64); many > one {
		t.Errorf("%v allocations for 64 adjacent records, and %v for one", many, one)
	}
}
