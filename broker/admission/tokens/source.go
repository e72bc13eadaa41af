package tokens

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/millrace/millrace/internal/usertext"
)

// A source returns the issuer's current keys, at least one.
type source func(context.Context) (keyList, error)

const (
	// documentBytesMax bounds a set of keys and a discovery document.
	documentBytesMax = 1 << 20
	redirectsMax     = 5
)

// sourceOf fails if a file of the configuration can't be used.
func sourceOf(c Config) (source, error) {
	if c.JWKS != "" && !isAddress(c.JWKS) {
		load := func(context.Context) (keyList, error) { return readKeys(c.JWKS) }
		_, err := readKeys(c.JWKS)
		return load, err
	}
	_, err := newClient(c.CA)
	return func(ctx context.Context) (keyList, error) { return fetchKeys(ctx, c) }, err
}

func readKeys(path string) (keys keyList, err error) {
	text, err := usertext.Read(path, documentBytesMax)
	if err != nil {
		return keyList{}, fmt.Errorf("oauth.jwks: %w", err)
	}
	if keys, err = parseKeys(text); err != nil {
		return keyList{}, fmt.Errorf("oauth.jwks: %s: %w", path, err)
	}
	return keys, nil
}

// fetchKeys reads oauth.ca and the discovery document each time, so that both may change.
func fetchKeys(ctx context.Context, c Config) (keys keyList, err error) {
	client, err := newClient(c.CA)
	if err != nil {
		return keyList{}, err
	}
	defer client.CloseIdleConnections()
	address := c.JWKS
	if address == "" {
		if address, err = discover(ctx, client, c.Issuer); err != nil {
			return keyList{}, err
		}
	}
	text, err := get(ctx, client, address)
	if err != nil {
		return keyList{}, err
	}
	if keys, err = parseKeys(text); err != nil {
		return keyList{}, fmt.Errorf("%s: %w", address, err)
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
	pool, err := usertext.Authorities(authorities)
	if err != nil {
		return nil, fmt.Errorf("oauth.ca: %w", err)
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
