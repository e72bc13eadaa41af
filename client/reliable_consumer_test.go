package client

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// fill appends chunks of three messages each.
func (f *fakeStream) fill(chunks int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for range chunks {
		var run []byte
		for i := range 3 {
			run = chunk.AppendSimple(run, fmt.Append(nil, "message ", int(f.next)+i))
		}
		f.appendRun(run, 3, 3)
	}
}

// gather returns a Deliver that keeps messages, and sends once it has so many.
func gather(t *testing.T, into *[]string, most int) (deliver func(*Delivery), done chan bool) {
	done = make(chan bool, 1)
	return func(d *Delivery) {
		for r, err := range d.Records() {
			if err != nil {
				t.Error(err)
			}
			*into = append(*into, string(r.Message))
		}
		if len(*into) == most {
			done <- true
		}
	}, done
}

func TestReliableConsumer_lostConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeServer(t)
		stream := s.stream("s")
		stream.fill(20)
		s.answerTo(wire.KeySubscribe, func(f *fakeSession, q wire.Command) bool {
			subscribe := q.(*wire.Subscribe)
			f.ok(subscribe, subscribe.Correlation)
			list := stream.from(subscribe.Offset)
			for _, b := range list[:min(3, len(list))] {
				f.deliver(subscribe.SubscriptionID, b)
			}
			return f.drop()
		})
		var got []string
		deliver, done := gather(t, &got, 58)
		c, err := NewReliableConsumer(t.Context(), Config{Addr: s.addr(), Timeout: hangs}, Recovery{}, ConsumerConfig{
			Stream: "s", Offset: wire.FromOffset(2), Deliver: deliver,
		})
		if err != nil {
			t.Fatal(err)
		}
		receive(t, done, "last message")
		c.Close()
		want := stream.messages(t)[2:]
		if !slices.Equal(got, want) {
			t.Errorf("got %d messages, want %d: %q", len(got), len(want), got)
		}
		if err := c.Err(); !errors.Is(err, ErrClosed) {
			t.Errorf("ended by %v", err)
		}
	})
}

