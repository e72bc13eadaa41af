package mirror

import (
	"context"
	"sync/atomic"
	"time"
)

// hedgeAfter is how long an address may be silent before the next one is tried too. A frozen node
// accepts connections and answers nothing, so a timeout that suits a slow one would stall the mirrors.
const hedgeAfter = 2 * time.Second

// race makes attempts that may overlap.
type race[T any] struct {
	// tries counts the attempts that may start after a failure or a silence. spares counts further ones that only a
	// silence starts.
	tries, spares int
	timeout       time.Duration
	// try may call win when its answer begins. That succeeds for one attempt, whose outcome is then the race's.
	// The others end, because a second copy of the answer would only take bandwidth from the first.
	try func(ctx context.Context, n int, win func() bool) (T, error)
}

// run returns the first result, or the last failure.
func (r race[T]) run(ctx context.Context) (none T, failure error) {
	type answer struct {
		value T
		err   error
		won   bool
	}
	decided, decide := context.WithCancel(context.Background())
	defer decide()
	var taken atomic.Bool
	answers := make(chan answer, r.tries+r.spares)
	attempt := func(n int) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		exempt := context.AfterFunc(decided, cancel)
		var a answer
		a.value, a.err = r.try(ctx, n, func() bool {
			if taken.CompareAndSwap(false, true) {
				a.won = true
				exempt()
				decide()
			}
			return a.won
		})
		answers <- a
	}
	silence := time.NewTimer(r.timeout)
	defer silence.Stop()
	started := 0
	running := 0
	start := func(most int) {
		if started < most && !taken.Load() {
			silence.Reset(r.timeout)
			go attempt(started)
			started++
			running++
		}
	}
	for start(1); running > 0; {
		select {
		case <-silence.C:
			start(r.tries + r.spares)
		case a := <-answers:
			if a.err == nil || a.won {
				return a.value, a.err
			}
			running--
			failure = a.err
			start(r.tries)
		}
	}
	return none, failure
}
