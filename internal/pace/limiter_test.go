package pace

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestLimiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Limiter
		for i, step := range []struct {
			after   time.Duration
			dropped int
			ok      bool
		}{{0, 0, true}, {0, 0, false}, {time.Second - 1, 0, false}, {1, 2, true}, {time.Hour, 0, true}, {1, 0, false}} {
			time.Sleep(step.after)
			if dropped, ok := l.Allow(time.Second); dropped != step.dropped || ok != step.ok {
				t.Errorf("event %d: %d dropped, passes %v; want %+v", i, dropped, ok, step)
			}
		}
	})
}
