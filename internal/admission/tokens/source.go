package tokens

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/go-jose/go-jose/v4"

	"github.com/millrace/millrace/internal/usertext"
)

// A source returns the issuer's current keys, at least one.
type source func(context.Context) ([]jose.JSONWebKey, error)

const (
	// documentBytesMax bounds a set of keys and a discovery document.
	documentBytesMax = 1 << 20
	// keysMax bounds the work for a token that does not name its key.
	keysMax      = 100
	rsaBitsMin   = 2048
	redirectsMax = 5
)

// sourceOf fails if a file of the configuration can't be used.
func sourceOf(c Config) (source, error) {
	if c.JWKS != "" && !isAddress(c.JWKS) {
		load := func(context.Context) ([]jose.JSONWebKey, error) { return readKeys(c.JWKS) }
		_, err := readKeys(c.JWKS)
		return load, err
	}
	_, err := newClient(c.CA)
	return func(ctx context.Context) ([]jose.JSONWebKey, error) { return fetchKeys(ctx, c) }, err
}

func readKeys(path string) (keys []jose.JSONWebKey, err error) {
	text, err := usertext.Read(path, documentBytesMax)
	if err != nil {
		return nil, fmt.Errorf("oauth.jwks: %w", err)
	}
	if keys, err = parseKeys(text); err != nil {
		return nil, fmt.Errorf("oauth.jwks: %s: %w", path, err)
	}
	return keys, nil
}

// fetchKeys reads oauth.ca and the discovery document each time, so that both may change.
func fetchKeys(ctx context.Context, c Config) (keys []jose.JSONWebKey, err error) {
	client, err := newClient(c.CA)
	if err != nil {
		return nil, err
	}
	defer client.CloseIdleConnections()
	address := c.JWKS
	if address == "" {
		if address, err = discover(ctx, client, c.Issuer); err != nil {
			return nil, err
		}
	}
	text, err := get(ctx, client, address)
	if err != nil {
		return nil, err
	}
	if keys, err = parseKeys(text); err != nil {
		return nil, fmt.Errorf("%s: %w", address, err)
	}
	return keys, nil
}

// discover returns the address of an issuer's keys.
func discover(ctx context.Context, client *http.Client, issuer string) (string, error) {
	address := strings.TrimSuffix(issuer, "/") + "/.well-known/openid-configuration"
	text, err := get(ctx, client, address)
	if err != nil {
		return "", err
	}
	var document struct {
		Issuer string `json:"issuer"`
		Keys   string `json:"jwks_uri"`
	}
	if json.Unmarshal(text, &document) != nil || document.Keys == "" {
		return "", fmt.Errorf("%s names no jwks_uri; set oauth.jwks", address)
	}
	if !sameIssuer(document.Issuer, issuer) {
		return "", fmt.Errorf("%s names the issuer %.200q, which is not oauth.issuer", address, document.Issuer)
	}
	if err := checkAddress(document.Keys); err != nil {
		return "", fmt.Errorf("the jwks_uri of %s: %w", address, err)
	}
	return document.Keys, nil
}

func newClient(authorities string) (*http.Client, error) {
	pool, err := authoritiesOf(authorities)
	if err != nil {
		return nil, err
	}
	return &http.Client{
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: pool}},
		CheckRedirect: func(next *http.Request, earlier []*http.Request) error {
			if len(earlier) > redirectsMax {
				return errors.New("too many redirects")
			}
			return checkAddress(next.URL.String())
		},
	}, nil
}

func get(ctx context.Context, client *http.Client, address string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	response, err := client.Do(request)
	if errors.As(err, new(x509.UnknownAuthorityError)) {
		return nil, fmt.Errorf("%w; see oauth.ca", err)
	} else if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(io.LimitReader(response.Body, documentBytesMax+1))
	switch {
	case response.StatusCode != http.StatusOK:
		return nil, fmt.Errorf("%s answers with status %d", address, response.StatusCode)
	case err != nil:
		return nil, fmt.Errorf("read %s: %w", address, err)
	case len(text) > documentBytesMax:
		return nil, fmt.Errorf("%s answers with more than %s", address, usertext.SizeText(documentBytesMax))
	}
	return usertext.Decode(address, text)
}

// parseKeys reads a set of JSON Web Keys, a single one, or public keys and certificates in PEM. It
// skips keys that can't prove a token, because issuers publish those in the same set. Its errors
// quote nothing, because the text may be a private key.
func parseKeys(text []byte) (usable []jose.JSONWebKey, err error) {
	parse := parseJSONKeys
	if !bytes.HasPrefix(bytes.TrimSpace(text), []byte("{")) {
		parse = parsePEMKeys
	}
	all, err := parse(text)
	if err != nil {
		return nil, err
	}
	for _, key := range all {
		if key = key.Public(); !key.Valid() || cmp.Or(key.Use, "sig") != "sig" {
			continue
		}
		if r, ok := key.Key.(*rsa.PublicKey); !ok || r.N.BitLen() >= rsaBitsMin {
			usable = append(usable, key)
		}
	}
	switch {
	case len(usable) == 0:
		return nil, fmt.Errorf("it has no public key for signatures, as a JSON Web Key or in PEM: RSA of at least %d bits, EC or Ed25519", rsaBitsMin)
	case len(usable) > keysMax:
		return nil, fmt.Errorf("it has %d keys, and the limit is %d", len(usable), keysMax)
	}
	return usable, nil
}

func parseJSONKeys(text []byte) (keys []jose.JSONWebKey, err error) {
	var set struct{ Keys []json.RawMessage }
	if syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(text, &set)); ok {
		return nil, fmt.Errorf("line %d is not valid JSON", usertext.Line(text, int(syntax.Offset)-1))
	}
	if set.Keys == nil {
		set.Keys = []json.RawMessage{text}
	}
	for _, raw := range set.Keys {
		var key jose.JSONWebKey
		if key.UnmarshalJSON(raw) == nil {
			keys = append(keys, key)
		}
	}
	return keys, nil
}

func parsePEMKeys(indented []byte) (keys []jose.JSONWebKey, _ error) {
	var text []byte
	for line := range bytes.Lines(indented) {
		text = append(append(text, bytes.TrimSpace(line)...), '\n')
	}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if key, err := x509.ParsePKIXPublicKey(block.Bytes); err == nil {
			keys = append(keys, jose.JSONWebKey{Key: key})
		} else if key, err := x509.ParsePKCS1PublicKey(block.Bytes); err == nil {
			keys = append(keys, jose.JSONWebKey{Key: key})
		} else if certificate, err := x509.ParseCertificate(block.Bytes); err == nil {
			keys = append(keys, jose.JSONWebKey{Key: certificate.PublicKey})
		}
	}
	return keys, nil
}
