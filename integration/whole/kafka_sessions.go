package whole

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The files kafka_sessions*.go check K26. franz-go's readers and members use fetch sessions too, but only as intended.

// sessionVersionMin is the first version of Fetch with sessions.
const sessionVersionMin = 7

// clientSession is a client's side of a fetch session. The zero value asks for a new one.
type clientSession struct {
	id, epoch int32
	named     map[topicPartition]int64 // the positions that the broker has
}

// request names the positions that have moved, and forgets the partitions that are not given.
func (s *clientSession) request(limits fetchLimits, from ...partitionOffset) *kmsg.FetchRequest {
	before := s.named
	s.named = map[topicPartition]int64{}
	var moved []partitionOffset
	for _, at := range from {
		if offset, known := before[at.partition]; !known || offset != at.offset {
			moved = append(moved, at)
		}
		s.named[at.partition] = at.offset
	}
	q := limits.request(moved...)
	q.Version = sessionVersionMin
	q.SessionID = s.id
	q.SessionEpoch = s.epoch
	for p := range before {
		if _, stays := s.named[p]; !stays {
			q.ForgottenTopics = append(q.ForgottenTopics, kmsg.FetchRequestForgottenTopic{Topic: p.topic, Partitions: []int32{p.number}})
		}
	}
	return q
}

// accept begins anew unless the answer continues the session.
func (s *clientSession) accept(a *kmsg.FetchResponse) {
	s.id = a.SessionID
	s.epoch++
	if a.ErrorCode != 0 || a.SessionID == 0 {
		*s = clientSession{}
	}
}

// sessionReader reads the first partitions in a session, and does all to it that a client or a network can. It reaches
// any node, as behind one address. Once the run is finishing it behaves, so that no new session hides a stall.
type sessionReader struct {
	*kafkaReader
	conn    *kafkaConn
	session clientSession
	isNew   bool // the connection has no session
}

func (k *kafkaApp) startSessionReader() {
	r := &sessionReader{kafkaReader: &kafkaReader{app: k, group: "the reader with a session"}}
	k.readers = append(k.readers, r.kafkaReader)
	go func() {
		for ; ; time.Sleep(pollEvery) {
			r.conn = k.dialAnyNode()
			r.isNew = true
			for r.poll() {
				time.Sleep(rand.N(k.idlePace()))
			}
			r.conn.Close()
		}
	}()
}

// poll reports whether the connection goes on.
func (r *sessionReader) poll() bool {
	k := r.app
	happens := func(oneIn int, event string) bool {
		if k.finishing.Load() || r.session.id == 0 || rand.IntN(oneIn) > 0 {
			return false
		}
		k.events.add(event, 1)
		return true
	}
	var from []partitionOffset
	for number := range int32(firstPartitions) {
		if !happens(12, "partitions forgotten by a session") {
			from = append(from, kafkaPartition(number).at(r.reached[number].Load()))
		}
	}
	q := drawVersion(r.session.request(usualLimits, from...))
	var want error
	switch {
	case r.isNew && q.SessionID != 0:
		want = kerr.FetchSessionIDNotFound
	case happens(16, "sessions replaced by another"):
		if _, err := r.conn.request(new(clientSession).request(fetchLimits{}, kafkaPartition(0).at(0))); err != nil {
			return false
		}
		want = kerr.FetchSessionIDNotFound
	case happens(10, "reordered requests of a session"):
		early := *q
		early.SessionEpoch++
		if _, ok := r.ask(&early, kerr.InvalidFetchSessionEpoch); !ok {
			return false
		}
	case happens(16, "lost answers of a session"):
		_ = r.conn.send(q) // the connection ends anyway
		return false
	}
	r.isNew = false
	a, ok := r.ask(q, want)
	if !ok {
		return false
	}
	r.session.accept(a)
	if !happens(8, "dropped records of a session") {
		r.take(a, from)
	}
	return true
}

// ask fails the run unless the whole answer has an error, which may be nil.
func (r *sessionReader) ask(q *kmsg.FetchRequest, want error) (_ *kmsg.FetchResponse, answered bool) {
	answer, err := r.conn.request(q)
	if errors.Is(err, errBadAnswer) {
		r.app.fail("K26: %v", err)
	}
	if err != nil {
		return nil, false
	}
	a := answer.(*kmsg.FetchResponse)
	if got := kerr.ErrorForCode(a.ErrorCode); !errors.Is(got, want) {
		r.app.fail("K26: a Fetch in epoch %d of its session gets the error %v, not %v", q.SessionEpoch, got, want)
	}
	return a, true
}

func (r *sessionReader) take(a *kmsg.FetchResponse, from []partitionOffset) {
	for _, t := range a.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			asked := slices.IndexFunc(from, func(at partitionOffset) bool { return at.partition.number == p.Partition })
			if asked < 0 || p.ErrorCode == kerr.OffsetOutOfRange.Code {
				r.app.fail("K26: a session at %v gets partition %d with the code %d", from, p.Partition, p.ErrorCode)
				return
			}
			at := from[asked]
			got, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: at.offset}, p, decompressor, nil)
			for _, record := range got.Records {
				r.read(record, at)
				at.offset++
			}
			r.app.events.add("records in a session", len(got.Records))
		}
	}
}
