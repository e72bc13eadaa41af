package client

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/wire"
)

// group serves the super stream "all", and makes every member active. Only all-0 has a message.
type group struct {
	*fakeServer
	members chan *fakeSession
}

func newGroup(t *testing.T) *group {
	g := &group{fakeServer: newFakeServer(t), members: make(chan *fakeSession, 100)}
	g.stream("all-0").append([]byte{0, 0, 0, 1, 'x'}, 1)
	g.stream("all-1")
	g.answerTo(wire.KeyHeartbeat, func(s *fakeSession, q wire.Command) bool { s.send(q); return true })
	g.answerTo(wire.KeyStoreOffset, func(*fakeSession, wire.Command) bool { return true })
	g.answerTo(wire.KeyStreamStats, func(s *fakeSession, q wire.Command) bool {
		s.send(&wire.StreamStatsResponse{Correlation: q.(*wire.StreamStats).Correlation, Code: wire.CodeOK})
		return true
	})
	g.answerTo(wire.KeySubscribe, func(s *fakeSession, c wire.Command) bool {
		q := c.(*wire.Subscribe)
		s.ok(q, q.Correlation)
		s.send(&wire.ConsumerUpdate{SubscriptionID: q.SubscriptionID, Active: true})
		for _, b := range g.stream(q.Stream).from(First()) { // the client skips what precedes its answer
			s.deliver(q.SubscriptionID, b)
		}
		g.members <- s
		return true
	})
	return g
}

func (g *group) expectJoins(after time.Duration, want int) {
	g.t.Helper()
	time.Sleep(after)
	if got := len(g.commands(wire.KeySubscribe)); got != want {
		g.t.Errorf("%d subscriptions, want %d", got, want)
	}
}

func TestConsume_rejoinsOnlyAfterItsHandlerHasReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		c := g.client()
		var log strings.Builder
		c.options.Log = slog.New(slog.NewTextHandler(&log, nil))
		release, done := make(chan struct{}), make(chan error)
		go func() {
			done <- c.Consume(t.Context(), "all", "app", func(context.Context, Message) error { <-release; return nil })
		}()
		g.expectJoins(time.Second, 2)
		hung, other := <-g.members, <-g.members
		other.conn.Close()
		g.expectJoins(3*time.Minute, 2)
		if !t.Failed() { // a rejoin would wait for a mutex, which stops the virtual clock
			hung.conn.Close()
			g.expectJoins(time.Minute, 2)
		}
		close(release)
		g.expectJoins(time.Second, 4)
		c.Close()
		<-done
		if strings.Count(log.String(), "running_for") != 1 {
			t.Errorf("the log is:\n%s", &log)
		}
	})
}

func TestConsumeBatch_handlerTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		c := g.client()
		calls, release, done := make(chan context.Context, 2), make(chan error), make(chan error)
		go func() {
			done <- c.ConsumeBatch(t.Context(), "all", "app", BatchOptions{HandlerTimeout: 5 * time.Second}, func(ctx context.Context, _ []Message) error {
				calls <- ctx
				return <-release
			})
		}()
		g.expectJoins(time.Minute, 2)
		if err := (<-calls).Err(); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the handler's context has %v", err)
		}
		if _, err := (<-g.members).conn.Write(wire.Append(nil, &wire.Heartbeat{})); err == nil {
			t.Error("the member is still connected")
		}
		release <- nil
		g.expectJoins(time.Second, 3)
		if stored := g.commands(wire.KeyStoreOffset); len(stored) > 0 || len(calls) != 1 {
			t.Errorf("%d offsets are stored, and the batch has come again %d times", len(stored), len(calls))
		}
		close(release)
		c.Close()
		<-done
	})
}

func TestConsume_startsDuringAnOutage(t *testing.T) {
	for _, key := range []wire.Key{wire.KeyMetadata, wire.KeyStreamStats, wire.KeyResolveOffsetSpec} {
		synctest.Test(t, func(t *testing.T) {
			g := newGroup(t)
			c, end := g.client(), time.Now().Add(2*time.Minute)
			g.answerTo(key, func(s *fakeSession, _ wire.Command) bool {
				if time.Now().After(end) {
					return false
				}
				if key == wire.KeyResolveOffsetSpec { // the broker hangs
					time.AfterFunc(time.Until(end), func() { s.conn.Close() })
					return true
				}
				return s.drop()
			})
			handled := errors.New("handled")
			if err := c.ConsumeFrom(t.Context(), "all", "app", Next(), func(context.Context, Message) error { return handled }); !errors.Is(err, handled) {
				t.Errorf("%s fails: %v", key, err)
			}
		})
	}
}
