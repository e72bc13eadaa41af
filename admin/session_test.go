package admin

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/admission/logins"
)

func TestSessionStore_limits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the clock is simulated
		s := newSessionStore(func(name string) (*catalog.User, bool) { return &catalog.User{Name: name}, true })
		want := func(what string, secrets sessionSecrets, valid bool) {
			t.Helper()
			if _, ok := s.User(secrets); ok != valid {
				t.Errorf("%s: valid is %v", what, ok)
			}
		}
		ann, bob := &catalog.User{Name: "ann"}, &catalog.User{Name: "bob"}
		other, oldest := s.Begin(logins.Identity{Name: "bob"}, bob), s.Begin(logins.Identity{Name: "ann"}, ann)
		time.Sleep(sessionLifetime - time.Second)
		for range perUserMax - 1 {
			s.Begin(logins.Identity{Name: "ann"}, ann)
		}
		want("the oldest session at the limit", oldest, true)
		newest := s.Begin(logins.Identity{Name: "ann"}, ann)
		want("the oldest session beyond the limit", oldest, false)
		want("another user's session", other, true)
		time.Sleep(time.Second)
		want("an expired session", other, false)
		want("the newest session", newest, true)
	})
}
