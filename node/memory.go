package node

import (
	"fmt"
	"runtime"
	"runtime/metrics"
	"sync/atomic"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/millrace/millrace/broker"
)

// memoryAlarm stops publishers before the node's memory is used up. Beyond its limit Go
// collects garbage all the time, and then the system ends the process.
type memoryAlarm struct {
	limit int64        // 0: none
	used  atomic.Int64 // when it was last looked at
	on    atomic.Bool
}

const (
	// Publishers are stopped at memoryAlarmPercent of the limit in use, and go on below
	// memoryOverPercent. Go needs some of what is between for garbage.
	memoryAlarmPercent = 80
	memoryOverPercent  = 70
	memoryLook         = time.Second
	// memoryReason is the alarm's name for the broker.
	memoryReason = "memory"
)

// look takes what is in use, and tells whether the alarm begins or ends.
func (m *memoryAlarm) look(used int64) (changed bool) {
	m.used.Store(used)
	on := m.on.Load()
	switch percent := used * 100 / max(m.limit, 1); {
	case m.limit == 0:
	case !on && percent >= memoryAlarmPercent:
		m.on.Store(true)
		return true
	case on && percent < memoryOverPercent:
		m.on.Store(false)
		return true
	}
	return false
}

// trouble is what operators read; empty: all is well.
func (m *memoryAlarm) trouble() string {
	if !m.on.Load() {
		return ""
	}
	return fmt.Sprintf("%s of %s are in use", humanize.IBytes(uint64(m.used.Load())), humanize.IBytes(uint64(m.limit)))
}

// watchMemory looks at the memory until the node stops.
func (n *Node) watchMemory(clients *broker.Broker) {
	ticks := time.NewTicker(memoryLook)
	defer ticks.Stop()
	for {
		select {
		case <-ticks.C:
		case <-n.running.Done():
			return
		}
		if n.memory.on.Load() {
			runtime.GC() // with publishers stopped, nothing else would find out that it is over
		}
		if !n.memory.look(memoryInUse()) {
			continue
		}
		on := n.memory.on.Load()
		clients.SetAlarm(memoryReason, on)
		figures := []any{"used", humanize.IBytes(uint64(n.memory.used.Load())), "limit", humanize.IBytes(uint64(n.memory.limit)), "setting", "memory.limit"}
		if on {
			n.log.Error("memory alarm: publishers are stopped; readers go on", figures...)
		} else {
			n.log.Info("memory alarm is over: publishers go on", figures...)
		}
	}
}

// memoryInUse is what no collection of garbage gives back: the objects that the last one
// found in use, and all that is not the heap.
func memoryInUse() int64 {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/unused:bytes"}, {Name: "/memory/classes/heap/free:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(samples)
	used := int64(samples[0].Value.Uint64() + samples[1].Value.Uint64())
	for _, heap := range samples[2:] {
		used -= int64(heap.Value.Uint64())
	}
	return used
}
