package pace

import (
	"runtime"
	"time"
)

// A Yielder makes a long computation give way to short work, such as a confirm. Linux often leaves a thread that wakes
// behind a busy one until the next tick, 4 ms later, whatever their priorities. Go does the same for up to 10 ms.
//
// The computation keeps half of its core's time, so a busy node can't starve it. The zero value is ready for one goroutine.
type Yielder struct {
	bytes int
	// resumed is the end of the last yield, and owed is by how much the waits exceed the work between them.
	resumed time.Time
	owed    time.Duration
}

const (
	yieldEvery = 100 * time.Microsecond
	// owedMax is how long a burst of other work may be before the computation insists on its share.
	owedMax = 20 * time.Millisecond
	// bytesPerLook is how much work passes between two looks at the clock.
	bytesPerLook = 4 << 10
)

// Worked notes that so many bytes were processed, and gives way if that is due.
func (y *Yielder) Worked(bytes int) {
	if y.bytes += bytes; y.bytes >= bytesPerLook {
		y.look(yield)
	}
}

func (y *Yielder) look(yield func()) {
	y.bytes = 0
	began := time.Now()
	worked := began.Sub(y.resumed)
	if worked < max(yieldEvery, y.owed-owedMax) {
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
