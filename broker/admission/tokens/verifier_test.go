package tokens

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/millrace/millrace/broker/admission/tokens/tokentest"
)

// world is a verifier whose issuer answers without a network.
type world struct {
	*Verifier
	issuer     *tokentest.Issuer
	loads      atomic.Int64
	down, hung atomic.Bool
	changes    chan error
}

func newWorld(t testing.TB, c Config) *world {
	w := &world{issuer: tokentest.New(t), changes: make(chan error, 10)}
	c.Issuer = w.issuer.URL
	c.ResourceServerID = tokentest.Audience
	w.Verifier = newVerifier(c, func(ctx context.Context) (keyList, error) {
		w.loads.Add(1)
		if w.hung.Load() {
			<-ctx.Done()
		}
		if w.down.Load() || w.hung.Load() {
			return keyList{}, errors.New("down")
		}
		return parseKeys(w.issuer.Keys())
	})
	return w
}

func (w *world) run(t testing.TB) *world {
	go w.Run(t.Context(), func(err error) { w.changes <- err })
	return w
}

func (w *world) want(t *testing.T, token string, want error) {
	t.Helper()
	if _, err := w.Verify(t.Context(), []byte(token)); !errors.Is(err, want) {
		t.Errorf("got %v, want %v", err, want)
	}
}

func sign(t testing.TB, algorithm jose.SignatureAlgorithm, key any, options *jose.SignerOptions, payload string) string {
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: algorithm, Key: key}, options)
	if err != nil {
		t.Fatal(err)
	}
	signed, err := signer.Sign([]byte(payload))
	if err != nil {
		t.Fatal(err)
	}
	text, _ := signed.CompactSerialize()
	return text
}

// The verifier accepts a valid token and names its user. For any other token it gives the reason.
func TestVerify(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type with = tokentest.Claims
		w, now := newWorld(t, Config{UserClaims: []string{"name"}}).run(t), time.Now()
		token := func(c with) string { return w.issuer.Token("ann", "read:*/*", c) }
		good, other := strings.Split(token(nil), "."), strings.Split(token(with{"sub": "root"}), ".")
		payload := fmt.Sprintf(`{"iss": %q, "aud": "rabbitmq", "sub": "ann", "exp": %d}`, w.issuer.URL, now.Unix()+3600)
		_, own, _ := ed25519.GenerateKey(rand.Reader)
		for _, row := range []struct{ name, token, user, refusal string }{
			{"expired this second", token(tokentest.Until(now)), "", "it has expired at"},
			{"valid", token(nil), "ann", ""},
			{"with a line end", token(nil) + "\r\n", "ann", ""},
			{"preferred claim", token(with{"name": "Ann B."}), "Ann B.", ""},
			{"a client", token(with{"sub": nil, "client_id": "app"}), "app", ""},
			{"several audiences", token(with{"aud": []string{"account", "rabbitmq"}}), "ann", ""},
			{"audiences with spaces", token(with{"aud": "account rabbitmq"}), "ann", ""},
			{"a number as the user", token(with{"sub": int64(9007199254740993)}), "9007199254740993", ""},
			{"a number as the token's id", token(with{"jti": 7}), "ann", ""},
			{"a list as the user", token(with{"sub": []string{"ann"}}), "", "names no user"},
			{"a number as the audience", token(with{"aud": 7}), "", "its claim aud is malformed"},
			{"spaces in a listed audience", token(with{"aud": []string{"not rabbitmq"}}), "", "audience"},
			{"issuer with a slash", token(with{"iss": w.issuer.URL + "/"}), "ann", ""},
			{"issuer's clock is ahead", token(with{"nbf": now.Unix() + 50, "iat": now.Unix() + 50}), "ann", ""},
			{"large", token(with{"groups": strings.Repeat("g", 23_000)}), "ann", ""},
			{"too large", token(with{"groups": strings.Repeat("g", 25_000)}), "", "the limit is 32768"},
			{"alg none", tokentest.Unsigned(token(nil)), "", `algorithm "none"`},
			{"the public key as a shared secret", sign(t, jose.HS256, w.issuer.Keys(), nil, payload), "", `algorithm "HS256"`},
			{"its own key in the header", sign(t, jose.EdDSA, own, &jose.SignerOptions{EmbedJWK: true}, payload), "", "no key of the issuer"},
			{"another issuer's key", tokentest.New(t).Token("ann", ""), "", "no key of the issuer"},
			{"changed claims", good[0] + "." + other[1] + "." + good[2], "", "no key of the issuer"},
			{"no signature", good[0] + "." + good[1] + ".", "", "no key of the issuer"},
			{"wrong audience", token(with{"aud": "rabbitmq2"}), "", `audience "rabbitmq2"`},
			{"no audience", token(with{"aud": nil}), "", "audience"},
			{"audience in capitals", token(with{"aud": nil, "AUD": "rabbitmq"}), "", "audience"},
			{"wrong issuer", token(with{"iss": w.issuer.URL + "/other"}), "", "is not oauth.issuer"},
			{"no issuer", token(with{"iss": nil}), "", "is not oauth.issuer"},
			{"no expiry", token(with{"exp": nil}), "", "no expiry"},
			{"expiry as text", token(with{"exp": "never"}), "", "its claim exp is malformed"},
			{"not yet valid", token(with{"nbf": now.Unix() + 600}), "", "not valid before"},
			{"no user", token(with{"sub": ""}), "", "names no user"},
			{"a line in the user", token(with{"sub": "a\nb"}), "", "control character"},
			{"a long user", token(with{"sub": strings.Repeat("a", 241)}), "", "more than 240"},
			{"opaque", "2YotnFZFEjr1zCsicMWpAA", "", "not a signed"},
		} {
			got, err := w.Verify(t.Context(), []byte(row.token))
			if row.user != "" {
				if err != nil || got.User != row.user || !got.MayEnter("/") || !got.Expires.Equal(now.Add(time.Hour)) {
					t.Errorf("%s: %+v, %v", row.name, got, err)
				}
				continue
			}
			if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), row.refusal) {
				t.Fatalf("%s: %v, want a refusal with %q", row.name, err, row.refusal)
			}
			for part := range strings.SplitSeq(row.token, ".") {
				if part != "" && strings.Contains(err.Error(), part) {
					t.Errorf("%s: the error quotes the token: %v", row.name, err)
				}
			}
		}
	})
}

