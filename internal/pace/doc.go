// Package pace spaces events in time.
//
// A Limiter drops events that come too often, such as log lines that strangers can cause. A Timer
// makes pauses that are too short for Go's own timers. A Yielder interrupts a long computation.
package pace
