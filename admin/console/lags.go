package console

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/admin/lag"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file records the lag of stored offsets all the time, so that a chart shows how a delay began.

const (
	// consumersMax bounds the stored offsets with a history. Each takes up to 35 kB.
	consumersMax = 500
	// peakDecay halves a consumer's peak lag in about ten minutes, so its history is kept for a while after
	// it catches up.
	peakDecay = 0.999
)

type consumerKey struct {
	stream       chunk.Incarnation
	consumerName string
}

// A lagRecorder keeps the histories of the streams that this node leads.
type lagRecorder struct {
	mu        sync.Mutex // guards the fields below, and each consumer
	consumers map[consumerKey]*consumerLag
	viewed    map[consumerKey]bool // since the last report
}

type consumerLag struct {
	key     consumerKey
	lag     uint64
	peak    float64 // the highest lag, reduced by peakDecay
	viewed  time.Time
	history *series // nil for a newcomer
}

// record adds a point to the history of each chosen consumer.
func (l *lagRecorder) record(now time.Time, report lag.Report) {
	l.mu.Lock()
	defer l.mu.Unlock()
	chosen := l.choose(now, report)
	l.consumers = make(map[consumerKey]*consumerLag, len(chosen))
	l.viewed = nil
	for _, c := range chosen {
		l.consumers[c.key] = c
		c.peak = max(c.peak*peakDecay, float64(c.lag))
		if c.history == nil {
			c.history = &series{}
		}
		if !report[c.key.stream].Overdue { // a stuck replica leaves a gap in the chart
			c.history.Add(now.Unix(), float64(c.lag))
		}
	}
}

// choose returns the consumers to record: those that somebody views, and then those with the most lag.
func (l *lagRecorder) choose(now time.Time, report lag.Report) (list []*consumerLag) {
	lowestPeak := math.Inf(1)
	for key, c := range l.consumers {
		if measured, ok := report[key.stream].Find(key.consumerName); ok {
			c.lag = measured.Messages
			list = append(list, c)
			if c.viewed.IsZero() {
				lowestPeak = min(lowestPeak, c.peak)
			}
		}
	}
	hasRoom := len(list) < consumersMax
	for id, result := range report {
		for i := range result.Consumers {
			c := &result.Consumers[i]
			key := consumerKey{id, c.Name}
			// A newcomer needs twice the lag of the one it replaces, so similar consumers don't take turns.
			peak := float64(c.Messages)/2 - 1
			if eligible := hasRoom || peak > lowestPeak || l.viewed[key]; eligible && l.consumers[key] == nil {
				list = append(list, &consumerLag{key: key, lag: c.Messages, peak: peak})
			}
		}
	}
	for _, c := range list {
		if l.viewed[c.key] {
			c.viewed = now
		} else if now.Sub(c.viewed) > watchedFor {
			c.viewed = time.Time{}
		}
	}
	slices.SortFunc(list, func(a, b *consumerLag) int { return cmp.Or(b.viewed.Compare(a.viewed), cmp.Compare(b.peak, a.peak)) })
	return list[:min(len(list), consumersMax)]
}

// history returns a consumer's lag, and has it recorded from now on. For an empty reference,
// it returns the worst lag among the stream's recorded consumers.
func (l *lagRecorder) history(key consumerKey, span span, now int64) []point {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.viewed == nil {
		l.viewed = map[consumerKey]bool{}
	}
	if len(l.viewed) < consumersMax {
		l.viewed[key] = true
	}
	worst := map[int64]float32{}
	for other, c := range l.consumers {
		if other == key || key.consumerName == "" && other.stream == key.stream {
			for _, p := range c.history.Points(span, now) {
				worst[p.Time] = max(worst[p.Time], p.Value)
			}
		}
	}
	points := make([]point, 0, len(worst))
	for _, t := range slices.Sorted(maps.Keys(worst)) {
		points = append(points, point{Time: t, Value: worst[t]})
	}
	return points
}
