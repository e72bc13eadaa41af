package kafka

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/admission/logins"
)

func newTestSession() *fetchSession {
	return &fetchSession{memory: &charge{account: admission.NewBudget(64 << 20).Open(func() {}), use: admission.Declared}}
}

// adding returns the session's next request, which names some partitions.
func (s *fetchSession) adding(topic string, from, count int) *fetch {
	f := &fetch{session: s.id, sessionEpoch: s.epoch, incremental: s.id != 0}
	for i := range count {
		f.partitions = append(f.partitions, &fetched{topicPartition: topicPartition{topic: topic, partition: int32(from + i)}})
	}
	return f
}

func TestFetchSession_endsAtItsLimits(t *testing.T) {
	for name, c := range map[string]struct {
		topic       string
		step, steps int
	}{
		"partitions": {topic: "orders", step: fetchedMax / 4, steps: 4},
		"bytes":      {topic: strings.Repeat("t", 30_000), step: 1, steps: sessionBytesMax / (nameCopies*30_000 + fetchedBytes)},
	} {
		s := newTestSession()
		for i := range c.steps {
			f := s.adding(c.topic, i*c.step, c.step)
			if s.enter(f, true); f.session == 0 || s.memory.held() != (i+1)*c.step*f.partitions[0].sessionBytes() {
				t.Fatalf("%s: step %d has the session %d, the code %d and %d bytes", name, i, f.session, f.sessionCode, s.memory.held())
			}
		}
		f := s.adding(c.topic, -1, 1)
		if s.enter(f, true); f.sessionCode != fetchSessionIDNotFound || len(f.partitions) > 0 || s.memory.held() != 0 {
			t.Errorf("%s: beyond the limit, the code is %d, and %d bytes stay", name, f.sessionCode, s.memory.held())
		}
	}
}

func TestFetchSession_isDeclinedWithoutMemory(t *testing.T) {
	s := newTestSession()
	f := s.adding("orders", 0, 3)
	if s.enter(f, false); f.session != 0 || f.sessionCode != 0 || len(f.partitions) != 3 || s.memory.held() != 0 {
		t.Errorf("the request has the session %d, the code %d and %d partitions", f.session, f.sessionCode, len(f.partitions))
	}
}

func TestFetchSession_expiresWithItsReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestSession()
		f := s.adding("orders", 0, 1)
		s.enter(f, true)
		f.partitions[0].reader = new(reader)
		s.noteAnswer(f)
		next := s.adding("orders", 0, 0)
		time.Sleep(readerIdleTimeout - time.Second)
		if s.expire(); s.id == 0 {
			t.Fatal("it has expired early")
		}
		time.Sleep(time.Second)
		s.expire()
		if s.enter(next, true); next.sessionCode != fetchSessionIDNotFound || s.memory.held() != 0 {
			t.Errorf("the next request gets the code %d, and %d bytes stay", next.sessionCode, s.memory.held())
		}
	})
}

// Any request takes the connection's wakes, and may move its readers.
func TestFetchSession_checksAllAfterAnotherRequest(t *testing.T) {
	for name, spoil := range map[string]func(*fetch){
		"a wrong epoch":   func(f *fetch) { f.sessionEpoch++ },
		"a wrong id":      func(f *fetch) { f.session = -1 },
		"none of its own": func(f *fetch) { *f = fetch{sessionEpoch: finalEpoch} },
	} {
		s := newTestSession()
		first := s.adding("orders", 0, 1)
		s.enter(first, true)
		s.gather(first, nil, nil, logins.Identity{})
		idle := first.partitions[0]
		idle.reader = new(reader)
		s.noteAnswer(first)

		other := s.adding("orders", 0, 0)
		spoil(other)
		s.enter(other, true)
		s.gather(other, []topicPartition{idle.topicPartition}, nil, logins.Identity{})

		next := s.adding("orders", 0, 0)
		s.enter(next, true)
		if s.gather(next, nil, nil, logins.Identity{}); len(next.partitions) != 1 {
			t.Errorf("after %s, the woken partition is left out", name)
		}
	}
}
