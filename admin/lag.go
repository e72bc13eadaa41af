package admin

import (
	"cmp"
	"slices"
	"time"

	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

// This file measures how far the stored offsets of many streams are behind, cheaply enough for
// every scrape.
//
// The lag in messages comes from memory. The lag in time needs the timestamp of the first
// unread message, which is on disk. A lagMeter avoids most of those reads:
//
//   - A consumer that has read everything needs none.
//   - A committed chunk never changes, so its timestamp is kept while a consumer stays in it.
//   - Consumers that wait in the same chunk share a read.
//   - One round reads at most readsMax timestamps. The other consumers keep their previous
//     lag in time, and go first in the next round.
//
// In a stream with offset gaps (holes), the lag in messages needs a read too. The same rules apply to it.

const (
	// readsMax bounds the disk reads of a round. With 20,000 consumers that all move and all
	// lag, each is measured in every tenth round.
	readsMax = 2000
	// stepTimeout bounds the wait for the replicas, and then the time for starting reads.
	stepTimeout = 500 * time.Millisecond
)

// lagReplica is the part of a replication.Replica that waits for the replica's event loop or for the disk.
type lagReplica interface {
	BeginTracked(answer func(*replication.Tracked, error))
	TimestampAt(chunk.Offset) (at chunk.Timestamp, until chunk.Offset, ok bool, err error)
	Count(from, to chunk.Offset) uint64
}

// lagStream is a stream that this node leads. Its readable messages are First to Next-1.
type lagStream struct {
	ID          chunk.Incarnation
	Replica     lagReplica
	First, Next chunk.Offset
	Holes       uint64 // offsets between them without a message
	// Skips are the offset gaps that the catalog knows. They are subtracted at once, because they are
	// too large to show as lag even for one round.
	Skips chunk.Holes
	// Expected are the consumers of the super streams that have the stream as a partition.
	Expected   SuperConsumers
	Subscribed Positions
	Sizes      *retention.Sizes // nil without a limit on size
}

// lagConsumer is the lag of one consumer.
type lagConsumer struct {
	Reference string
	Messages  uint64 // unread, and still in the stream
	AgeMS     uint64 // of the first unread message that the stream still has
	AgeKnown  bool
	Expired   uint64             // see Reference.ExpiredTotal
	Backlog   *retention.Backlog // nil without a limit on size, or without lag

	unread   chunk.Offset // that message, if Messages is above 0
	span     lagSpan      // the last one that was read for this consumer
	measured uint64       // the last round that computed AgeMS, or tried to
	holes    lagHoles
}

// lagHoles caches the number of unused offsets after a consumer's position. It is valid while its key is
// unchanged.
type lagHoles struct {
	key   holesKey
	count uint64
}

type holesKey struct {
	first, unread chunk.Offset
	all           uint64
}

func (s *lagStream) holesKey(c *lagConsumer) holesKey { return holesKey{s.First, c.unread, s.Holes} }

// knowsHoles reports whether the consumer's count of holes is up to date.
func (s *lagStream) knowsHoles(c *lagConsumer) bool {
	return s.Holes == 0 || c.holes.key == s.holesKey(c)
}

// countHoles reads the number of holes after a consumer, and corrects its lag.
func (s *lagStream) countHoles(c *lagConsumer) {
	offsets := c.Messages + c.holes.count
	c.holes = lagHoles{s.holesKey(c), uint64(s.Next-c.unread) - s.Replica.Count(c.unread, s.Next)}
	c.Messages = offsets - c.holes.count
}

// A lagSpan is a range of offsets that share a timestamp.
type lagSpan struct {
	from, until chunk.Offset
	at          chunk.Timestamp
	// bound marks an empty span with the time of an older message. It stands in until the bucket answers.
	bound bool
}

func (s lagSpan) holds(o chunk.Offset) bool { return s.from <= o && o < s.until }

// lagReport has the consumers of each stream, sorted by name. It must not be changed.
type lagReport map[chunk.Incarnation][]lagConsumer

// A lagMeter remembers its last round. The zero value is ready. It is not safe for concurrent use.
type lagMeter struct {
	round   uint64
	streams map[chunk.Incarnation]*lagState
}

type lagState struct {
	lagStream
	round     uint64                    // the last one that included the stream
	answer    chan *replication.Tracked // nil is sent if the replica refuses
	asked     bool                      // an answer is due; a stuck replica is not asked again
	now       chunk.Timestamp           // the leader's time of the last answer
	lastRead  lagSpan
	consumers []lagConsumer
}

// A lagLookup is a consumer that needs a timestamp from the disk.
type lagLookup struct {
	stream   *lagState
	consumer *lagConsumer
}

// Measure runs one round, and forgets the streams that are not given. A replica that does not
// answer in time keeps its previous result. Measure blocks if a read from the disk does.
func (m *lagMeter) Measure(streams []lagStream) lagReport {
	m.round++
	m.ask(streams)
	late := make(chan struct{})
	defer time.AfterFunc(stepTimeout, func() { close(late) }).Stop()
	report := make(lagReport, len(streams))
	var lookups []lagLookup
	for id, s := range m.streams {
		if s.round != m.round {
			delete(m.streams, id)
			continue
		}
		if tracked, ok := s.await(late); ok {
			s.asked = false
			lookups = s.update(tracked, lookups)
		}
		report[id] = s.consumers
	}
	readTimestamps(lookups)
	return report
}

func (m *lagMeter) ask(streams []lagStream) {
	if m.streams == nil {
		m.streams = map[chunk.Incarnation]*lagState{}
	}
	for _, stream := range streams {
		s := m.streams[stream.ID]
		if s == nil || s.Replica != stream.Replica {
			s = &lagState{answer: make(chan *replication.Tracked, 1)}
			m.streams[stream.ID] = s
		}
		s.lagStream, s.round = stream, m.round
		if s.asked && len(s.answer) > 0 {
			<-s.answer // it missed its round, and is out of date
			s.asked = false
		}
		if !s.asked {
			s.asked = true
			s.Replica.BeginTracked(func(t *replication.Tracked, _ error) { s.answer <- t })
		}
	}
}

func (s *lagState) await(late <-chan struct{}) (*replication.Tracked, bool) {
	if len(s.answer) > 0 {
		late = nil // another replica may have used up the time
	}
	select {
	case tracked := <-s.answer:
		return tracked, true
	case <-late:
		return nil, false
	}
}

func byReference(a, b lagConsumer) int { return cmp.Compare(a.Reference, b.Reference) }

// recallLag returns a consumer as the last round left it, or a new one.
func recallLag(before []lagConsumer, reference string) lagConsumer {
	c := lagConsumer{Reference: reference}
	if at, found := slices.BinarySearchFunc(before, c, byReference); found {
		return before[at]
	}
	return c
}

// update replaces the consumers, and appends those whose age it can't tell from memory.
func (s *lagState) update(tracked *replication.Tracked, lookups []lagLookup) []lagLookup {
	if tracked == nil {
		s.consumers = nil
		return lookups
	}
	before := s.consumers
	s.now = tracked.Time
	s.consumers = nil
	for _, p := range positionsOf(tracked, s.Subscribed, s.Expected, s.First, s.Skips) {
		c := recallLag(before, p.reference)
		c.unread = min(max(p.offset, s.First), s.Next)
		c.Messages = uint64(s.Next - c.unread)
		c.Expired = p.expiredTotal
		s.setBacklog(&c)
		s.consumers = append(s.consumers, c)
	}
	slices.SortFunc(s.consumers, byReference)
	for i := range s.consumers {
		c := &s.consumers[i]
		if c.holes.count = min(c.holes.count, s.Holes); c.holes.count >= c.Messages {
			c.holes = lagHoles{} // the consumer has passed them
		}
		if c.Messages > 0 && !s.knowsHoles(c) {
			c.holes.count = max(c.holes.count, s.Skips.Between(c.unread, s.Next))
		}
		switch c.Messages -= c.holes.count; {
		case c.Messages == 0:
			c.AgeMS, c.AgeKnown, c.measured = 0, true, s.round
		case c.span.holds(c.unread) && s.knowsHoles(c):
			s.setAge(c, c.span)
		default:
			lookups = append(lookups, lagLookup{s, c})
		}
	}
	return lookups
}

// setBacklog computes a consumer's lag in bytes. It keeps the previous one while the bucket has not answered.
func (s *lagState) setBacklog(c *lagConsumer) {
	if s.Sizes == nil || c.Messages == 0 {
		c.Backlog = nil
	} else if backlog, ok := s.Sizes.Backlog(c.unread); ok {
		c.Backlog = &backlog
	}
}

// setAge computes a consumer's age. The age is unknown if the span lacks its unread message, unless it is a bound.
func (s *lagState) setAge(c *lagConsumer, from lagSpan) {
	c.span = from
	c.measured = s.round
	c.AgeKnown = from.holds(c.unread) || from.bound
	c.AgeMS = 0
	if c.AgeKnown {
		c.AgeMS = uint64(max(s.now-from.at, 0))
	}
}

// readTimestamps serves the consumers that have waited longest first. Among those it follows the
// order of the log, so that neighbours share a read.
func readTimestamps(lookups []lagLookup) {
	slices.SortFunc(lookups, func(a, b lagLookup) int {
		return cmp.Or(cmp.Compare(a.consumer.measured, b.consumer.measured), cmp.Compare(a.consumer.unread, b.consumer.unread))
	})
	reads, begin := 0, time.Now()
	mayRead := func() bool {
		reads++
		return reads <= readsMax && time.Since(begin) <= stepTimeout
	}
	for _, l := range lookups {
		s, c := l.stream, l.consumer
		if !s.knowsHoles(c) {
			if !mayRead() {
				continue
			}
			s.countHoles(c)
		}
		if !s.lastRead.holds(c.unread) {
			if !mayRead() {
				continue
			}
			s.lastRead = lagSpan{}
			if at, until, ok, err := s.Replica.TimestampAt(c.unread); ok && err == nil {
				s.lastRead = lagSpan{from: c.unread, until: until, at: at, bound: until <= c.unread}
			}
		}
		s.setAge(c, s.lastRead)
	}
}
