package pace

import (
	"testing"
	"testing/synctest"
	"time"
)

// compute works for a second, and lets others(n) pass in its yield number n. It returns the longest time without a
// yield, and the time that all took.
func compute(t *testing.T, others func(n int) time.Duration) (gap, took time.Duration) {
	const step = 50 * time.Microsecond
	synctest.Test(t, func(*testing.T) {
		var y Yielder
		began := time.Now()
		resumed := began
		yields := 0
		for range time.Second / step {
			y.yieldIfDue(func() {
				gap = max(gap, time.Since(resumed))
				time.Sleep(others(yields))
				yields++
				resumed = time.Now()
			})
			time.Sleep(step)
		}
		took = time.Since(began)
	})
	return gap, took
}

func TestYielder_keepsGivingWayAfterABurst(t *testing.T) {
	gap, _ := compute(t, func(n int) time.Duration {
		if n%100 == 0 {
			return 5 * time.Millisecond
		}
		return 0
	})
	if gap != yieldEvery {
		t.Errorf("it worked for %v without a yield; want %v", gap, yieldEvery)
	}
}

func TestYielder_keepsHalfOfABusyCore(t *testing.T) {
	_, took := compute(t, func(int) time.Duration { return 4 * time.Millisecond })
	if took < 2*time.Second || took > 2*time.Second+2*burstMax {
		t.Errorf("a second of work took %v; want about two", took)
	}
}
