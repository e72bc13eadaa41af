package wait

import (
	"context"
	"time"
)

// progressChecks is how often WithIdleTimeout reads the counter within one timeout.
const progressChecks = 20

// WithIdleTimeout returns a context that is canceled with cause once a counter has not changed for the timeout.
// Unlike a deadline, it lets a transfer finish on a slow link. Another goroutine calls progress.
func WithIdleTimeout(parent context.Context, timeout time.Duration, cause error, progress func() uint64) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	seen := progress()
	go func() {
		defer cancel(cause)
		for idle := 0; idle < progressChecks && Sleep(ctx, timeout/progressChecks); {
			idle++
			if now := progress(); now != seen {
				seen = now
				idle = 0
			}
		}
	}()
	return ctx, func() { cancel(nil) }
}
