package lag

import (
	"cmp"
	"slices"
	"time"

	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
)

const (
	// readsMax bounds the disk reads of a round. With 20,000 consumers that all move and all
	// lag, each is measured in every tenth round.
	readsMax = 2000
	// stepTimeout bounds the wait for the replicas, and then the time for starting reads.
	stepTimeout = 500 * time.Millisecond
)

// Replica is the part of a replication.Replica that waits for a turn or for the disk.
type Replica interface {
	BeginTracked(answer func(*replication.Tracked, error))
	TimestampAt(chunk.Offset) (at chunk.Timestamp, until chunk.Offset, ok bool, err error)
}

// Stream is a stream that this node leads. Its readable messages are First to Next-1.
type Stream struct {
	ID          chunk.Incarnation
	Replica     Replica
	First, Next chunk.Offset
	// Expected are references that should read the stream. One without a stored offset has read nothing.
	Expected []string
}

// Consumer is the lag of one stored offset.
type Consumer struct {
	Reference string
	Messages  uint64 // committed after the stored offset, including deleted ones
	AgeMS     uint64 // of the first unread message that the stream still has
	AgeKnown  bool

	unread   chunk.Offset // that message
	span     span         // the last one that was read for this consumer
	measured uint64       // the last round that computed AgeMS, or tried to
}

// A span is a range of offsets that share a timestamp.
type span struct {
	from, until chunk.Offset
	at          chunk.Timestamp
}

func (s span) holds(o chunk.Offset) bool { return s.from <= o && o < s.until }

// Report has the consumers of each stream, sorted by reference. It must not be changed.
type Report map[chunk.Incarnation][]Consumer

// A Meter remembers its last round. The zero value is ready. It is not safe for concurrent use.
type Meter struct {
	round   uint64
	streams map[chunk.Incarnation]*state
}

type state struct {
	Stream
	round     uint64                    // the last one that included the stream
	answer    chan *replication.Tracked // nil is sent if the replica refuses
	asked     bool                      // an answer is due; a stuck replica is not asked again
	now       chunk.Timestamp           // the leader's time of the last answer
	lastRead  span
	consumers []Consumer
}

// A lookup is a consumer that needs a timestamp from the disk.
type lookup struct {
	stream   *state
	consumer *Consumer
}

// Measure runs one round, and forgets the streams that are not given. A replica that does not
// answer in time keeps its previous result. Measure blocks if a read from the disk does.
func (m *Meter) Measure(streams []Stream) Report {
	m.round++
	m.ask(streams)
	late := make(chan struct{})
	defer time.AfterFunc(stepTimeout, func() { close(late) }).Stop()
	report := make(Report, len(streams))
	var lookups []lookup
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

func (m *Meter) ask(streams []Stream) {
	if m.streams == nil {
		m.streams = map[chunk.Incarnation]*state{}
	}
	for _, stream := range streams {
		s := m.streams[stream.ID]
		if s == nil || s.Replica != stream.Replica {
			s = &state{answer: make(chan *replication.Tracked, 1)}
			m.streams[stream.ID] = s
		}
		s.Stream, s.round = stream, m.round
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

func (s *state) await(late <-chan struct{}) (*replication.Tracked, bool) {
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

func byReference(a, b Consumer) int { return cmp.Compare(a.Reference, b.Reference) }

// recall returns a consumer as the last round left it, or a new one.
func recall(before []Consumer, reference string) Consumer {
	c := Consumer{Reference: reference}
	if at, found := slices.BinarySearchFunc(before, c, byReference); found {
		return before[at]
	}
	return c
}

// update replaces the consumers, and appends those whose age it can't tell from memory.
func (s *state) update(tracked *replication.Tracked, lookups []lookup) []lookup {
	if tracked == nil {
		s.consumers = nil
		return lookups
	}
	before := s.consumers
	s.now, s.consumers = tracked.Time, make([]Consumer, len(tracked.Offsets))
	for i, o := range tracked.Offsets {
		c := recall(before, o.Ref)
		c.Messages = 0
		if o.Offset < s.Next { // a client may store any number
			c.Messages, c.unread = uint64(s.Next-1-o.Offset), max(o.Offset+1, s.First)
		}
		s.consumers[i] = c
	}
	for _, reference := range s.Expected {
		c := recall(before, reference)
		c.Messages, c.unread = uint64(s.Next-min(s.First, s.Next)), s.First
		s.consumers = append(s.consumers, c)
	}
	slices.SortStableFunc(s.consumers, byReference) // a stored offset comes first, and stays
	s.consumers = slices.CompactFunc(s.consumers, func(a, b Consumer) bool { return a.Reference == b.Reference })
	for i := range s.consumers {
		switch c := &s.consumers[i]; {
		case c.Messages == 0:
			c.AgeMS, c.AgeKnown, c.measured = 0, true, s.round
		case c.span.holds(c.unread):
			s.setAge(c, c.span)
		default:
			lookups = append(lookups, lookup{s, c})
		}
	}
	return lookups
}

// setAge computes a consumer's age. The age is unknown if the span lacks its unread message.
func (s *state) setAge(c *Consumer, from span) {
	c.span, c.measured, c.AgeKnown, c.AgeMS = from, s.round, from.holds(c.unread), 0
	if c.AgeKnown {
		c.AgeMS = uint64(max(s.now-from.at, 0))
	}
}

// readTimestamps serves the consumers that have waited longest first. Among those it follows the
// order of the log, so that neighbours share a read.
func readTimestamps(lookups []lookup) {
	slices.SortFunc(lookups, func(a, b lookup) int {
		return cmp.Or(cmp.Compare(a.consumer.measured, b.consumer.measured), cmp.Compare(a.consumer.unread, b.consumer.unread))
	})
	reads, begin := 0, time.Now()
	for _, l := range lookups {
		s, c := l.stream, l.consumer
		if !s.lastRead.holds(c.unread) {
			if reads == readsMax || time.Since(begin) > stepTimeout {
				continue
			}
			reads++
			if at, until, ok, err := s.Replica.TimestampAt(c.unread); ok && err == nil {
				s.lastRead = span{c.unread, until, at}
			}
		}
		s.setAge(c, s.lastRead)
	}
}
