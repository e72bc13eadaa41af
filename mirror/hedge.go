package mirror

import (
	"context"
	"io"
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
	// try calls alive whenever it makes progress.
	try func(ctx context.Context, n int, alive func()) (T, error)
}

// run returns the first result, or the last failure.
func (r race[T]) run(ctx context.Context) (none T, failure error) {
	type answer struct {
		value T
		err   error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan answer, r.tries+r.spares)
	silence := time.NewTimer(r.timeout)
	defer silence.Stop()
	alive := func() { silence.Reset(r.timeout) }
	started, running := 0, 0
	start := func() {
		alive()
		go func(n int) {
			value, err := r.try(ctx, n, alive)
			answers <- answer{value, err}
		}(started)
		started++
		running++
	}
	for start(); running > 0; {
		select {
		case <-silence.C:
			if started < r.tries+r.spares {
				start()
			}
		case a := <-answers:
			if a.err == nil {
				return a.value, nil
			}
			running--
			failure = a.err
			if started < r.tries {
				start()
			}
		}
	}
	return none, failure
}

// livelyReader reports each read.
type livelyReader struct {
	io.ReadCloser
	alive func()
}

func (r livelyReader) Read(p []byte) (int, error) {
	r.alive()
	return r.ReadCloser.Read(p)
}
