package whole

import (
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// stoppedAfter is the real time after which a virtual clock counts as stopped. It stops while a goroutine
// spins, or waits for a mutex whose holder sleeps.
const stoppedAfter = 45 * time.Second

// watchClock must be called in real time, and its result must run in virtual time. If that stops, report gets the goroutines.
func watchClock(timeout time.Duration, report func(stacks string)) (tick func()) {
	ticks := make(chan struct{}, 1)
	go func() {
		for {
			select {
			case <-ticks:
				time.Sleep(timeout / 10)
			case <-time.After(timeout):
				stacks := make([]byte, 64<<20)
				report(string(stacks[:runtime.Stack(stacks, true)]))
				return
			}
		}
	}()
	return func() {
		select {
		case ticks <- struct{}{}:
		default:
		}
	}
}

// clockHolders returns the stacks of the goroutines that virtual time waits for.
func clockHolders(stacks string) string {
	var holders []string
	for stack := range strings.SplitSeq(stacks, "\n\n") {
		if state, _, _ := strings.Cut(stack, "\n"); strings.Contains(state, "synctest bubble") && !strings.Contains(state, "(durable)") {
			holders = append(holders, stack)
		}
	}
	return strings.Join(holders, "\n\n")
}

func TestWatchClock_namesTheGoroutineThatStopsIt(t *testing.T) {
	var mu sync.Mutex
	var holders string
	mu.Lock()
	waiting := make(chan struct{})
	go func() {
		<-waiting
		watchClock(10*time.Millisecond, func(stacks string) {
			holders = clockHolders(stacks)
			mu.Unlock()
		})
	}()
	synctest.Test(t, func(*testing.T) {
		close(waiting)
		mu.Lock()
	})
	if !strings.Contains(holders, t.Name()) || strings.Contains(holders, "(durable)") {
		t.Errorf("the report has:\n%s", holders)
	}
}
