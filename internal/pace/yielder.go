package pace

import (
	"runtime"
	"time"
)

// A Yielder makes a long computation give way to short work, such as a confirm. Linux often leaves a thread that wakes
// behind a busy one until the next tick, 4 ms later, whatever their priorities. Go does the same for up to 10 ms.
//
// The computation keeps at least half of the time that it would get without yielding, so a busy node can't starve it.
// The zero value is ready for one goroutine.
type Yielder struct {
	bytes int
	// resumed is the end of the last yield, and owed is by how much the waits exceed the work between them.
	resumed time.Time
	owed    time.Duration
}

const (
	yieldEvery = 100 * time.Microsecond
	// burstMax is how long a burst of other work may be before the computation insists on its share.
	burstMax = 20 * time.Millisecond
	// bytesPerCheck is how much work passes between two readings of the clock.
	bytesPerCheck = 4 << 10
)

// Worked notes that so many bytes were processed, and gives way if that is due.
func (y *Yielder) Worked(bytes int) {
	if y.bytes += bytes; y.bytes >= bytesPerCheck {
		y.yieldIfDue(yield)
	}
}

func (y *Yielder) yieldIfDue(yield func()) {
	y.bytes = 0
	began := time.Now()
	worked := began.Sub(y.resumed)
	// Once the waits exceed the work by more than a burst, it works off the excess before it yields again.
	if worked < max(yieldEvery, y.owed-burstMax) {
		return
	}
	yield()
	y.resumed = time.Now()
	y.owed = max(y.owed-worked, 0) + y.resumed.Sub(began)
}

func yield() {
	yieldThread()
	runtime.Gosched()
}
