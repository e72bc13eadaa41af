package broker_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission/tokens"
	"github.com/millrace/millrace/broker/admission/tokens/tokentest"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/wire"
)

const tokenConnectionsMax = 20

// withTokens runs a test in virtual time, with a broker that takes an issuer's tokens and has the
// streams a and b.
func withTokens(t *testing.T, test func(*testing.T, *server, *tokentest.Issuer)) {
	synctest.Test(t, func(t *testing.T) {
		issuer := tokentest.New(t)
		verifier, err := tokens.New(tokens.Config{Issuer: issuer.URL, JWKS: issuer.KeysFile(), ResourceServerID: tokentest.Audience})
		if err != nil {
			t.Fatal(err)
		}
		go verifier.Run(t.Context(), func(error) {})
		node, config := newFakeNode(t, vfstest.NewMem(), "data"), broker.Config{NodeName: nodeName, Connections: tokenConnectionsMax}
		h := startGuarded(t, config, node, node, nil, guardOf(config, node, verifier))
		h.fakeNode = node
		boss := h.open(t)
		boss.create("a")
		boss.create("b")
		boss.Close()
		synctest.Wait()
		test(t, h, issuer)
	})
}

func (h *server) openWith(t *testing.T, token string) *peer {
	t.Helper()
	p := h.dialWithoutDeadline(t)
	p.advance(5, "guest", token, &wire.Tune{})
	return p
}

func TestTokens_rightsByScope(t *testing.T) {
	withTokens(t, func(t *testing.T, h *server, issuer *tokentest.Issuer) {
		// The local user guest may do everything. The claim makes the frame larger than usual.
		p := h.openWith(t, issuer.Token("guest", "write:%2F/a read:*/b configure:*/new-*", tokentest.Claims{"groups": strings.Repeat("g", 20_000)}))
		for name, row := range map[string][2]wire.ResponseCode{
			"publish":   {p.declare(1, "", "a"), p.declare(2, "", "b")},
			"subscribe": {p.subscribe(1, "b", first, 1), p.subscribe(2, "a", first, 1)},
			"create":    {codeIn(p.ask(&wire.Create{Stream: "new-1"})), codeIn(p.ask(&wire.Create{Stream: "other"}))},
		} {
			if row != [2]wire.ResponseCode{wire.CodeOK, wire.CodeAccessRefused} {
				t.Errorf("%s with and without the scope: %v", name, row)
			}
		}
		if list := h.broker.Connections(); len(list) != 1 || list[0].User != "oauth:guest" {
			t.Errorf("the connections are %+v", list)
		}
		h.addUser(t, "ann", "pw") // a change of the local users leaves the connection alone
		p.wantSilence()

		elsewhere := h.dial(t)
		elsewhere.advance(4, "", issuer.Token("guest", "read:shop/* tag:administrator"), &wire.Tune{})
		elsewhere.wantCode(elsewhere.ask(&wire.Open{VirtualHost: "/"}), wire.CodeVirtualHostAccessFailure)
	})
}

func TestTokens_refusals(t *testing.T) {
	withTokens(t, func(t *testing.T, h *server, issuer *tokentest.Issuer) {
		for _, token := range []string{
			tokentest.Unsigned(issuer.Token("ann", "read:*/*")),
			issuer.Token("ann", "read:*/*", tokentest.Claims{"aud": "other"}),
			issuer.Token("ann", "read:*/*", tokentest.Claims{"iss": "https://other.invalid"}),
			issuer.Token("ann", "read:*/*", tokentest.Until(time.Now())),
			tokentest.New(t).Token("ann", "read:*/*"),
		} {
			p := h.dial(t)
			p.advance(2, "", "", nil)
			p.wantCode(p.ask(plain(1, "guest", token)), wire.CodeAuthenticationFailure)
			p.wantEnd()
		}
	})
}

