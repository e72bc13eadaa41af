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

// consumeBatch starts a member. end stops it, and returns its log and its error.
func (g *group) consumeBatch(options BatchOptions, handle BatchHandler) (end func() (string, error)) {
	c := g.client()
	var log strings.Builder
	c.options.Log = slog.New(slog.NewTextHandler(&log, nil))
	ctx, cancel := context.WithCancel(g.t.Context())
	done := make(chan error, 1)
	go func() { done <- c.ConsumeBatch(ctx, "all", "app", options, handle) }()
	return func() (string, error) {
		cancel()
		err := <-done
		return log.String(), err
	}
}

func (s *fakeSession) connected() bool {
	_, err := s.conn.Write(wire.Append(nil, &wire.Heartbeat{}))
	return err == nil
}

var errHandled = errors.New("handled")

func failBatch(context.Context, []Message) error { return errHandled }

// A quota or a new password may refuse another connection.
func TestConsumeBatch_activationOpensNoConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		defer g.consumeBatch(BatchOptions{Retry: true}, failBatch)()
		g.expectJoins(time.Minute, 2)
		if opened := len(g.commands(wire.KeyOpen)); opened != 4 {
			t.Errorf("%d connections, want one for Open, one for the look-up, and one for each partition", opened)
		}
	})
}

func TestConsumeBatch_activationOutlastsAFailedQuery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		mended := time.Now().Add(5 * time.Second)
		g.answerTo(wire.KeyQueryOffset, func(s *fakeSession, q wire.Command) bool {
			if time.Now().After(mended) {
				return false
			}
			s.send(wire.Refusal(q, wire.CodeStreamNotAvailable))
			return true
		})
		err := g.client().ConsumeBatch(t.Context(), "all", "app", BatchOptions{}, failBatch)
		if !errors.Is(err, errHandled) || time.Now().Before(mended) {
			t.Errorf("%v before the end of the outage: %v", time.Until(mended), err)
		}
	})
}

func TestConsumeBatch_hungResume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		release := make(chan struct{})
		end := g.consumeBatch(BatchOptions{HandlerTimeout: time.Second, Resume: func(ctx context.Context, _ string) (Checkpoint, error) {
			<-release
			return Checkpoint{}, ctx.Err()
		}}, failBatch)
		g.expectJoins(2*time.Minute, 2)
		if (<-g.members).connected() {
			t.Error("the member is still connected")
		}
		close(release)
		time.Sleep(time.Minute)
		if log, err := end(); !errors.Is(err, errHandled) || !strings.Contains(log, "running_for") {
			t.Errorf("got %v, and the log:\n%s", err, log)
		}
	})
}
