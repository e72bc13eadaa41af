package node

import (
	"context"
	"fmt"
	"io/fs"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/wait"
)

// memoryAlarm stops publishers before the node runs out of memory. Above its limit, Go
// collects garbage constantly until the system kills the process.
type memoryAlarm struct {
	limit atomic.Int64 // 0: none
	used  atomic.Int64 // at the last measurement
	on    atomic.Bool
}

const (
	// Publishers stop at memoryAlarmPercent of the limit and resume below memoryOverPercent.
	// Go needs part of the rest for garbage.
	memoryAlarmPercent = 80
	memoryOverPercent  = 70
	memoryCheckEvery   = time.Second
	// machineCheckEvery is how soon a node notices that its control group or machine was resized.
	machineCheckEvery = 5 * time.Second
	// memoryReason is the alarm's name for the broker.
	memoryReason = "memory"
)

// setLimit gives the alarm and Go's garbage collector their limit.
func (m *memoryAlarm) setLimit(bytes int64) {
	m.limit.Store(bytes)
	debug.SetMemoryLimit(bytes)
}

// publisherBudget returns the bytes that the publisher names of all streams may take.
func (m *memoryAlarm) publisherBudget() int64 { return m.limit.Load() / 8 }

// follow keeps the limit at the node's share of what the machine has, until ctx ends.
func (m *memoryAlarm) follow(ctx context.Context, root fs.FS, log hclog.Logger) {
	for wait.Sleep(ctx, machineCheckEvery) {
		// Without any bound, the files could not be read this time.
		if found := machineMemory(root); found.Bytes > 0 && found.share() != m.limit.Load() {
			m.setLimit(found.share())
			log.Info("the memory limit has changed", "limit", humanize.IBytes(uint64(found.share())), "from", found.From)
		}
	}
}

// update records a measurement and reports whether the alarm has begun or ended.
func (m *memoryAlarm) update(used int64) (changed bool) {
	m.used.Store(used)
	on := m.on.Load()
	limit := m.limit.Load()
	switch percent := used * 100 / max(limit, 1); {
	case limit == 0:
	case !on && percent >= memoryAlarmPercent:
		m.on.Store(true)
		return true
	case on && percent < memoryOverPercent:
		m.on.Store(false)
		return true
	}
	return false
}

// problem describes the alarm, or returns "".
func (m *memoryAlarm) problem() string {
	if !m.on.Load() {
		return ""
	}
	return fmt.Sprintf("%s of %s are in use", humanize.IBytes(uint64(m.used.Load())), humanize.IBytes(uint64(m.limit.Load())))
}

// watch measures the memory until ctx ends.
func (m *memoryAlarm) watch(ctx context.Context, clients *broker.Broker, log hclog.Logger) {
	for wait.Sleep(ctx, memoryCheckEvery) {
		if m.on.Load() {
			runtime.GC() // without publishers, nothing else would trigger a collection
		}
		if !m.update(memoryInUse()) {
			continue
		}
		on := m.on.Load()
		clients.SetAlarm(memoryReason, on)
		stats := []any{"used", humanize.IBytes(uint64(m.used.Load())), "limit", humanize.IBytes(uint64(m.limit.Load())), "setting", "memory.limit"}
		if on {
			log.Error("memory alarm: publishers are stopped; consumers continue", stats...)
		} else {
			log.Info("memory alarm is over: publishers resume", stats...)
		}
	}
}

// returnMemory expires cached chunks and gives unused memory back to the system, until ctx ends.
func (n *Node) returnMemory(ctx context.Context) {
	var watch idleWatch
	for wait.Sleep(ctx, idleInterval) {
		clients := n.broker.Stats()
		if watch.Due(idleSample{
			ClientBytes:   clients.SentBytes + clients.ReceivedBytes,
			AppendedBytes: uint64(n.storage.store.ExpireCache()),
			HeldBytes:     heldBytes(),
			Connections:   clients.Connections,
			Streams:       len(n.storage.store.List()),
		}) {
			watch.Release()
		}
	}
}

// memoryInUse returns the memory that garbage collection cannot free: the live heap of the
// last collection, plus everything outside the heap.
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
