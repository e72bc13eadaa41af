package replication

import (
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/millrace/millrace/segstore/chunk"
)

func chunkOffset(n uint64) chunk.Offset { return chunk.Offset(n) }

// unsafeString is a string over a buffer that changes, as sessions pass.
func unsafeString(b []byte) string { return unsafe.String(&b[0], len(b)) }

// countingClock counts the timers that run.
type countingClock struct {
	SystemClock
	running atomic.Int64
}

func (c *countingClock) AfterFunc(d time.Duration, f func()) func() bool {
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
