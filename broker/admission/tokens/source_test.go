package tokens

import (
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/millrace/millrace/broker/admission/tokens/tokentest"
)

func save(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func inPEM(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

// A file of keys may have the usual forms and encodings. Any other file gets a clear error.
func TestKeysFile(t *testing.T) {
	key := rsaKey()
	jwk := func(k jose.JSONWebKey) string {
		text, _ := json.MarshalIndent(k, "", " ")
		return string(text)
	}
	one := jwk(jose.JSONWebKey{Key: &key.PublicKey, KeyID: "k"})
	set := "{\"keys\": [\n" + one + "]}\n"
	der, _ := x509.MarshalPKIXPublicKey(&key.PublicKey)
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	certificate, _ := x509.CreateCertificate(nil, template, template, &key.PublicKey, key)
	rsaWith := func(n, more string) string { return `{"kty": "RSA", "e": "AQAB", "n": "` + n + `"` + more + `}` }
	n := base64.RawURLEncoding.EncodeToString(key.N.Bytes())
	const none = "no public key"
	for _, row := range []struct{ name, text, problem string }{
		{"a set", set, ""},
		{"byte-order mark and CRLF", "\uFEFF" + strings.ReplaceAll(set, "\n", "\r\n"), ""},
		{"UTF-16", "\xFF\xFE" + strings.Join(strings.Split(set, ""), "\x00") + "\x00", ""},
		{"one key", one, ""},
		{"beside unknown kinds", `{"keys": [{"kty": "future"}, 7, ` + one + `]}`, ""},
		{"padded", rsaWith(base64.URLEncoding.EncodeToString(key.N.Bytes()), ""), ""},
		{"standard base64", rsaWith(base64.StdEncoding.EncodeToString(key.N.Bytes()), ""), ""},
		{"an odd thumbprint", rsaWith(n, `, "x5t": "AB:CD", "x5t#S256": "short"`), ""},
		{"an odd certificate", rsaWith(n, `, "x5c": ["MIIB"], "x5u": "%"`), ""},
		{"a broken key", rsaWith("?", `, "kid": "k"`), `key "k" is malformed`},
		{"the token's key is skipped", `{"keys": [` + rsaWith(n[:100], `, "kid": "k"`) + "," + rsaWith(n, `, "kid": "other"`) + `]}`, `key "k" has 600 bits`},
		{"PEM", inPEM("PUBLIC KEY", der), ""},
		{"PEM out of YAML", "  " + strings.ReplaceAll(inPEM("PUBLIC KEY", der), "\n", "\r\n  "), "without indentation"},
		{"PKCS 1", inPEM("RSA PUBLIC KEY", x509.MarshalPKCS1PublicKey(&key.PublicKey)), ""},
		{"a certificate", inPEM("CERTIFICATE", certificate), ""},
		{"a private key", inPEM("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(key)), none},
		{"for encryption", jwk(jose.JSONWebKey{Key: &key.PublicKey, Use: "enc"}), none},
		{"a shared secret", jwk(jose.JSONWebKey{Key: []byte(strings.Repeat("s", 32))}), none},
		{"a short key", jwk(jose.JSONWebKey{Key: &rsa.PublicKey{N: new(big.Int).Rsh(key.N, 1024), E: key.E}}), none},
		{"empty", "", none},
		{"an empty set", `{"keys": []}`, none},
		{"a web page", "<html>", none},
		{"a comma too many", "{\"keys\": [\n{},\n]}", "line 3 is not valid JSON"},
		{"Latin-1", "{\"\xE4\": 1}", "not in UTF-8"},
		{"too many", `{"keys": [` + strings.Repeat(one+",", keysMax) + one + `]}`, "the limit is 100"},
		{"too large", set + strings.Repeat(" ", documentBytesMax), "too large"},
	} {
		synctest.Test(t, func(t *testing.T) {
			v, err := New(Config{JWKS: save(t, row.text), ResourceServerID: "mq"})
			if err == nil {
				go v.Run(t.Context(), nil)
				payload := fmt.Sprintf(`{"aud": "mq", "sub": "ann", "exp": %d}`, time.Now().Unix()+60)
				_, err = v.Verify(t.Context(), []byte(sign(t, jose.RS256, jose.JSONWebKey{Key: key, KeyID: "k"}, nil, payload)))
			}
			wantProblem(t, row.name, err, row.problem)
		})
	}
}

func wantProblem(t *testing.T, name string, err error, problem string) {
	t.Helper()
	if (err == nil) != (problem == "") || err != nil && !strings.Contains(err.Error(), problem) {
		t.Errorf("%s: %v, want %q", name, err, problem)
	}
}

func TestFetchKeys(t *testing.T) {
	issuer, routes := tokentest.New(t), http.NewServeMux()
	server := httptest.NewUnstartedServer(routes)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	at := "https://" + server.Listener.Addr().String()
	issuer.URL = at
	routes.Handle("/", issuer)
	answer := func(path, text string) {
		routes.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, text) })
	}
	answer("/other/", `{"issuer": "`+at+`", "jwks_uri": "`+at+`/keys"}`)
	answer("/plain/", `{"issuer": "`+at+`/plain", "jwks_uri": "ftp://127.0.0.1/keys"}`)
	answer("/page/", "<html>")
	answer("/large", strings.Repeat(" ", documentBytesMax+1))
	routes.Handle("/moved", http.RedirectHandler("/keys", http.StatusFound))
	routes.Handle("/loop", http.RedirectHandler("/loop", http.StatusFound))
	routes.Handle("/away", http.RedirectHandler("ftp://127.0.0.1/keys", http.StatusFound))
	server.StartTLS()
	defer server.Close()
	ca := save(t, inPEM("CERTIFICATE", server.Certificate().Raw))
	for problem, configs := range map[string][]Config{
		"":                         {{Issuer: at, CA: ca}, {Issuer: at + "/", CA: ca}, {JWKS: at + "/keys", CA: ca}, {JWKS: at + "/moved", CA: ca}},
		"see oauth.ca":             {{Issuer: at}},
		"no certificate in PEM":    {{Issuer: at, CA: save(t, "text")}},
		"is not oauth.issuer":      {{Issuer: at + "/other", CA: ca}},
		"must begin with https://": {{Issuer: at + "/plain", CA: ca}, {JWKS: at + "/away", CA: ca}},
		"names no jwks_uri":        {{Issuer: at + "/page", CA: ca}},
		"status 404":               {{Issuer: at + "/absent", CA: ca}},
		"more than":                {{JWKS: at + "/large", CA: ca}},
		"too many redirects":       {{JWKS: at + "/loop", CA: ca}},
	} {
		for _, c := range configs {
			_, err := fetchKeys(t.Context(), c)
			wantProblem(t, c.Issuer+c.JWKS, err, problem)
		}
	}
}

func TestConfig_Validate(t *testing.T) {
	on := func(c Config) Config {
		c.JWKS = "keys.json"
		c.ResourceServerID = "mq"
		return c
	}
	for problem, configs := range map[string][]Config{
		"": {
			{}, on(Config{Issuer: "urn:any"}), {Issuer: "https://login.example", ResourceServerID: "mq"},
			{Issuer: "http://localhost:8080", ResourceServerID: "mq"}, {JWKS: "http://[::1]/keys", ResourceServerID: "mq"},
			on(Config{ScopeAliases: []string{"ops=mq.read:*/* mq.tag:monitoring"}}),
		},
		"oauth.resource_server_id: ": {{JWKS: "keys.json"}},
		"oauth.issuer: ":             {{ResourceServerID: "mq"}, {Issuer: "login.example", ResourceServerID: "mq"}, {Issuer: "http://login.example", ResourceServerID: "mq"}},
		"oauth.jwks: ":               {{JWKS: "http://login.example/keys", ResourceServerID: "mq"}, {JWKS: "https://a:b@login.example", ResourceServerID: "mq"}},
		"oauth.verify_aud: ":         {on(Config{VerifyAudience: "off"})},
		"oauth.algorithms: ":         {on(Config{Algorithms: []string{"HS256"}}), on(Config{Algorithms: []string{"RS256", "none"}})},
		"oauth.scope_aliases: ":      {on(Config{ScopeAliases: []string{"ops"}}), on(Config{ScopeAliases: []string{"ops=read:*/*"}}), on(Config{ScopeAliases: []string{"ops=mq.read:*"}})},
	} {
		for _, c := range configs {
			wantProblem(t, fmt.Sprint(c), c.Validate(), problem)
		}
	}
}

func FuzzParseKeys(f *testing.F) {
	f.Add(tokentest.New(f).Keys())
	f.Add([]byte(`{"kty": "OKP", "crv": "Ed25519", "x": "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"}`))
	f.Add([]byte(inPEM("PUBLIC KEY", []byte{0x30, 0})))
	f.Fuzz(func(t *testing.T, text []byte) {
		keys, err := parseKeys(text)
		if (err == nil) == (len(keys.usable) == 0) {
			t.Fatalf("%d keys, %v", len(keys.usable), err)
		}
		for _, key := range keys.usable {
			if !key.IsPublic() {
				t.Fatalf("a key of type %T", key.Key)
			}
		}
	})
}
