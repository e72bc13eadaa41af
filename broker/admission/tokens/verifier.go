package tokens

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/json" // it minds the case of names, and refuses a name that occurs twice
	"github.com/go-jose/go-jose/v4/jwt"
)

// The reasons why Verify fails.
var (
	ErrRefused = errors.New("the token is refused")
	ErrExpired = fmt.Errorf("%w: it has expired", ErrRefused)
	// ErrNoKeys means that the issuer's keys could not be loaded. The token may still be valid.
	ErrNoKeys = errors.New("the token's key is unknown, and the issuer's keys can't be loaded")
)

const (
	// BytesMax bounds a token. It leaves room for several hundred groups.
	BytesMax = 32 << 10
	// nameBytesMax bounds a user's name. With a prefix, it still fits where local names do.
	nameBytesMax = 240
	// earlyMax is how far the issuer's clock may be ahead. Expiry has no such allowance.
	earlyMax = time.Minute
)

// A Token is what a valid token says. It does not hold the token's text.
type Token struct {
	Rights
	User    string
	Expires time.Time
}

// Verifier checks tokens. It is safe for concurrent use.
type Verifier struct {
	config     Config
	algorithms []jose.SignatureAlgorithm
	scopes     scopeReader
	keys       *keyRing
}

// New returns the Verifier for a valid Config. It reads the files that the Config names, but does
// not ask the issuer, so a node starts without it. Run must follow.
func New(c Config) (*Verifier, error) {
	load, err := sourceOf(c)
	if err != nil {
		return nil, err
	}
	return newVerifier(c, load), nil
}

func newVerifier(c Config, load source) *Verifier {
	v := &Verifier{config: c, scopes: newScopeReader(c), keys: newKeyRing(load)}
	if len(c.Algorithms) == 0 {
		c.Algorithms = Algorithms
	}
	for _, name := range c.Algorithms {
		v.algorithms = append(v.algorithms, jose.SignatureAlgorithm(algorithmOf(name)))
	}
	return v
}

// Run keeps the keys current until ctx ends. It calls changed when loading begins to fail, and with
// nil when it works again.
func (v *Verifier) Run(ctx context.Context, changed func(error)) { v.keys.run(ctx, changed) }

// Keys returns the number of keys in use, and why the last load failed.
func (v *Verifier) Keys() (count int, err error) {
	set := v.keys.current.Load()
	return len(set.keys.usable), set.err
}

// Resembles reports whether a secret has the form of a token, valid or not: a JSON header that
// names an algorithm, and at least two more parts.
func Resembles(secret []byte) bool {
	first, rest, _ := bytes.Cut(bytes.TrimSpace(secret), []byte("."))
	if !bytes.Contains(rest, []byte(".")) {
		return false
	}
	var header struct {
		Alg string `json:"alg"`
	}
	text, err := base64.RawURLEncoding.DecodeString(string(first))
	return err == nil && json.Unmarshal(text, &header) == nil && header.Alg != ""
}

// Verify checks a token. If no key verifies its signature, Verify waits for the issuer's current
// keys. The error wraps ErrRefused or ErrNoKeys.
func (v *Verifier) Verify(ctx context.Context, text []byte) (*Token, error) {
	if len(text) > BytesMax {
		return nil, refusal("it has %d bytes, and the limit is %d", len(text), BytesMax)
	}
	signed, err := jose.ParseSignedCompact(string(bytes.TrimSpace(text)), v.algorithms)
	if other, ok := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); ok {
		return nil, refusal("its algorithm %.20q is not in oauth.algorithms", string(other.Got))
	} else if err != nil { // the library's error may quote the token
		return nil, refusal("it is not a signed JSON Web Token")
	}
	// The claims come first, so that the tokens of other issuers cause no load of keys.
	all, standard, err := readClaims(signed.UnsafePayloadWithoutVerification())
	if err != nil {
		return nil, err
	}
	if err := v.checkClaims(standard, time.Now()); err != nil {
		return nil, err
	}
	if err := v.keys.prove(ctx, signed); err != nil {
		return nil, err
	}
	user, err := v.userOf(all)
	if err != nil {
		return nil, err
	}
	return &Token{v.scopes.rights(all), user, standard.Expiry.Time()}, nil
}

func (v *Verifier) checkClaims(c jwt.Claims, now time.Time) error {
	switch want := v.config; {
	case want.Issuer != "" && !sameIssuer(c.Issuer, want.Issuer):
		return refusal("its issuer %.200q is not oauth.issuer", c.Issuer)
	case want.VerifyAudience != "off" && !c.Audience.Contains(want.ResourceServerID):
		return refusal("its audience %.200q does not have oauth.resource_server_id", strings.Join(c.Audience, ", "))
	case c.Expiry == nil:
		return refusal("it has no expiry")
	case !now.Before(c.Expiry.Time()):
		return fmt.Errorf("%w at %s", ErrExpired, c.Expiry.Time().UTC().Format(time.RFC3339))
	case c.NotBefore != nil && c.NotBefore.Time().After(now.Add(earlyMax)):
		return refusal("it is not valid before %s", c.NotBefore.Time().UTC().Format(time.RFC3339))
	}
	return nil
}

// sameIssuer ignores a final slash, which some issuers have and people leave out.
func sameIssuer(a, b string) bool { return strings.TrimSuffix(a, "/") == strings.TrimSuffix(b, "/") }

func (v *Verifier) userOf(c claims) (string, error) {
	names := slices.Concat(v.config.UserClaims, []string{"sub", "client_id"})
	for _, name := range names {
		switch user := c.text(name); {
		case len(user) > nameBytesMax, strings.ContainsFunc(user, unicode.IsControl):
			return "", refusal("its claim %s has a control character, or more than %d bytes", name, nameBytesMax)
		case user != "":
			return user, nil
		}
	}
	return "", refusal("it names no user in the claims %s", strings.Join(names, ", "))
}

func refusal(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrRefused, fmt.Sprintf(format, args...))
}
