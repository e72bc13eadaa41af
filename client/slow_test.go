package client

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/wire"
)

// The first call of Deliver takes far longer than a broker may be silent, and than the consumer's reconnect timeout.
func TestReliableConsumer_slowHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeServer(t)
		s.answerTo(wire.KeyHeartbeat, func(f *fakeSession, heartbeat wire.Command) bool {
			f.send(heartbeat)
			return true
		})
		s.stream("s").fill(3)
		var got []string
		keep, done := gather(t, &got, 9)
		var calls atomic.Int32
		goOn := make(chan struct{})
		c, err := NewReliableConsumer(t.Context(), Config{Addr: s.addr()}, Recovery{}, ConsumerConfig{
			Stream: "s", Offset: wire.FromOffset(0),
			Deliver: func(d *Delivery) {
				if calls.Add(1) == 1 {
					<-goOn
				}
				keep(d)
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * timeoutDefault)
		if calls.Load() != 1 || c.Outage() != nil {
			t.Errorf("%d calls at once; outage: %v", calls.Load(), c.Outage())
		}
		close(goOn)
		receive(t, done, "last message")
		c.Close()
		if want := s.stream("s").messages(t); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		if n := len(s.commands(wire.KeySubscribe)); n != 1 {
			t.Errorf("%d subscriptions, want 1", n)
		}
		if probes := s.commands(wire.KeyQueryPublisherSequence); len(probes) > 0 {
			t.Errorf("the consumer doubted its broker %d times", len(probes))
		}
	})
}

// A broker closes a connection that is not read, so one blocked callback can outlast many of them.
func TestReliableConsumer_blockedHandlerKeepsNoLostConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeServer(t)
		s.stream("s").fill(3)
		var got []string
		keep, done := gather(t, &got, 9)
		goOn := make(chan struct{})
		c, err := NewReliableConsumer(t.Context(), Config{Addr: s.addr()}, Recovery{}, ConsumerConfig{
			Stream: "s", Offset: wire.FromOffset(0), Deliver: func(d *Delivery) { <-goOn; keep(d) },
		})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		synctest.Wait()
		c.Conn().fail(errors.New("a write has failed"))
		for range 3 {
			time.Sleep(2 * pauseLongest)
			c.Conn().Abort() // it waits for the connection's goroutines
		}
		close(goOn)
		receive(t, done, "last message")
		if want := s.stream("s").messages(t); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestReliableConsumer_closeWaitsForTheCallbackOfALostConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeServer(t)
		s.stream("s").fill(1)
		var returned atomic.Bool
		c, err := NewReliableConsumer(t.Context(), Config{Addr: s.addr()}, Recovery{}, ConsumerConfig{
			Stream: "s", Offset: wire.FromOffset(0), Deliver: func(*Delivery) { time.Sleep(time.Minute); returned.Store(true) },
		})
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		c.Conn().fail(errors.New("a write has failed"))
		time.Sleep(time.Second)
		c.Close()
		if !returned.Load() {
			t.Error("Deliver still runs after Close")
			time.Sleep(time.Minute)
		}
	})
}

// A callback that waits for a hung broker is not merely slow. This test needs real time,
// because the heartbeat waits for a mutex meanwhile.
func TestConn_silentWhileACallbackWrites(t *testing.T) {
	t.Parallel()
	s := newFakeServer(t)
	s.stream("s").fill(1)
	s.answerTo(wire.KeyCreate, func(*fakeSession, wire.Command) bool {
		<-t.Context().Done()
		return true
	})
	c := s.dial(func(cfg *Config) { cfg.Heartbeat = time.Second })
	failed := make(chan error, 1)
	_, err := c.Subscribe(t.Context(), ConsumerConfig{Stream: "s", Offset: wire.FromOffset(0), Deliver: func(*Delivery) {
		err := c.SendCommand(&wire.Create{Stream: "hangs"})
		for heartbeats := slices.Repeat(wire.Append(nil, &wire.Heartbeat{}), 10_000); err == nil; {
			err = c.SendFrames(heartbeats)
		}
		failed <- err
	}})
	if err != nil {
		t.Fatal(err)
	}
	if err := receive(t, failed, "end of the write"); !errors.Is(err, ErrSilent) {
		t.Errorf("the write ended with %v", err)
	}
}

// The answers to the client's probes queue behind a chunk that takes two minutes.
func TestConsume_waitsForAChunkOnASlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		g.answerTo(wire.KeySubscribe, func(s *fakeSession, c wire.Command) bool {
			q := c.(*wire.Subscribe)
			s.ok(q, q.Correlation)
			frame := wire.Append(nil, &wire.Deliver{Version: 1, SubscriptionID: q.SubscriptionID, Chunk: g.stream("all-0").from(First())[0]})
			go io.Copy(io.Discard, s.conn)
			for i := range frame {
				if !wait.Sleep(t.Context(), 2*time.Minute/time.Duration(len(frame))) {
					break
				}
				_, _ = s.conn.Write(frame[i : i+1])
			}
			return true
		})
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		if err := g.client().Consume(ctx, "all-0", "", func(context.Context, Message) error { return errHandled }); !errors.Is(err, errHandled) {
			t.Errorf("the message has not arrived: %v", err)
		}
	})
}
