package sim

import (
	"time"
	"unsafe"

	"github.com/millrace/millrace/segstore/retention"
)

// clock is a machine's clock during one life of its node. As on a real machine, setting it
// does not disturb its monotonic reading.
type clock struct {
	n    *node
	life int
}

func (c clock) Now() time.Time {
	passed := time.Duration(c.n.w.now) * time.Microsecond
	return machineTime(epochOfTime.Add(passed+c.n.skew), passed)
}

func (c clock) AfterFunc(d time.Duration, f func()) func() bool {
	waiting := true
	c.n.w.after(d.Microseconds()+1, func() {
		if waiting && c.n.lives(c.life) {
			waiting = false
			f()
		}
	})
	return func() bool {
		was := waiting
		waiting = false
		return was
	}
}

// machineTime is what time.Now returns on a machine whose clock says wall after it
// has run for so long. Package time lets nobody make such a value, so this one knows
// how it is laid out; TestMachineTime notices if that changes.
func machineTime(wall time.Time, monotonic time.Duration) time.Time {
	const hasMonotonic = 1 << 63
	x := struct {
		wall uint64
		ext  int64
		loc  *time.Location
	}{
		hasMonotonic | uint64(wall.Unix()-year1885)<<30 | uint64(wall.Nanosecond()),
		int64(monotonic), nil,
	}
	return *(*time.Time)(unsafe.Pointer(&x))
}

// year1885 is where package time begins to count seconds beside a monotonic clock.
var year1885 = time.Date(1885, 1, 1, 0, 0, 0, 0, time.UTC).Unix()

// Nodes ask each other for their clocks, as package node does.
const (
	askClocksEvery      = second
	askClocksEveryFirst = 20 * millisecond
	clockFresh          = 30 * second
	clocksTimeout       = 2 * second
)

// reading is what another node said of its clock and time, and when.
type reading struct {
	says retention.OtherClock
	at   int64
}

// askClocks asks all nodes that are linked, again and again.
func (n *node) askClocks(life int) {
	w := n.w
	for _, other := range w.nodes {
		if other == n {
			continue
		}
		there := w.meta.delay()
		back := w.meta.delay()
		w.after(there, func() {
			if n.lives(life) && w.reaches(n, other) && !w.meta.lost() {
				// The node assumes that the answer took half of the round trip.
				n.clocks[other.id] = reading{other.repl.Clock().After((there - back) / 2 / millisecond), w.now}
			}
		})
	}
	every := askClocksEvery
	if !n.knowsClocks() {
		every = askClocksEveryFirst
	}
	w.after(every, func() {
		if n.lives(life) {
			n.askClocks(life)
		}
	})
}

// awaitClocks goes on once the clocks of a majority are known, or after a while.
func (n *node) awaitClocks(life int, until int64, then func()) {
	switch {
	case !n.lives(life):
	case n.knowsClocks() || n.w.now >= until:
		then()
	default:
		n.w.after(5*millisecond, func() { n.awaitClocks(life, until, then) })
	}
}

// otherClocks is replication.Config's Clocks.
func (n *node) otherClocks() (c retention.Clocks) {
	if !n.joined {
		return c // who the members are is not known
	}
	for m := range n.view.Nodes() {
		c.Members++
		r, ok := n.clocks[m.ID]
		if passed := n.w.now - r.at; ok && passed <= clockFresh {
			c.Others = append(c.Others, r.says.After(passed/millisecond))
		}
	}
	return c
}

func (n *node) knowsClocks() bool {
	c := n.otherClocks()
	return c.Members > 0 && 2*(len(c.Others)+1) > c.Members
}
