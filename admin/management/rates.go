package management

import (
	"context"
	"maps"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/lag"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
)

// rateWindow is the time over which a rate is averaged.
const rateWindow = 5 * time.Second

// A rateMeter measures each stream's messages per second on this node. It measures followers too,
// so that a new leader has a rate at once.
type rateMeter struct {
	parts  admin.Parts
	latest atomic.Pointer[rateSample]
}

// A rateSample holds the counters at one time, and the rates since the previous sample. It never changes.
type rateSample struct {
	at        time.Time
	published map[chunk.Incarnation]lag.PublishRate
	delivered map[chunk.Incarnation]uint64

	deliverRates map[chunk.Incarnation]float64 // without the zeros
}

func newRateMeter(parts admin.Parts) *rateMeter {
	m := &rateMeter{parts: parts}
	m.latest.Store(&rateSample{at: time.Now()})
	return m
}

func (m *rateMeter) run(ctx context.Context) {
	for wait.Sleep(ctx, rateWindow) {
		m.latest.Store(m.sample(m.latest.Load()))
	}
}

func (m *rateMeter) sample(before *rateSample) *rateSample {
	now := &rateSample{
		at: time.Now(), published: make(map[chunk.Incarnation]lag.PublishRate, len(before.published)), delivered: maps.Collect(m.parts.Broker.Delivered()),
		deliverRates: map[chunk.Incarnation]float64{},
	}
	seconds := now.at.Sub(before.at).Seconds()
	for id, count := range now.delivered {
		if count > before.delivered[id] {
			now.deliverRates[id] = float64(count-before.delivered[id]) / seconds
		}
	}
	for stream := range m.parts.Cluster.View().Streams() {
		id := stream.Incarnation
		replica, ok := m.parts.Replicas.Running.Replica(id)
		if !ok || stream.Restoring() {
			continue
		}
		now.published[id] = before.published[id].Sample(replica, now.at)
	}
	return now
}
