package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/wire"
)

func TestConsume_outlastsPassingRefusals(t *testing.T) {
	token := func() (string, error) { return "guest", nil }
	for name, row := range map[string]struct {
		token func() (string, error)
		at    wire.Key
		code  wire.ResponseCode
		ends  bool
	}{
		"a late token":       {token: token, at: wire.KeySaslAuthenticate, code: wire.CodeAuthenticationFailure},
		"a full quota":       {at: wire.KeyOpen, code: wire.CodePreconditionFailed},
		"a changed password": {at: wire.KeySaslAuthenticate, code: wire.CodeAuthenticationFailure, ends: true},
		"a lost permission":  {token: token, at: wire.KeySubscribe, code: wire.CodeAccessRefused, ends: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newGroup(t)
			c := g.client()
			c.cfg.Token = row.token
			done := make(chan error, 1)
			go func() {
				done <- c.Consume(t.Context(), "s", "app", func(context.Context, Message) error { return errHandled })
			}()
			g.expectJoins(time.Second, 1)
			mustPublish(t, g.client(), "s", 0) // the next subscription gets it
			until := time.Now().Add(time.Minute)
			g.answerTo(row.at, func(s *fakeSession, q wire.Command) bool {
				if time.Now().After(until) {
					return false
				}
				s.send(wire.Refusal(q, row.code))
				return true
			})
			g.disconnectAll()
			if err := <-done; (refusal(err) == row.code) != row.ends {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}
