package socket

import "time"

// Heartbeats tell a connection's writer when to send one: at a tick, unless it has written since the tick before.
type Heartbeats struct {
	Ticks    <-chan time.Time // nil without heartbeats
	Wrote    bool             // the writer sets it
	interval time.Duration
	timer    *time.Timer
}

// Set starts the ticks, or stops them for 0. It reports whether the interval has changed.
func (h *Heartbeats) Set(interval time.Duration) (changed bool) {
	if interval == h.interval {
		return false
	}
	*h = Heartbeats{interval: interval}
	if interval > 0 {
		h.timer = time.NewTimer(interval)
		h.Ticks = h.timer.C
	}
	return true
}

// Due handles a tick, and reports whether to send a heartbeat.
func (h *Heartbeats) Due() bool {
	due := !h.Wrote
	h.Wrote = false
	h.timer.Reset(h.interval)
	return due
}
