package console

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
)

const (
	// recordedMax bounds the streams with a history. Each takes up to 45 kB.
	recordedMax = 200
	// watchedFor is how long a stream's lag is recorded after somebody has viewed it. Reading
	// the lag takes a turn of the replica, so other streams are spared.
	watchedFor = 10 * time.Minute
	// busyDecay makes a stream's activity count half after about a minute.
	busyDecay = 0.99
)

// chart holds named series over one span.
type chart struct {
	Span   span               `json:"span"`
	Now    int64              `json:"now"`
	Series map[string][]point `json:"series"`
}

// A sampler records the rates of this node and of the streams that it leads.
type sampler struct {
	parts admin.Parts

	mu                           sync.Mutex // guards the fields below
	sampled                      time.Time
	published, delivered         series
	lastPublished, lastDelivered uint64
	view                         *catalog.State // from which streams was built
	streams                      map[chunk.Incarnation]*streamRate
}

type streamRate struct {
	next    chunk.Offset // the end of the stream at the previous sample
	started bool         // next is valid
	rate    float64      // messages per second
	busy    float64      // a decaying sum of rates
	watched time.Time
	history *streamSeries // nil unless the stream is among the recorded ones
}

type streamSeries struct {
	published, lag series
	asking         atomic.Bool                 // the replica has yet to report the lag
	lastLag        atomic.Pointer[offsetRange] // nil unless a report awaits the next sample
}

func newSampler(parts admin.Parts) *sampler { return &sampler{parts: parts, sampled: time.Now()} }

func (s *sampler) sample(now time.Time) {
	stats := s.parts.Broker.Stats()
	s.mu.Lock()
	defer s.mu.Unlock()
	seconds := max(now.Sub(s.sampled), time.Millisecond).Seconds()
	s.published.Add(now.Unix(), float64(stats.Published-s.lastPublished)/seconds)
	s.delivered.Add(now.Unix(), float64(stats.Delivered-s.lastDelivered)/seconds)
	s.sampled, s.lastPublished, s.lastDelivered = now, stats.Published, stats.Delivered

	s.followCatalog()
	var active []*streamRate
	for id, stream := range s.streams {
		if replica, ok := s.parts.Replicas.Running.Replica(id); ok {
			stream.sample(replica, now, seconds)
		}
		if stream.busy > 0 || !stream.watched.IsZero() || stream.history != nil {
			active = append(active, stream)
		}
	}
	for _, stream := range chooseRecorded(active) {
		stream.history.published.Add(now.Unix(), stream.rate)
	}
}

// followCatalog keeps an entry for each stream that this node leads.
func (s *sampler) followCatalog() {
	view := s.parts.Cluster.View()
	if view == s.view {
		return
	}
	led := map[chunk.Incarnation]*streamRate{}
	for stream := range view.Streams() {
		if string(stream.Leader.Node) == s.parts.Config.NodeName {
			led[stream.Incarnation] = cmp.Or(s.streams[stream.Incarnation], &streamRate{})
		}
	}
	s.view, s.streams = view, led
}

// chooseRecorded gives a history to the watched streams, and then to the busiest. It returns them.
func chooseRecorded(streams []*streamRate) []*streamRate {
	slices.SortFunc(streams, func(a, b *streamRate) int { return cmp.Or(b.watched.Compare(a.watched), cmp.Compare(b.busy, a.busy)) })
	for i, stream := range streams {
		if i >= recordedMax {
			stream.history, stream.busy = nil, stream.rate
		} else if stream.history == nil {
			stream.history = &streamSeries{}
		}
	}
	return streams[:min(len(streams), recordedMax)]
}

func (r *streamRate) sample(replica *replication.Replica, now time.Time, seconds float64) {
	commit, next := replica.Committed()
	if r.rate = 0; r.started && next > r.next {
		r.rate = float64(replica.Count(r.next, next)) / seconds
	}
	r.next, r.started, r.busy = next, commit > 0, r.busy*busyDecay+r.rate
	switch {
	case r.watched.IsZero():
	case now.Sub(r.watched) > watchedFor:
		r.watched = time.Time{}
	case r.history != nil:
		r.history.sampleLag(replica, now, next)
	}
}

type offsetRange struct{ from, to chunk.Offset }

// sampleLag records the replica's previous report and asks for another. It never waits for a turn.
func (h *streamSeries) sampleLag(replica *replication.Replica, now time.Time, next chunk.Offset) {
	if unread := h.lastLag.Swap(nil); unread != nil {
		h.lag.Add(now.Unix(), float64(replica.Count(unread.from, unread.to)))
	}
	if h.asking.Swap(true) {
		return
	}
	replica.BeginTracked(func(tracked *replication.Tracked, err error) {
		defer h.asking.Store(false)
		if err != nil {
			return
		}
		var worst uint64
		for _, stored := range tracked.Offsets {
			worst = max(worst, admin.Unread(stored.Offset, next))
		}
		h.lastLag.Store(&offsetRange{next - chunk.Offset(worst), next})
	})
}

// rate returns the messages per second that a stream has committed recently.
func (s *sampler) rate(id chunk.Incarnation) float64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if stream := s.streams[id]; stream != nil {
		return stream.rate
	}
	return 0
}

func (s *sampler) nodeHistory(span span) chart {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now().Unix()
	return chart{span, now, map[string][]point{"published": s.published.Points(span, now), "delivered": s.delivered.Points(span, now)}}
}

// streamHistory returns a stream's history and marks the stream as watched.
func (s *sampler) streamHistory(r *admin.Request, stream *catalog.Stream, _ *replication.Replica) (any, error) {
	span, err := spanOf(r)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	series, now := &streamSeries{}, time.Now().Unix()
	if found := s.streams[stream.Incarnation]; found != nil {
		found.watched, series = time.Now(), cmp.Or(found.history, series)
	}
	return chart{span, now, map[string][]point{"published": series.published.Points(span, now), "lag": series.lag.Points(span, now)}}, nil
}

func spanOf(r *admin.Request) (span, error) {
	for _, span := range spans {
		if name := r.Query("span"); name == "" || name == span.Name {
			return span, nil
		}
	}
	return span{}, fmt.Errorf("%w: span must be 10m, 1h or 24h", admin.ErrBadQuery)
}
