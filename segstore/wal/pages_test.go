package wal

import (
	"testing"

	"github.com/millrace/millrace/segstore/vfs"
)

func TestPageSizer_keepsPagesSmallOnlyUnderALightLoad(t *testing.T) {
	const step = int64(len(zeros))
	var p pageSizer
	at := int64(fileHeadLength)
	var evictedTo int64
	write := func(count, size int) (evictions int) {
		for range count {
			from, bytes := p.wrote(&batch{at: at, bytes: make([]byte, size)})
			if at += int64(size); bytes == 0 {
				continue
			}
			if from < at {
				t.Fatalf("it evicts from %d, and the records end at %d", from, at)
			}
			evictedTo = from + bytes
			evictions++
		}
		return evictions
	}
	if n := write(5000, 1000); n != 3 || evictedTo < at+largePageBytes || p.growthBytes(step) != vfs.PageBytes {
		t.Errorf("5 MB of small batches evict %d times, up to %d, and grow by %d", n, evictedTo, p.growthBytes(step))
	}
	for range 100 {
		if n := write(1, 100_000) + write(lightBatches-1, 1000); n > 0 || p.growthBytes(step) != step {
			t.Fatalf("a heavy load with some small batches evicts %d times, and grows by %d", n, p.growthBytes(step))
		}
	}
	if n := write(1, 1000); n != 1 {
		t.Errorf("a load that has become light evicts %d times", n)
	}
	at = fileHeadLength
	if n := write(1, 1000); n != 1 {
		t.Errorf("the first batch of the next file evicts %d times", n)
	}
}
