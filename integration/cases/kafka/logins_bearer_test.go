//go:build cases

package kafka

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/millrace/millrace/broker/admission/tokens/tokentest"
)

func TestBearer(t *testing.T) {
	issuer := tokentest.Serve(t)
	s, _ := startWithOrders(t, refuseAtOnce, "--oauth-issuer", issuer.URL, "--oauth-resource-server-id", tokentest.Audience)
	n := s.Node
	s.Run("vhost add shop")
	const reads = "read:*/*"
	token := issuer.Token("ann", reads, tokentest.Claims{"padding": strings.Repeat("x", 10<<10)})
	loggedIn := func(token string) *conn {
		c := dial(t, n)
		same(t, "the code for a token", c.logInBy(byToken(token, map[string]string{"other": "ignored"})).ErrorCode, 0)
		return c
	}
	inShop := byToken(token, map[string]string{"vhost": "shop"})

	// A renewed connection outlasts its first token, and another one doesn't.
	brief := issuer.Token("ann", reads, tokentest.Until(time.Now().Add(quick)))
	renewed, expiring := loggedIn(brief), loggedIn(brief)
	lifetime := time.Duration(renewed.logInBy(byToken(token, nil)).SessionLifetimeMillis) * time.Millisecond
	same(t, "the lifetime is the token's", lifetime > 50*time.Minute && lifetime <= time.Hour, true)
	renewed.want(29, produce("orders", batch("x")))
	renewed.logInBy(byToken(issuer.Token("ann", "write:*/*"), nil))
	renewed.store("orders", "e")
	renewed.want(29, fetch("orders", 0))

	c := dial(t, n)
	same(t, "the code with a virtual host", c.logInBy(inShop).ErrorCode, 0)
	same(t, "its topics", c.topics(), "")
	for name, auth := range map[string]oauth.Auth{
		"a password":             {Token: "guest"},
		"an unsigned token":      {Token: tokentest.Unsigned(token)},
		"another issuer's token": {Token: tokentest.New(t).Token("ann", reads)},
		"another authorization":  {Token: token, Zid: "guest"},
		"no right":               {Token: issuer.Token("ann", "read:shop/*")},
	} {
		for _, c := range []*conn{dial(t, n), loggedIn(token)} {
			same(t, "the code for "+name, c.logInBy(auth.AsMechanism()).ErrorCode, 58)
			c.wantClosed()
		}
	}
	same(t, "the code for another user", loggedIn(token).logInBy(byToken(issuer.Token("bob", reads), nil)).ErrorCode, 58)
	same(t, "the code for another virtual host", loggedIn(token).logInBy(inShop).ErrorCode, 58)
	for _, q := range []kmsg.Request{&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"}, &kmsg.SASLAuthenticateRequest{}} {
		c := loggedIn(token)
		c.send(q)
		c.wantClosed()
	}
	c = dial(t, n)
	same(t, "the lifetime of a token in PLAIN", c.logInBy(byPlain("ann", token)).SessionLifetimeMillis, 0)
	c.send(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "OAUTHBEARER"})
	c.wantClosed()

	// A waiting Fetch ends when the new token lacks its right.
	c = loggedIn(token)
	poll := fetch("orders", 5)
	poll.MaxWaitMillis = longPoll
	poll.MinBytes = 1
	handshake := &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "OAUTHBEARER"}
	renewal := &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("n,,\x01auth=Bearer " + issuer.Token("ann", "write:*/*") + "\x01\x01")}
	c.send(poll)
	awaitMetric(t, n, "subscriptions", 1)
	c.send(handshake, renewal)
	same(t, "the codes", [3]int16{codeOf(c.receive(poll)), codeOf(c.receive(handshake)), codeOf(c.receive(renewal))}, [3]int16{29, 0, 0})

	expiring.wantClosedWithin(hangs)
	renewed.store("orders", "f")
}