// A failed write ends a connection while its reader is still in Deliver, with more chunks buffered.
func TestReliableConsumer_lostDuringADelivery(t *testing.T) {
	s := newFakeServer(t)
	stream := s.stream("s")
	stream.fill(6)
	subscribed := make(chan uint64, 2)
	s.answerTo(wire.KeySubscribe, func(_ *fakeSession, q wire.Command) bool {
		subscribed <- q.(*wire.Subscribe).Offset.Offset
		return false
	})
	var got []string
	deliver, done := gather(t, &got, 18)
	entered, resume := make(chan bool, 20), make(chan struct{})
	c, err := NewReliableConsumer(t.Context(), Config{Addr: s.addr(), Timeout: hangs}, Recovery{}, ConsumerConfig{
		Stream: "s", Offset: wire.FromOffset(0), Deliver: func(d *Delivery) {
			entered <- true
			<-resume
			deliver(d)
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	receive(t, subscribed, "subscription")
	receive(t, entered, "first chunk")
	c.Conn().fail(errors.New("a write has failed"))
	if from := receive(t, subscribed, "second subscription"); from != 3 {
		t.Errorf("it goes on at offset %d, want 3", from)
	}
	close(resume)
	receive(t, done, "last message")
	if want := stream.messages(t); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// "next" is resolved once, so messages published during an outage are not skipped.
func TestReliableConsumer_nextIsPinned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeServer(t)
		stream := s.stream("s")
		stream.fill(4)
		s.answerTo(wire.KeyResolveOffsetSpec, func(f *fakeSession, q wire.Command) bool {
			r := q.(*wire.ResolveOffsetSpec)
			if r.Offset.Type != wire.OffsetNext {
				t.Errorf("asked for %v", r.Offset)
			}
			f.send(&wire.ResolveOffsetSpecResponse{Correlation: r.Correlation, Code: wire.CodeOK, Offset: 12})
			return true
		})
		dropped := false
		s.answerTo(wire.KeySubscribe, func(f *fakeSession, q wire.Command) bool {
			if dropped {
				return false
			}
			dropped = true
			f.ok(q, q.(*wire.Subscribe).Correlation)
			stream.fill(2)
			return f.drop()
		})
		var got []string
		deliver, done := gather(t, &got, 6)
		c, err := NewReliableConsumer(t.Context(), Config{Addr: s.addr(), Timeout: hangs}, Recovery{}, ConsumerConfig{
			Stream: "s", Offset: wire.OffsetSpec{Type: wire.OffsetNext}, Deliver: deliver,
		})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		receive(t, done, "last message")
		if want := stream.messages(t)[12:]; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestReliableConsumer_givesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeServer(t)
		s.stream("s").fill(1)
		s.answerTo(wire.KeySubscribe, func(f *fakeSession, q wire.Command) bool {
			f.ok(q, q.(*wire.Subscribe).Correlation)
			s.listener.Close()
			return f.drop()
		})
		ended := make(chan error, 1)
		c, err := NewReliableConsumer(t.Context(), Config{Addr: s.addr(), Timeout: hangs}, Recovery{Patience: 200 * time.Millisecond}, ConsumerConfig{
			Stream: "s", Offset: wire.OffsetSpec{Type: wire.OffsetFirst}, Deliver: func(*Delivery) {}, Ended: func(err error) { ended <- err },
		})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if err := receive(t, ended, "end"); !errors.Is(err, ErrNoBroker) || !strings.Contains(err.Error(), "200ms") || !errors.Is(c.Err(), ErrNoBroker) {
			t.Errorf("ended by %v; Err %v", err, c.Err())
		}
	})
}

// A replica that lags may deliver chunks from before the offset that was asked for. They
// don't move the place where the next subscription begins.
func TestReliableConsumer_laggingReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeServer(t)
		stream := s.stream("s")
		stream.fill(6)
		times := 0
		s.answerTo(wire.KeySubscribe, func(f *fakeSession, q wire.Command) bool {
			subscribe := q.(*wire.Subscribe)
			f.ok(subscribe, subscribe.Correlation)
			list, last := stream.from(subscribe.Offset), false
			times++
			switch times {
			case 1: // up to offset 12
				list = list[:4]
			case 2: // from the start again, and no further than offset 6
				list = stream.from(wire.FromOffset(0))[:2]
			default:
				last = true
			}
			for _, b := range list {
				f.deliver(subscribe.SubscriptionID, b)
			}
			return last || f.drop()
		})
		var got []string
		deliver, done := gather(t, &got, 18)
		c, err := NewReliableConsumer(t.Context(), Config{Addr: s.addr(), Timeout: hangs}, Recovery{}, ConsumerConfig{
			Stream: "s", Offset: wire.FromOffset(0), Deliver: deliver,
		})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		receive(t, done, "last message")
		if want := stream.messages(t); !slices.Equal(got, want) {
			t.Errorf("got %d messages, want %d: %q", len(got), len(want), got)
		}
	})
}

// The consumer detects a recreated stream. Missing statistics don't stop it from reading a replica.
func TestReliableConsumer_recognizesTheStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeServer(t)
		s.stream("s").fill(2)
		told := []wire.Stats{wire.StatsOf(), wire.StatsOf(wire.Stat{Name: wire.StatIncarnation, Value: -7}), {}, wire.StatsOf(wire.Stat{Name: wire.StatIncarnation, Value: -7})}
		checks, subscribed := 0, 0
		s.answerTo(wire.KeyStreamStats, func(f *fakeSession, q wire.Command) bool {
			answer := &wire.StreamStatsResponse{Correlation: q.(*wire.StreamStats).Correlation, Code: wire.CodeOK}
			switch {
			case checks == 2:
				answer.Code = wire.CodeStreamNotAvailable
			case checks < len(told):
				answer.Stats = told[checks]
			default:
				answer.Stats = wire.StatsOf(wire.Stat{Name: wire.StatIncarnation, Value: 8})
			}
			checks++
			f.send(answer)
			return true
		})
		s.answerTo(wire.KeySubscribe, func(f *fakeSession, q wire.Command) bool {
			subscribed++
			f.ok(q, q.(*wire.Subscribe).Correlation)
			return f.drop()
		})
		ended := make(chan error, 1)
		c, err := NewReliableConsumer(t.Context(), Config{Addr: s.addr(), Timeout: hangs}, Recovery{}, ConsumerConfig{
			Stream: "s", Offset: wire.FromOffset(1), Deliver: func(*Delivery) {}, Ended: func(err error) { ended <- err },
		})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if err := receive(t, ended, "end"); !errors.Is(err, ErrStreamReplaced) || subscribed != len(told) {
			t.Errorf("ended by %v after %d subscriptions, want %d", err, subscribed, len(told))
		}
	})
}