// A connection ends in the second in which its last token expires.
func TestTokens_expiryEndsTheConnectionUnlessRenewed(t *testing.T) {
	withTokens(t, func(t *testing.T, h *server, issuer *tokentest.Issuer) {
		token := func() string { return issuer.Token("ann", "write:*/*") }
		p, began := h.openWith(t, token()), time.Now()
		time.Sleep(50 * time.Minute)
		p.wantCode(p.ask(plain(1, "", token())), wire.CodeOK)
		p.wantEnd()
		if lasted := time.Since(began); lasted != 110*time.Minute {
			t.Errorf("the connection has lasted %v", lasted)
		}
	})
}

// A renewal with fewer scopes ends the publishers, subscriptions and stores that needed the others.
func TestTokens_renewalChangesTheRights(t *testing.T) {
	withTokens(t, func(t *testing.T, h *server, issuer *tokentest.Issuer) {
		h.fill(t, "a", 5)
		p := h.openWith(t, issuer.Token("ann", "write:*/a read:*/a"))
		p.skip[wire.KeyMetadataUpdate] = true
		p.declare(1, "", "a")
		p.subscribe(1, "a", first, 0)
		p.send(&wire.StoreOffset{Reference: "ref", Stream: "a", Offset: 1})
		p.wantCode(p.ask(plain(1, "", issuer.Token("ann", "write:*/b"))), wire.CodeOK)
		p.send(&wire.StoreOffset{Reference: "ref", Stream: "a", Offset: 2})
		if code := p.declare(2, "", "b"); code != wire.CodeOK {
			t.Errorf("the new scope gives code %d", code)
		}
		if c := h.broker.Connections()[0]; len(c.Publishers) != 1 || len(c.Consumers) != 0 || len(p.skipped) == 0 {
			t.Errorf("the old scopes leave %+v, and the client got %v", c, p.skipped)
		}
		if stored := h.open(t).ask(&wire.QueryOffset{Reference: "ref", Stream: "a"}).(*wire.QueryOffsetResponse); stored.Offset != 1 {
			t.Errorf("the stored offset is %+v", stored)
		}
	})
}

func TestTokens_refusedRenewals(t *testing.T) {
	withTokens(t, func(t *testing.T, h *server, issuer *tokentest.Issuer) {
		token := issuer.Token("guest", "read:*/*")
		for _, row := range []struct {
			first, second string
			want          wire.ResponseCode
		}{
			{token, issuer.Token("bob", "read:*/*"), wire.CodeSaslCannotChangeUsername},
			{token, "guest", wire.CodeSaslCannotChangeUsername},
			{"guest", token, wire.CodeSaslCannotChangeUsername},
			{token, issuer.Token("guest", "read:shop/*"), wire.CodeVirtualHostAccessFailure},
			{token, tokentest.Unsigned(token), wire.CodeAuthenticationFailure},
		} {
			p := h.openWith(t, row.first)
			p.wantCode(p.ask(plain(1, "guest", row.second)), row.want)
			p.wantEnd()
		}
	})
}

func TestTokens_aLocalUserWithThePrefixExcludesTheToken(t *testing.T) {
	withTokens(t, func(t *testing.T, h *server, issuer *tokentest.Issuer) {
		token := issuer.Token("ann", "read:*/*")
		p := h.openWith(t, token)
		h.addUser(t, "oauth:ann", "pw")
		p.wantEnd()
		for secret, want := range map[string]wire.ResponseCode{token: wire.CodeAuthenticationFailure, "pw": wire.CodeOK} {
			p = h.dial(t)
			p.advance(2, "", "", nil)
			p.wantCode(p.ask(plain(1, "oauth:ann", secret)), want)
		}
	})
}

// The cluster has one local user, who alone could take all connections.
func TestTokens_aUserLeavesConnectionsForOthers(t *testing.T) {
	withTokens(t, func(t *testing.T, h *server, issuer *tokentest.Issuer) {
		token := issuer.Token("guest", "read:*/*")
		for range tokenConnectionsMax * 9 / 10 {
			h.openWith(t, token)
		}
		p := h.dial(t)
		p.advance(4, "", token, &wire.Tune{})
		p.wantCode(p.ask(&wire.Open{VirtualHost: "/"}), wire.CodePreconditionFailed)
		h.open(t)
	})
}
