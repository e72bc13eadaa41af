package logins

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"

	"github.com/millrace/millrace/broker/admission/tokens"
)

// ErrNoCertificate refuses a SASL EXTERNAL login without a client certificate.
var ErrNoCertificate = errors.New("the client has shown no certificate that names a user: see tls.client_ca, tls.verify and tls.login_from")

// Client is what a port knows of a connection before its login.
type Client struct {
	Endpoint
	TLS *tls.ConnectionState // nil on a plain port
	// CertificateLogin is the setting tls.login_from: the part of a client's certificate that names its user.
	CertificateLogin string
}

// SASL logs a client in by its password, token or certificate.
func (g *Guard) SASL(ctx context.Context, client Client, mechanism string, data []byte) (Identity, error) {
	if mechanism != saslExternal || client.TLS == nil {
		user, secret, err := parseSASL(mechanism, data)
		if err != nil {
			return Identity{}, err
		}
		return g.Secret(ctx, client.Endpoint, user, secret)
	}
	user := g.CertifiedUser(client)
	if user == "" {
		return Identity{}, ErrNoCertificate
	}
	return local(user, g.Certified(client.Endpoint, user))
}

// CertifiedUser returns the name in a client's certificate, or "" unless that is verified against tls.client_ca. Of
// several spellings, the first one that is a user's name wins.
func (g *Guard) CertifiedUser(client Client) string {
	if client.TLS == nil || len(client.TLS.VerifiedChains) == 0 {
		return ""
	}
	names := certifiedUsers(client.TLS.VerifiedChains[0][0], client.CertificateLogin)
	for _, name := range names {
		if _, exists := g.config.Stored(name); exists {
			return name
		}
	}
	return cmp.Or(names...)
}

// Secret logs a client in by a password, or by a token in its place. With a token, user is ignored.
func (g *Guard) Secret(ctx context.Context, from Endpoint, user string, secret []byte) (Identity, error) {
	if g.config.Tokens != nil && tokens.Resembles(secret) {
		return g.Token(ctx, from, secret)
	}
	return local(user, g.Password(ctx, from, user, secret))
}

func local(user string, err error) (Identity, error) {
	if err != nil {
		return Identity{}, err
	}
	return Identity{Name: user}, nil
}

// Token logs a client in by a token. A signature can't be guessed and is cheap to check, so there is
// neither a limit nor a cache. The error wraps tokens.ErrRefused or ErrLate.
func (g *Guard) Token(ctx context.Context, from Endpoint, text []byte) (Identity, error) {
	id, err := g.token(ctx, text)
	return id, g.recordFailure(from, unknownTokenUser, err)
}

// unknownTokenUser stands in the log for a user whom no valid token names.
const unknownTokenUser = "(a token)"

func (g *Guard) token(ctx context.Context, text []byte) (Identity, error) {
	if g.config.Tokens == nil {
		return Identity{}, fmt.Errorf("%w: this node has neither oauth.issuer nor oauth.jwks", tokens.ErrRefused)
	}
	ctx, cancel := context.WithTimeout(ctx, g.config.Timeout)
	defer cancel()
	token, err := g.config.Tokens.Verify(ctx, text)
	if errors.Is(err, tokens.ErrNoKeys) {
		return Identity{}, lateError{err}
	} else if err != nil {
		return Identity{}, err
	}
	name := TokenPrefix + token.User
	if _, taken := g.config.Stored(name); taken {
		return Identity{}, fmt.Errorf("%w: a local user has the name %q", tokens.ErrRefused, name)
	}
	return Identity{name, token}, nil
}

// lateError is ErrLate with another text.
type lateError struct{ error }

func (e lateError) Unwrap() []error { return []error{e.error, ErrLate} }

// TakesTokens reports whether the node has an issuer of tokens.
func (g *Guard) TakesTokens() bool { return g.config.Tokens != nil }

// LoginBytesMax is the frame size that a port must accept during the handshake, so that the largest OAuth token fits.
// It is 0 if the node accepts no tokens.
func (g *Guard) LoginBytesMax() int {
	if g.config.Tokens == nil {
		return 0
	}
	return tokens.BytesMax + 1<<10
}