func TestVerify_settings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, Config{Algorithms: []string{"rs256"}}).run(t)
		w.want(t, w.issuer.Token("ann", ""), ErrRefused)
		w = newWorld(t, Config{Algorithms: []string{"es256"}, VerifyAudience: "off"}).run(t)
		w.want(t, w.issuer.Token("ann", "", tokentest.Claims{"aud": nil}), nil)
	})
}

var rsaKey = sync.OnceValue(func() *rsa.PrivateKey {
	key, _ := rsa.GenerateKey(rand.Reader, rsaBitsMin)
	return key
})

func TestVerify_rotatedKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, Config{}).run(t)
		first := w.issuer.Token("ann", "")
		w.want(t, first, nil)
		w.issuer.Rotate()
		second := w.issuer.Token("ann", "")
		w.want(t, second, nil) // although the last load was a moment ago
		w.want(t, first, ErrRefused)
		time.Sleep(time.Second * 10)
		w.issuer.Rotate()
		time.Sleep(refreshEvery)
		w.want(t, second, ErrRefused) // although no token has had the new key
	})
}

func TestVerify_unknownKeysCauseFewLoads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, began := newWorld(t, Config{}).run(t), time.Now()
		valid, forged := w.issuer.Token("ann", ""), tokentest.New(t).Token("ann", "")
		var all sync.WaitGroup
		for range 200 {
			all.Go(func() { w.want(t, forged, ErrRefused) })
			time.Sleep(50 * time.Millisecond)
		}
		asked := time.Now()
		w.want(t, valid, nil)
		if time.Since(asked) > 0 {
			t.Error("a valid token has waited")
		}
		all.Wait()
		if loads, most := w.loads.Load(), 1+int64(time.Since(began)/reloadPause); loads > most {
			t.Errorf("%d loads, want at most %d", loads, most)
		}
	})
}

func TestVerify_issuerIsDown(t *testing.T) {
	for name, fault := range map[string]func(*world) *atomic.Bool{
		"refuses": func(w *world) *atomic.Bool { return &w.down }, "hangs": func(w *world) *atomic.Bool { return &w.hung },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, Config{})
				fault(w).Store(true)
				known := w.run(t).issuer.Token("ann", "")
				w.want(t, known, ErrNoKeys)
				fault(w).Store(false)
				time.Sleep(retryEvery + time.Second)
				if count, err := w.Keys(); count != 1 || err != nil {
					t.Errorf("after the issuer's start: %d keys, %v", count, err)
				}
				fault(w).Store(true)
				time.Sleep(30 * time.Minute)
				w.want(t, known, nil)
				if count, err := w.Keys(); count != 1 || err == nil {
					t.Errorf("while the issuer is down: %d keys, %v", count, err)
				}
				w.issuer.Rotate()
				w.want(t, w.issuer.Token("ann", ""), ErrNoKeys)
				if len(w.changes) != 3 {
					t.Errorf("%d changes are reported, want down, up and down", len(w.changes))
				}
			})
		})
	}
}

func TestResembles(t *testing.T) {
	token := tokentest.New(t).Token("ann", "")
	for text, want := range map[string]bool{token: true, tokentest.Unsigned(token): true, " " + token + "\n": true, "": false, "a.b.c": false, "e30.e30.x": false} {
		if Resembles([]byte(text)) != want {
			t.Errorf("%q: want %t", text, want)
		}
	}
}

// FuzzVerify changes a token. No change of its header or claims may pass.
func FuzzVerify(f *testing.F) {
	w := newWorld(f, Config{})
	w.keys.current.Store(w.keys.loadAfter(f.Context(), w.keys.current.Load()))
	token := w.issuer.Token("ann", "read:*/*")
	f.Add(token)
	f.Add(tokentest.Unsigned(token))
	ended, cancel := context.WithCancel(f.Context())
	cancel()
	f.Fuzz(func(t *testing.T, text string) {
		got, err := w.Verify(ended, []byte(text))
		if err == nil && (got.User != "ann" || len(got.grants) != 1 || len(got.Tags) != 0) || err != nil && !errors.Is(err, ErrRefused) && !errors.Is(err, ErrNoKeys) {
			t.Fatalf("%+v, %v", got, err)
		}
	})
}
