package socket

import (
	"runtime"
	"time"

	"github.com/millrace/millrace/internal/pace"
)

const (
	// Each core gets groupPerCore wake-ups after each pause. A delivery and its credit take
	// about 20 µs, which leaves more than half of the time to publishers.
	groupPerCore = 2
	pause        = 100 * time.Microsecond
	// spacingMax bounds the average time for one wake-up. Pauses end late on a saturated
	// node, and readers must not starve there.
	spacingMax = 200 * time.Microsecond
)

// pacer spaces wake-ups. It begins with a pause, in which the commit's own confirms leave.
type pacer struct {
	timer pace.Timer
	left  int // wake-ups until the next pause
}

// wait returns when the next wake-up is due.
func (p *pacer) wait() {
	if p.left == 0 {
		p.left = p.nextGroup()
	}
	p.left--
}

// nextGroup pauses, and returns the number of wake-ups that may follow.
func (p *pacer) nextGroup() int {
	began := time.Now()
	group := groupPerCore * runtime.GOMAXPROCS(0)
	if p.timer.Sleep(pause) != nil { // the process may be out of descriptors
		time.Sleep(pause)
	}
	return max(group, int(time.Since(began)/spacingMax))
}
