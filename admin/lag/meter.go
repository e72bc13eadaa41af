package lag

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
)

const (
	// readsMax bounds the disk reads of a round. With 20,000 consumers that all move and all
	// lag, each is measured in every tenth round.
	readsMax = 2000
	// stepTimeout bounds the wait for the replicas, the time for starting reads, and the wait for the bucket.
	stepTimeout = 500 * time.Millisecond
	// looksMax bounds the streams that a sample looks at. Those that have waited longest go first.
	looksMax = 500
	// consumersPerSample bounds a sample's average work for one stream. A stream with more consumers skips samples.
	consumersPerSample = 1000
)

// A Meter measures streams in rounds. A round forgets the streams that are not given, and blocks if a
// read from the disk does. The zero value is ready. It is not safe for concurrent use.
type Meter struct {
	round   uint64
	streams map[chunk.Incarnation]*meteredStream
}

type meteredStream struct {
	measurement
	answer chan *replication.Tracked // nil unless a request is pending; carries nil for a refusal
	token  replication.ChangeToken   // at the last request; zero if the next sample must ask again
	due    uint64                    // the first round in which a sample may look at the stream again
}

// Measure runs a full round.
func (m *Meter) Measure(streams []Stream) Report {
	lookups := ask(m.begin(streams), true)
	read(lookups, readBudget(), true)
	awaitBucket(lookups)
	return m.report()
}

// Sample runs a round that is cheap enough for every second. It asks a bounded number of streams, and
// only if they have changed. It reads no timestamps, so the report's ages are out of date.
func (m *Meter) Sample(streams []Stream) Report {
	due := slices.DeleteFunc(m.begin(streams), func(s *meteredStream) bool { return s.due > m.round })
	slices.SortFunc(due, func(a, b *meteredStream) int { return cmp.Compare(a.due, b.due) })
	read(ask(due[:min(len(due), looksMax)], false), readBudget(), false)
	return m.report()
}

func readBudget() (mayRead func() bool) {
	reads := 0
	begin := time.Now()
	return func() bool {
		reads++
		return reads <= readsMax && time.Since(begin) <= stepTimeout
	}
}

// begin starts a round, and returns the state of its streams.
func (m *Meter) begin(streams []Stream) []*meteredStream {
	m.round++
	if m.streams == nil {
		m.streams = map[chunk.Incarnation]*meteredStream{}
	}
	list := make([]*meteredStream, len(streams))
	for i, stream := range streams {
		s := m.streams[stream.ID]
		if s == nil || s.Replica != stream.Replica {
			s = &meteredStream{}
			m.streams[stream.ID] = s
		}
		if !maps.Equal(s.Subscribed, stream.Subscribed) || !slices.Equal(s.Expected, stream.Expected) || s.Copying != stream.Copying || s.Start != stream.Start {
			s.token = replication.ChangeToken{}
		}
		s.Stream = stream
		s.round = m.round
		list[i] = s
	}
	maps.DeleteFunc(m.streams, func(_ chunk.Incarnation, s *meteredStream) bool { return s.round != m.round })
	return list
}

func (m *Meter) report() Report {
	report := Report{}
	for id, s := range m.streams {
		if len(s.Consumers) > 0 {
			report[id] = s.Result
		}
	}
	return report
}

// ask updates streams from their replicas. A replica that does not answer in time keeps its previous result.
func ask(streams []*meteredStream, evenUnchanged bool) (lookups []lookup) {
	streams = slices.DeleteFunc(streams, func(s *meteredStream) bool { return !s.request(evenUnchanged) })
	late := make(chan struct{})
	defer time.AfterFunc(stepTimeout, func() { close(late) }).Stop()
	for _, s := range streams {
		lookups = append(lookups, s.await(late)...)
	}
	return lookups
}

// request reports whether it has asked the replica. A stuck replica is not asked again.
func (s *meteredStream) request(evenUnchanged bool) bool {
	s.due = s.round + 1
	if s.answer != nil && len(s.answer) == 0 {
		return false
	}
	current := s.Replica.ChangeToken()
	if current == s.token && !s.Overdue && !evenUnchanged {
		return false
	}
	s.token = current
	stats := s.Replica.Stats()
	s.extent = extentOf(&stats)
	if stats.Tracking.Offsets+stats.PendingOffsets+len(s.Subscribed)+len(s.Expected) == 0 {
		s.Result = Result{}
		return false
	}
	answer := make(chan *replication.Tracked, 1) // an answer that has missed its round is out of date
	s.answer = answer
	s.Replica.BeginTracked(func(t *replication.Tracked, _ error) { answer <- t })
	return true
}

func (s *meteredStream) await(late <-chan struct{}) []lookup {
	if len(s.answer) > 0 {
		late = nil // another replica may have used up the time
	}
	select {
	case tracked := <-s.answer:
		s.answer = nil
		s.Overdue = false
		if tracked != nil {
			s.due += uint64(len(tracked.Offsets) / consumersPerSample)
			return s.update(s.positions(tracked), tracked.Time)
		}
		s.Result = Result{}
		s.token = replication.ChangeToken{}
	case <-late:
		s.Overdue = true
	}
	return nil
}
