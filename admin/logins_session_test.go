package admin

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/broker/admission/logins"
	"github.com/millrace/millrace/broker/admission/tokens"
	"github.com/millrace/millrace/broker/admission/tokens/tokentest"
	"github.com/millrace/millrace/cluster/catalog"
)

// A user's oldest session ends when the user has too many. Every session ends after its lifetime.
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

func TestSessionStore_aSessionEndsWithItsToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		issuer := tokentest.New(t)
		verifier, err := tokens.New(tokens.Config{JWKS: issuer.KeysFile(), ResourceServerID: tokentest.Audience})
		if err != nil {
			t.Fatal(err)
		}
		go verifier.Run(t.Context(), func(error) {})
		guard := logins.New(logins.Config{Tokens: verifier, Timeout: time.Minute, Stored: func(string) (string, bool) { return "", false }})
		id, err := guard.Token(t.Context(), logins.Endpoint{}, []byte(issuer.Token("ann", "tag:management")))
		if err != nil {
			t.Fatal(err)
		}
		s := newSessionStore(nil)
		secrets := s.Begin(id, nil)
		for _, valid := range []bool{true, false} {
			time.Sleep(time.Hour - time.Second)
			if _, ok := s.User(secrets); ok != valid {
				t.Errorf("at %v, valid is %t", time.Now(), ok)
			}
		}
	})
}
