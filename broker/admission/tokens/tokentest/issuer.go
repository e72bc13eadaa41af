// Package tokentest is an issuer of OAuth 2 tokens for tests.
package tokentest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
)

// Audience is the resource server that the tokens are for.
const Audience = "rabbitmq"

// Claims are added to a token. A nil value removes a claim.
type Claims map[string]any

// Issuer signs tokens and publishes its keys. It is safe for concurrent use.
type Issuer struct {
	// URL is the issuer's name. After Serve, it is also its address.
	URL string

	t    testing.TB
	mu   sync.Mutex // guards the fields below
	key  jose.JSONWebKey
	down bool
}

// New returns an issuer that does not listen.
func New(t testing.TB) *Issuer {
	i := &Issuer{URL: "https://issuer.invalid", t: t}
	i.Rotate()
	return i
}

// Serve returns an issuer that listens on loopback until the test ends.
func Serve(t testing.TB) *Issuer {
	i := New(t)
	server := httptest.NewUnstartedServer(i)
	i.URL = "http://" + server.Listener.Addr().String()
	server.Start()
	t.Cleanup(server.Close)
	return i
}

// Rotate replaces the key.
func (i *Issuer) Rotate() {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	i.mu.Lock()
	defer i.mu.Unlock()
	i.key = jose.JSONWebKey{Key: key, KeyID: rand.Text(), Algorithm: string(jose.ES256), Use: "sig"}
}

// SetDown makes the issuer drop every connection, or answer again.
func (i *Issuer) SetDown(down bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.down = down
}

func (i *Issuer) state() (key jose.JSONWebKey, down bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.key, i.down
}

// Keys returns the public key as a JSON Web Key Set.
func (i *Issuer) Keys() []byte {
	key, _ := i.state()
	return must(json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{key.Public()}}))
}

// KeysFile writes Keys to a new file.
func (i *Issuer) KeysFile() string {
	path := filepath.Join(i.t.TempDir(), "jwks.json")
	if err := os.WriteFile(path, i.Keys(), 0o600); err != nil {
		i.t.Fatal(err)
	}
	return path
}

func (i *Issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch _, down := i.state(); {
	case down:
		panic(http.ErrAbortHandler)
	case r.URL.Path == "/.well-known/openid-configuration":
		_ = json.NewEncoder(w).Encode(Claims{"issuer": i.URL, "jwks_uri": i.URL + "/keys"})
	case r.URL.Path == "/keys":
		_, _ = w.Write(i.Keys())
	default:
		http.NotFound(w, r)
	}
}

// Token returns a token that is valid for an hour. It adds the prefix to each of the scopes,
// which spaces separate.
func (i *Issuer) Token(user, scopes string, more ...Claims) string {
	claims := Claims{"iss": i.URL, "aud": Audience, "sub": user, "exp": time.Now().Add(time.Hour).Unix()}
	if scopes != "" {
		claims["scope"] = Audience + "." + strings.Join(strings.Fields(scopes), " "+Audience+".")
	}
	for _, m := range more {
		maps.Copy(claims, m)
	}
	maps.DeleteFunc(claims, func(_ string, value any) bool { return value == nil })
	key, _ := i.state()
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: key}, nil))
	return must(must(signer.Sign(must(json.Marshal(claims)))).CompactSerialize())
}

// Until makes a token expire at the whole second at or before end.
func Until(end time.Time) Claims { return Claims{"exp": end.Unix()} }

// Unsigned returns a token's claims with the algorithm none.
func Unsigned(token string) string {
	return base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + strings.Split(token, ".")[1] + "."
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
