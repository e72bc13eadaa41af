package bench

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace/millrace/internal/pace"
)

// A Timer paces a load. Go's own timers wake an idle Linux process up to a millisecond late, and
// that delay would count as the broker's latency. The zero value is ready for one goroutine.
type Timer struct{ precise pace.Timer }

// preciseWaitMax bounds the last part of a wait, which the context can't interrupt.
const preciseWaitMax = 5 * time.Millisecond

// Until waits until due, or until ctx ends.
func (t *Timer) Until(ctx context.Context, due time.Time) error {
	if coarse := time.Until(due) - preciseWaitMax; coarse > 0 {
		if err := wait(ctx, coarse); err != nil {
			return err
		}
	}
	left := time.Until(due)
	if left <= 0 {
		return ctx.Err()
	}
	if err := t.precise.Sleep(left); err != nil {
		return fmt.Errorf("set a timer: %w", err)
	}
	return nil
}

// Close releases the timer.
func (t *Timer) Close() { t.precise.Close() }
