package terminal

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/millrace/millrace/cmd/millrace/exit"
)

// A Watchdog is kept over a command that may have to wait: once nothing has come for
// a while it says what is waited for, then when the command goes on; after limit it ends
// the command.
type Watchdog struct {
	Terminal *Terminal
	Limit    time.Duration
	// Poll returns a figure that changes whenever something has come, and what
	// is waited for; "" is nothing.
	Poll func() (came uint64, what string)
}

const (
	vigilLook = 100 * time.Millisecond
	// tellAfter is how long nobody wonders.
	tellAfter = 3 * time.Second
)

// Start begins the vigil. The context that it returns ends with a *problem as
// its cause if the wait took too long. End must be called.
func (v *Watchdog) Start(ctx context.Context) (watched context.Context, end func()) {
	watched, cancel := context.WithCancelCause(ctx)
	var done sync.WaitGroup
	done.Go(func() { v.watch(watched, cancel) })
	return watched, func() {
		cancel(nil)
		done.Wait()
	}
}

func (v *Watchdog) watch(ctx context.Context, cancel context.CancelCauseFunc) {
	tick := time.NewTicker(vigilLook)
	defer tick.Stop()
	before, since, told := uint64(0), time.Now(), false
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		came, what := v.Poll()
		waited := time.Since(since)
		switch {
		case what == "" || came != before:
			if told {
				v.tell("going on")
			}
			before, since, told = came, time.Now(), false
		case waited >= v.Limit:
			cancel(exit.Fail(exit.Unreachable, "nothing came for %s: waited for %s", v.Limit, what))
			return
		case waited >= tellAfter && !told:
			told = true
			v.tell("waiting for " + what)
		}
	}
}

// tell writes a line to people, over the one that shows progress.
func (v *Watchdog) tell(text string) {
	if v.Terminal.ErrTTY {
		fmt.Fprint(v.Terminal.draw, clearLine)
	}
	fmt.Fprintln(v.Terminal.Err, text)
}
