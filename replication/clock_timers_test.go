package replication

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestTimers_fireInTimeByOneTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := &timerCountingClock{}
		ts := &timerSet{Clock: clock}
		start := time.Now()
		var rung []string
		newTimer := func(name string) *replicaTimer {
			return &replicaTimer{Fire: func() { rung = append(rung, name+" "+time.Since(start).String()) }}
		}
		one, two, three := newTimer("one"), newTimer("two"), newTimer("three")
		ts.Set(two, start.Add(2*time.Second))
		ts.Set(one, start.Add(time.Second))
		ts.Set(three, start.Add(3*time.Second))
		ts.Set(one, start.Add(time.Hour))     // later than set: does not count
		ts.Set(three, start.Add(time.Second)) // earlier: counts
		ts.Clear(two)
		time.Sleep(time.Minute)
		synctest.Wait()
		slices.Sort(rung)
		if want := []string{"one 1s", "three 1s"}; !slices.Equal(rung, want) {
			t.Fatalf("rung %q, want %q", rung, want)
		}
		if n := clock.running.Load(); n != 0 {
			t.Fatalf("%d timers run although none is set", n)
		}
		ts.Set(two, time.Now().Add(-time.Second)) // past: at once
		synctest.Wait()
		if len(rung) != 3 {
			t.Fatalf("rung %q", rung)
		}
		ts.Set(one, time.Now().Add(time.Second))
		ts.Close()
		ts.Set(two, time.Now().Add(time.Second))
		time.Sleep(time.Minute)
		if len(rung) != 3 {
			t.Fatalf("rung after close: %q", rung)
		}
	})
}

// timerCountingClock counts the timers that run.
type timerCountingClock struct {
	SystemClock
	running atomic.Int64
}

func (c *timerCountingClock) AfterFunc(d time.Duration, f func()) func() bool {
	c.running.Add(1)
	timer := time.AfterFunc(d, func() { c.running.Add(-1); f() })
	return func() bool {
		if !timer.Stop() {
			return false
		}
		c.running.Add(-1)
		return true
	}
}
