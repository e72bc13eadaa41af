package history

import (
	"context"
	"testing"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
)

func TestLocate_neverWaitsAndErrsOnTheOldSide(t *testing.T) {
	t.Parallel()
	inWorld(t, 16*mib, func(w *world) {
		w.fill(3, 10, 100)
		w.known.Load().Created = 7
		ended, cancel := context.WithCancel(w.Context())
		cancel()
		want := func(o chunk.Offset, written chunk.Timestamp) {
			w.Helper()
			began := time.Now()
			if at, ok := w.history.Locate(ended, o, w.next()); ok != (written != 0) || ok && at.Time != written || time.Since(began) > 0 {
				w.Errorf("offset %d: %+v, %t after %v, want the time %d", o, at, ok, time.Since(began), written)
			}
			time.Sleep(time.Minute)
		}
		want(25, 0)
		before := w.requests()
		want(25, 1060)
		if w.requests() != before {
			w.Error("a consumer that rests causes requests")
		}
		want(45, 1060)
		want(45, 1110)

		w.fault.Store(new(func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		}))
		want(5, 0)
		want(5, 7)
		w.fault.Store(nil)
		want(5, 7)
		want(5, 1010)
		if at, _ := w.history.Locate(w.Context(), 59, w.next()); at.Time != 1140 || at.PartStart.Offset != 40 {
			w.Errorf("a caller that waits gets %+v", at)
		}
	})
}

func TestLocate_bounds(t *testing.T) {
	t.Parallel()
	inWorld(t, 16*mib, func(w *world) {
		w.fill(1, 2*lookupsMax, 10)
		ended, cancel := context.WithCancel(w.Context())
		cancel()
		l := &w.history.locations
		round := func(want int) {
			w.Helper()
			for o := chunk.Offset(0); o < w.next(); o += 2 {
				w.history.Locate(ended, o, w.next())
			}
			time.Sleep(time.Minute)
			l.mu.Lock()
			defer l.mu.Unlock()
			if len(l.found) != want {
				w.Errorf("%d chunks are located, want %d", len(l.found), want)
			}
		}
		round(lookupsMax)
		time.Sleep(2 * locationKept)
		w.history.Locate(w.Context(), w.next()-1, w.next()) // only it and its nearest predecessor stay
		round(lookupsMax + 2)
	})
}
