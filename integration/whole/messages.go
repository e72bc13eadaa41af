package whole

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/check"
	"github.com/millrace/millrace/integration/history"
)

// This file checks the other half of M3, that no confirmed message is lost, and M4: each consumer processes
// every confirmed message, and its stored offset is never ahead of the log.

const consumeTimeout = 90 * time.Second

// messageCheckers are the checkers of the torture test that need only publishes and deliveries.
var messageCheckers = []string{"V1", "V2", "V4", "V6", "V7", "V8", "V11"}

func (w *world) checkMessages() {
	l := w.workload
	if l == nil {
		return
	}
	l.finish()
	if why := w.eventually(consumeTimeout, l.publisherAtWork); why != "" {
		w.fail("M5: %s", why)
	}
	consumer := w.eventually(consumeTimeout, l.consumerAtWork)
	h := &history.History{}
	for _, s := range l.streams {
		end := w.logEnd(s)
		w.readAll(s, end)
		h.Streams = append(h.Streams, &history.Stream{Name: s.name})
		h.Replicas = append(h.Replicas, &history.Replica{Stream: s.name, Next: end})
		w.result.Confirmed += int(s.confirmed.Load())
	}
	l.mu.Lock()
	h.Ops = slices.Clone(l.ops)
	l.mu.Unlock()
	for _, result := range check.Only(h, messageCheckers...) {
		if len(result.Findings) > 0 {
			w.fail("M3: %s (%s): %s", result.Claim, result.Checker, result.Findings[0].Text)
		}
	}
	if consumer != "" {
		w.fail("M4: %s", consumer)
	}
	w.checkStoredOffsets()
}

func (l *workload) publisherAtWork() string {
	if err := l.failure.Load(); err != nil {
		return (*err).Error()
	}
	for _, s := range l.streams {
		if !s.finished.Load() {
			return fmt.Sprintf("message %d of %s gets no confirm", s.confirmed.Load()+1, s.name)
		}
	}
	return ""
}

func (l *workload) consumerAtWork() string {
	for _, s := range l.streams {
		if done := s.processed.Load(); done < s.confirmed.Load() {
			return fmt.Sprintf("the consumer of %s has not processed message %d of %d", s.name, done+1, s.confirmed.Load())
		}
	}
	return ""
}

func (w *world) anyMember() *machine {
	return w.where(func(m *machine) bool { return m.removal == staying })[0]
}

// logEnd returns the offset that the next message of a stream would get.
func (w *world) logEnd(s *streamLoad) uint64 {
	var stream struct {
		Next *uint64 `json:"next_offset"`
	}
	why := w.eventually(quorumTimeout, func() string { return w.get(w.anyMember(), "/api/v1/streams/%2F/"+s.name, &stream) })
	if why != "" || stream.Next == nil {
		w.fail("M5: the end of %s is unknown: %s", s.name, why)
	}
	return *stream.Next
}

// readAll reads a stream as a new consumer.
func (w *world) readAll(s *streamLoad, end uint64) {
	ctx, cancel := context.WithTimeout(context.Background(), consumeTimeout)
	defer cancel()
	c := w.workload.connect(s.name)
	defer c.Close()
	_ = c.Consume(ctx, s.name, "", func(_ context.Context, m client.Message) error { // the checkers report what it has missed
		w.workload.delivered(history.Final, m)
		if m.Offset+1 >= end {
			cancel()
		}
		return nil
	})
}

func (w *world) checkStoredOffsets() {
	for _, s := range w.workload.streams {
		var stored struct{ Value uint64 }
		why := w.eventually(consumeTimeout, func() string {
			return w.get(w.anyMember(), "/api/v1/streams/%2F/"+s.name+"/tracking/"+consumerName, &stored)
		})
		if end := w.logEnd(s); why != "" || stored.Value >= end {
			w.fail("M4: the consumer of %s has stored %d, and the log ends before %d: %s", s.name, stored.Value, end, why)
		}
	}
}
