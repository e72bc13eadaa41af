//go:build !race

// The race detector makes sync.Pool drop items, so allocations can't be counted under it.

package segstore

import (
	"math"
	"runtime"
	"testing"
)

func TestIndexTimes_reusesItsBuffer(t *testing.T) {
	k, _ := longLog(t)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for _, s := range k.log.segments.all() {
		for s.lacksTimes() {
			_, err := s.stepTimes(k.store.journal, math.MaxUint64, 0)
			k.must(err)
		}
	}
	runtime.ReadMemStats(&after)
	if bytes := after.TotalAlloc - before.TotalAlloc; bytes > 2<<20 {
		t.Errorf("indexing 12 MiB has allocated %d bytes", bytes)
	}
}
