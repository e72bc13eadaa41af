package terminal

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// A Watchdog tells the user what a stalled command is waiting for, and when it continues. It
// cancels the command after Limit without progress.
type Watchdog struct {
	Terminal *Terminal
	Limit    time.Duration
	// Poll returns a counter that changes with any progress, and what the command is waiting for.
	// An empty string means that it is not waiting.
	Poll func() (counter uint64, what string)
}

const (
	pollEvery = 100 * time.Millisecond
	// reportAfter is how long a command may wait before the user is told why.
	reportAfter = 3 * time.Second
)

// Start starts the watchdog. If the wait exceeds Limit, it cancels the returned context with a *Problem
// as the cause. The caller must call end.
func (w *Watchdog) Start(ctx context.Context) (watched context.Context, end func()) {
	watched, cancel := context.WithCancelCause(ctx)
	var done sync.WaitGroup
	done.Go(func() { w.watch(watched, cancel) })
	return watched, func() {
		cancel(nil)
		done.Wait()
	}
}

func (w *Watchdog) watch(ctx context.Context, cancel context.CancelCauseFunc) {
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	before := uint64(0)
	since := time.Now()
	told := false
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		counter, what := w.Poll()
		waited := time.Since(since)
		switch {
		case what == "" || counter != before:
			if told {
				w.tell("going on")
			}
			before = counter
			since = time.Now()
			told = false
		case waited >= w.Limit:
			cancel(Fail(Unreachable, "no progress for %s: waited for %s", w.Limit, what))
			return
		case waited >= reportAfter && !told:
			told = true
			w.tell("waiting for " + what)
		}
	}
}

// tell prints a line in place of the progress line.
func (w *Watchdog) tell(text string) {
	if w.Terminal.ErrTTY {
		fmt.Fprint(w.Terminal.draw, clearLine)
	}
	fmt.Fprintln(w.Terminal.Err, text)
}
