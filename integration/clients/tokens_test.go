package clients

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/broker/admission/tokens/tokentest"
	"github.com/millrace/millrace/integration/harness"
)

const allScopes = "configure:*/* write:*/* read:*/*"

// useTokens makes the Java program fetch short-lived tokens with the scopes of the moment. It returns the flags that nodes need.
func (p *program) useTokens(t *testing.T, scopes func() string) (flags []string) {
	const lifetime = 15 * time.Second
	issuer := tokentest.Serve(t)
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		token := issuer.Token("app", scopes(), tokentest.Until(time.Now().Add(lifetime)))
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(map[string]any{"access_token": token, "token_type": "Bearer", "expires_in": lifetime.Seconds()})
	}))
	t.Cleanup(endpoint.Close)
	p.env = []string{"TOKEN_URL=" + endpoint.URL}
	return []string{"--oauth-issuer", issuer.URL, "--oauth-resource-server-id", tokentest.Audience}
}

// The Java client fetches its tokens, and renews them on its open connections.
func TestTokens_javaRenewsThem(t *testing.T) {
	p := installNamed(t, "java")
	issued := make(chan struct{}, 100)
	flags := p.useTokens(t, func() string {
		issued <- struct{}{}
		return allScopes
	})
	n := harness.Start(t, flags...)
	publisher := p.play(t, "publish", n.Stream)
	publisher.publish(0, round)
	connections := func() string {
		text, err := n.Get("/api/v1/connections")
		harness.Must(t, err)
		return string(text)
	}
	before := connections()
	for range 3 { // the third comes after the first has expired
		select {
		case <-issued:
		case <-time.After(hangs):
			t.Fatal("the client asks for no new token")
		}
	}
	publisher.publish(round, 2*round)
	if after := connections(); after != before || !strings.Contains(after, "oauth:app") {
		t.Errorf("the connections were\n%s\nand are\n%s", before, after)
	}
}
