package client

import (
	"context"
	"testing"

	"github.com/millrace/millrace/wire"
)

// Two chunks are queued, and something happens after the first. A member of a group must then leave
// the second to its successor. A consumer without a name resumes after both, so it must handle both.
func TestReader_queuedChunks(t *testing.T) {
	for _, c := range []struct {
		what, name string
		event      func(*reader, *Consumer)
		handled    int
	}{
		{"nothing", "app", func(*reader, *Consumer) {}, 2},
		{"the activation ends", "app", func(r *reader, s *Consumer) { r.update(t.Context(), s, false) }, 1},
		{"the connection breaks", "app", func(_ *reader, s *Consumer) { s.conn.Abort() }, 1},
		{"the connection breaks", "", func(_ *reader, s *Consumer) { s.conn.Abort() }, 2},
	} {
		server := newFakeServer(t)
		for range 2 {
			server.stream("s").append([]byte{0, 0, 0, 1, 'x'}, 1)
		}
		w := newWorker(2)
		r := &reader{stream: "s", name: c.name, worker: w}
		r.active.Store(true)
		subscription, err := server.dial(nil).Subscribe(t.Context(), ConsumerConfig{
			Stream: "s", Offset: wire.FromOffset(0), Deliver: func(d *Delivery) { r.enqueue(t.Context(), d) },
		})
		if err != nil {
			t.Fatal(err)
		}
		handled := 0
		for _, queued := range []received{receive(t, w.queue, "chunk"), receive(t, w.queue, "chunk")} {
			if queued.delivery.Header.BaseOffset == 1 {
				c.event(r, subscription)
			}
			if err := r.handleChunk(t.Context(), queued, func(context.Context, Message) error { handled++; return nil }); err != nil {
				t.Fatal(err)
			}
		}
		if handled != c.handled {
			t.Errorf("name %q, %s: %d messages were handled, want %d", c.name, c.what, handled, c.handled)
		}
	}
}

func TestReader_closeStoresNothingOnAnotherTimeline(t *testing.T) {
	t.Run("recreated", func(t *testing.T) { closeOnAnotherTimeline(t, 0) })
	t.Run("restored", func(t *testing.T) { closeOnAnotherTimeline(t, 1) })
}

func closeOnAnotherTimeline(t *testing.T, forked int64) {
	server := newFakeServer(t)
	r := &reader{client: server.client(), stream: "s", name: "app", via: &Consumer{conn: server.dial(nil)}}
	r.position.Handled(5)
	var err error
	r.consumer, err = NewReliableConsumer(t.Context(), r.client.cfg, Recovery{}, ConsumerConfig{
		Stream: "s", Offset: wire.FromOffset(0), Deliver: func(*Delivery) {},
	})
	if err != nil {
		t.Fatal(err)
	}
	r.consumer.timeline.Store(&timeline{id: 1, incarnation: 1})
	r.via.conn.Abort()
	server.answerTo(wire.KeyStreamStats, func(s *fakeSession, c wire.Command) bool {
		s.send(&wire.StreamStatsResponse{Correlation: c.(*wire.StreamStats).Correlation, Code: wire.CodeOK,
			Stats: wire.StatsOf(wire.Stat{Name: wire.StatIncarnation, Value: 2}, wire.Stat{Name: wire.StatForked, Value: forked})})
		return true
	})
	if err := r.close(t.Context()); err != nil {
		t.Error(err)
	}
	if stored := server.commands(wire.KeyStoreOffset); len(stored) > 0 {
		t.Errorf("%d offsets were stored", len(stored))
	}
}

// RabbitMQ would take wire.StoredAtStart for an offset, and the consumer would never get a message.
func TestStorePosition_zeroNeedsTheExtensions(t *testing.T) {
	server := newFakeServer(t)
	conn := server.dial(nil)
	if err := conn.StorePosition("app", "s", 0); err != nil {
		t.Fatal(err)
	}
	if next, known, err := conn.QueryPosition(t.Context(), "app", "s"); known || err != nil {
		t.Errorf("the position is %d, %v", next, err)
	}
}
