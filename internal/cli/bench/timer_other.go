//go:build !linux

package bench

import (
	"context"
	"time"
)

// A Timer paces a load with Go's own timers.
type Timer struct{}

// NewTimer returns a timer for one goroutine.
func NewTimer() (*Timer, error) { return &Timer{}, nil }

// Until waits until due, or until ctx ends.
func (*Timer) Until(ctx context.Context, due time.Time) error { return wait(ctx, time.Until(due)) }

// Close releases the timer.
func (*Timer) Close() {}
