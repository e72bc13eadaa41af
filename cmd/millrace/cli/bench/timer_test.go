package bench

import (
	"context"
	"errors"
	"testing"
	"time"
)

func TestTimer_waitsUntilDueOrCancelled(t *testing.T) {
	var timer Timer
	defer timer.Close()
	for _, span := range []time.Duration{-time.Second, 0, 200 * time.Microsecond, 8 * time.Millisecond} {
		due := time.Now().Add(span)
		if err := timer.Until(t.Context(), due); err != nil || time.Now().Before(due) {
			t.Errorf("a wait of %v ended with %v left and the error %v", span, time.Until(due), err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := timer.Until(ctx, time.Now().Add(time.Hour)); !errors.Is(err, context.Canceled) {
		t.Errorf("a cancelled wait returned %v", err)
	}
}
