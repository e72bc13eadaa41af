package console

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file records the lag of stored offsets all the time, so that a chart shows how a delay began.
//
// Reading a stream's offsets needs a request to its replica's event loop. A round therefore asks only streams
// that have changed, and takes the answers in a later round. In between, a lag keeps its value.

const (
	// consumersMax bounds the stored offsets with a history. Each takes up to 35 kB.
	consumersMax = 500
	// looksMax bounds the streams that a round looks at. Those that have waited longest go first.
	looksMax = 500
	// offsetsPerRound bounds the average work for one stream. A stream with more stored offsets than this
	// skips rounds.
	offsetsPerRound = 1000
	// peakDecay halves a consumer's peak lag in about ten minutes, so its history is kept for a while after
	// it catches up.
	peakDecay = 0.999
)

// lagSource is the part of a replication.Replica that a lagRecorder uses.
type lagSource interface {
	Stats() replication.Stats
	BeginTracked(answer func(*replication.Tracked, error))
	Count(from, to chunk.Offset) uint64
}

type consumerKey struct {
	stream    chunk.Incarnation
	reference string
}

// A lagRecorder keeps the histories of the streams that this node leads. One goroutine calls
// round, which may wait for the disk. Any goroutine may call history.
type lagRecorder struct {
	rounds  int
	streams map[chunk.Incarnation]*lagStream

	mu        sync.Mutex // guards the fields below, and each consumer's history
	consumers map[consumerKey]*consumerLag
	viewed    map[consumerKey]bool // since the last round
}

type lagStream struct {
	source  lagSource
	due     int          // the first round that may look at the stream again
	version version      // the stream's version at the last request for its offsets
	next    chunk.Offset // the end of the stream at that time
	holes   chunk.Holes
	answer  chan *replication.Tracked // nil unless a request is pending; carries nil for a refusal
	stored  map[string]chunk.Offset   // the positions in the answer that has arrived in this round
	known   bool                      // the last request was answered
}

type consumerLag struct {
	key     consumerKey
	lag     uint64
	peak    float64 // the highest lag, reduced by peakDecay
	viewed  time.Time
	history *series // nil for a newcomer
}

// round takes one sample of each recorded consumer. led has the streams that this node leads.
func (l *lagRecorder) round(now time.Time, led map[chunk.Incarnation]lagSource) {
	l.rounds++
	l.follow(led)
	l.mu.Lock()
	before, viewed := l.consumers, l.viewed
	l.viewed = nil
	l.mu.Unlock()

	after := make(map[consumerKey]*consumerLag, len(before))
	for _, c := range l.choose(now, before, viewed) {
		s := l.streams[c.key.stream]
		if offset, ok := s.stored[c.key.reference]; ok {
			c.lag = s.source.Count(offset, s.next)
		}
		c.peak, after[c.key] = max(c.peak*peakDecay, float64(c.lag)), c
	}
	l.mu.Lock()
	for _, c := range after {
		if c.history == nil {
			c.history = &series{}
		}
		if l.streams[c.key.stream].known {
			c.history.Add(now.Unix(), float64(c.lag))
		}
	}
	l.consumers = after
	l.mu.Unlock()
	l.ask()
}

// lagging reports whether a recorded consumer had lag in the last round. Only the caller of round may ask.
func (l *lagRecorder) lagging() bool {
	for _, c := range l.consumers {
		if c.lag > 0 {
			return true
		}
	}
	return false
}

// follow keeps an entry for each stream, and takes the answers that have arrived.
func (l *lagRecorder) follow(led map[chunk.Incarnation]lagSource) {
	if l.streams == nil {
		l.streams = map[chunk.Incarnation]*lagStream{}
	}
	maps.DeleteFunc(l.streams, func(id chunk.Incarnation, s *lagStream) bool { return led[id] != s.source })
	for id, source := range led {
		if l.streams[id] == nil {
			l.streams[id] = &lagStream{source: source}
		}
		l.streams[id].takeAnswer()
	}
}

func (s *lagStream) takeAnswer() {
	if s.stored = nil; s.answer == nil {
		return
	}
	select {
	case tracked := <-s.answer:
		if s.answer, s.known = nil, tracked != nil; s.known {
			s.due += len(tracked.Offsets) / offsetsPerRound
			s.stored = make(map[string]chunk.Offset, len(tracked.Offsets))
			for _, o := range slices.Concat(tracked.Offsets, tracked.Starts) {
				s.stored[o.Ref] = min(max(tracked.Progress[o.Ref].Position(o.Offset), s.version.first), s.next)
			}
		}
	default:
		s.known = false // a stuck replica leaves a gap in the chart
	}
}

// choose returns the consumers to record: those that somebody views, and then those with the most lag.
func (l *lagRecorder) choose(now time.Time, recorded map[consumerKey]*consumerLag, viewed map[consumerKey]bool) (list []*consumerLag) {
	for key, c := range recorded {
		if s := l.streams[key.stream]; s != nil {
			if _, exists := s.stored[key.reference]; exists || s.stored == nil {
				list = append(list, c)
			}
		}
	}
	for id, s := range l.streams {
		for reference, offset := range s.stored {
			if key := (consumerKey{id, reference}); recorded[key] == nil {
				// A newcomer needs twice the lag of the one it replaces, so similar consumers don't take turns.
				list = append(list, &consumerLag{key: key, peak: float64(uint64(s.next-offset)-s.holes.Between(offset, s.next))/2 - 1})
			}
		}
	}
	for _, c := range list {
		if viewed[c.key] {
			c.viewed = now
		} else if now.Sub(c.viewed) > watchedFor {
			c.viewed = time.Time{}
		}
	}
	for key := range viewed {
		if s := l.streams[key.stream]; s != nil && recorded[key] == nil && key.reference != "" {
			s.version = version{} // ask again, to find this consumer
		}
	}
	slices.SortFunc(list, func(a, b *consumerLag) int { return cmp.Or(b.viewed.Compare(a.viewed), cmp.Compare(b.peak, a.peak)) })
	return list[:min(len(list), consumersMax)]
}

// ask looks at the streams that have waited longest, and asks those that have changed.
func (l *lagRecorder) ask() {
	streams := slices.SortedFunc(maps.Values(l.streams), func(a, b *lagStream) int { return cmp.Compare(a.due, b.due) })
	streams = slices.DeleteFunc(streams, func(s *lagStream) bool { return s.answer != nil || s.due > l.rounds })
	for _, s := range streams[:min(len(streams), looksMax)] {
		s.due = l.rounds + 1
		stats := s.source.Stats()
		now := versionOf(&stats)
		if s.known && now == s.version {
			continue
		}
		answer := make(chan *replication.Tracked, 1)
		s.version, s.next, s.answer = now, stats.Next, answer
		s.holes = stats.Holes
		if stats.Tracking.Offsets+stats.PendingOffsets == 0 {
			answer <- &replication.Tracked{}
			continue
		}
		s.source.BeginTracked(func(tracked *replication.Tracked, _ error) { answer <- tracked })
	}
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
		if other == key || key.reference == "" && other.stream == key.stream {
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
