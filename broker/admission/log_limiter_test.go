package admission

import (
	"math/rand/v2"
	"strconv"
	"testing"
	"time"
)

func TestLogLimiter_countsEveryFailureOnce(t *testing.T) {
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		l := LogLimiter{Window: time.Second, LinesMax: 3}
		now := time.Unix(0, 0)
		failures, reported := 0, 0
		fail := func(who string, after time.Duration) {
			now = now.Add(after)
			failures++
			if repeated, others, due := l.Due(who, now); due {
				reported += 1 + repeated + others
			}
		}
		for range 500 {
			fail(strconv.Itoa(random.IntN(6)), time.Duration(random.IntN(200))*time.Millisecond)
		}
		// A client has one more window in which its own next line can report its count.
		fail("late", l.Window)
		fail("later", l.Window)
		if reported != failures {
			t.Fatalf("seed %d: the lines account for %d of %d failures", seed, reported, failures)
		}
	}
}
