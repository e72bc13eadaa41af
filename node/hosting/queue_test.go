package hosting

import (
	"testing"
	"time"
)

// TestQueue_backsOff: a stream that fails again and again is tried less
// often, and at once again after it was well.
func TestQueue_backsOff(t *testing.T) {
	q := newQueue()
	for _, want := range []time.Duration{1, 2, 4, 8, 16, 16} {
		if got := q.nextDelay(1); got != want*time.Second {
			t.Errorf("rests %v, want %v s", got, int(want))
		}
	}
	if got := q.nextDelay(2); got != retryMin {
		t.Errorf("another stream rests %v", got)
	}
	q.resetDelay(1)
	if got := q.nextDelay(1); got != retryMin {
		t.Errorf("rests %v after it was well", got)
	}
}
