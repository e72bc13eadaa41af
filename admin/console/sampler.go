package console

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/lag"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
)

const (
	// recordedMax bounds the streams with a history. Each takes up to 35 kB.
	recordedMax = 200
	// watchedFor is how long a stream or a consumer keeps its history after somebody has viewed it.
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
	rate    lag.PublishRate
	busy    float64 // a decaying sum of rates
	watched time.Time
	history *series // nil unless the stream is among the recorded ones
}

func newSampler(parts admin.Parts) *sampler { return &sampler{parts: parts, sampled: time.Now()} }

func (s *sampler) sample(now time.Time) {
	stats := s.parts.Broker.Stats()
	s.mu.Lock()
	defer s.mu.Unlock()
	seconds := max(now.Sub(s.sampled), time.Millisecond).Seconds()
	s.published.Add(now.Unix(), float64(stats.Published-s.lastPublished)/seconds)
	s.delivered.Add(now.Unix(), float64(stats.Delivered-s.lastDelivered)/seconds)
	s.sampled = now
	s.lastPublished = stats.Published
	s.lastDelivered = stats.Delivered

	s.followCatalog()
	var active []*streamRate
	for id, stream := range s.streams {
		if replica, ok := s.parts.Replicas.Running.Replica(id); ok {
			stream.sample(replica, now)
		}
		if stream.busy > 0 || !stream.watched.IsZero() || stream.history != nil {
			active = append(active, stream)
		}
	}
	for _, stream := range chooseRecorded(active) {
		stream.history.Add(now.Unix(), stream.rate.PerSecond)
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
	s.view = view
	s.streams = led
}

// chooseRecorded gives a history to the watched streams, and then to the busiest. It returns them.
func chooseRecorded(streams []*streamRate) []*streamRate {
	slices.SortFunc(streams, func(a, b *streamRate) int { return cmp.Or(b.watched.Compare(a.watched), cmp.Compare(b.busy, a.busy)) })
	for i, stream := range streams {
		if i >= recordedMax {
			stream.history = nil
			stream.busy = stream.rate.PerSecond
		} else if stream.history == nil {
			stream.history = &series{}
		}
	}
	return streams[:min(len(streams), recordedMax)]
}

func (r *streamRate) sample(replica *replication.Replica, now time.Time) {
	r.rate = r.rate.Sample(replica, now)
	r.busy = r.busy*busyDecay + r.rate.PerSecond
	if now.Sub(r.watched) > watchedFor {
		r.watched = time.Time{}
	}
}

// rate returns the messages per second that a stream has committed recently.
func (s *sampler) rate(id chunk.Incarnation) float64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if stream := s.streams[id]; stream != nil {
		return stream.rate.PerSecond
	}
	return 0
}

func (s *sampler) nodeHistory(span span) chart {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now().Unix()
	return chart{span, now, map[string][]point{"published": s.published.Points(span, now), "delivered": s.delivered.Points(span, now)}}
}

// streamHistory returns a stream's rates and marks the stream as watched.
func (s *sampler) streamHistory(id chunk.Incarnation, span span, now int64) []point {
	s.mu.Lock()
	defer s.mu.Unlock()
	history := &series{}
	if found := s.streams[id]; found != nil {
		found.watched = time.Now()
		history = cmp.Or(found.history, history)
	}
	return history.Points(span, now)
}

func spanOf(r *admin.Request) (span, error) {
	for _, span := range spans {
		if name := r.Query("span"); name == "" || name == span.Name {
			return span, nil
		}
	}
	return span{}, fmt.Errorf("%w: span must be 10m, 1h or 24h", admin.ErrBadQuery)
}
