package terminal

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// waitLines counts the lines that report a wait for a confirm.
type waitLines struct{ atomic.Int32 }

func (w *waitLines) Write(p []byte) (int, error) {
	w.Add(int32(strings.Count(string(p), "waiting for a confirm\n")))
	return len(p), nil
}

// The watchdog reports each wait once, and cancels only a wait that exceeds the limit.
func TestVigil(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var told waitLines
		var counter atomic.Uint64
		var idle atomic.Bool
		w := Watchdog{Terminal: &Terminal{Err: &told}, Limit: 10 * time.Second, Poll: func() (uint64, string) {
			if idle.Load() {
				return counter.Load(), ""
			}
			return counter.Load(), "a confirm"
		}}
		ctx, end := w.Start(t.Context())
		lines := func(after time.Duration, want int) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			if got := int(told.Load()); got != want || ctx.Err() != nil {
				t.Fatalf("%d lines, %v; want %d", got, context.Cause(ctx), want)
			}
		}
		lines(2*time.Second, 0)
		counter.Add(1)
		lines(2*time.Second, 0)
		lines(7*time.Second, 1)
		counter.Add(1)
		lines(4*time.Second, 2)
		idle.Store(true) // an idle command is never cancelled
		lines(time.Hour, 2)
		idle.Store(false)
		lines(4*time.Second, 3)
		time.Sleep(7 * time.Second)
		synctest.Wait()
		var p *Problem
		if !errors.As(context.Cause(ctx), &p) || p.Code != Unreachable || !strings.Contains(p.What, "10s: waited for a confirm") {
			t.Errorf("ended by %v", context.Cause(ctx))
		}
		end()
	})
}
