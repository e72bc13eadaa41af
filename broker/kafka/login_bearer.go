package kafka

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission/logins"
	"github.com/millrace/millrace/cluster/password/scram"
)

// bearer is a client's message of OAUTHBEARER (RFC 7628):
//
//	n,[a=user], 01 auth=Bearer token 01 [extension=value 01]… 01
type bearer struct {
	authorization string // the user whom the client wants to be, or ""
	token         []byte // a slice of the message
	vhost         string // the only extension that counts
}

func parseBearer(message []byte) (b bearer, _ error) {
	malformed := func(why string) (bearer, error) {
		return bearer{}, fmt.Errorf("%w: the message of %s %s", logins.ErrMalformed, bearerMechanism, why)
	}
	message, ends := bytes.CutSuffix(message, []byte("\x01\x01"))
	header, pairs, _ := bytes.Cut(message, []byte(",\x01"))
	binding, authorization, hasHeader := strings.Cut(string(header), ",")
	if hasBinding := binding != "n" && binding != "y"; !ends || !hasHeader || hasBinding {
		return malformed("lacks its header or its end")
	}
	if authorization != "" {
		escaped, isMarked := strings.CutPrefix(authorization, "a=")
		name, isName := scram.UnescapeName(escaped)
		if !isMarked || !isName {
			return malformed("has a bad authorization id")
		}
		b.authorization = name
	}
	for pair := range bytes.SplitSeq(pairs, []byte{1}) {
		switch key, value, _ := bytes.Cut(pair, []byte("=")); string(key) {
		case "auth":
			if scheme, token, _ := bytes.Cut(value, []byte(" ")); bytes.EqualFold(scheme, []byte("Bearer")) {
				b.token = bytes.TrimLeft(token, " ")
			}
		case "vhost":
			b.vhost = string(value)
		}
	}
	if len(b.token) == 0 {
		return malformed("has no bearer token")
	}
	b.vhost = cmp.Or(b.vhost, defaultVHost)
	return b, nil
}

// tryBearer logs the client in by a token, or renews its login.
func (l *login) tryBearer(message []byte) error {
	c := l.client
	b, err := parseBearer(message)
	if err != nil {
		c.Warn(err)
		return err
	}
	id, err := c.AuthenticateByToken(logins.KafkaPort, b.token)
	if err != nil {
		return err
	}
	if b.authorization != "" && !id.Is(b.authorization) {
		err := fmt.Errorf("%w: the authorization id is not the token's user %q", logins.ErrMalformed, id.Name)
		c.Warn(err)
		return err
	}
	if l.step != loggedIn {
		return l.enter(id, b.vhost)
	}
	if err := l.renew(id, b.vhost); err != nil {
		c.Warn(err, "vhost", b.vhost, "new_user", id.Name)
		return err
	}
	return nil
}

// renew gives an open connection the rights and the expiry of a new token (KIP-368). That may allow less.
func (l *login) renew(id logins.Identity, vhost string) error {
	c := l.client
	if vhost != c.VHost() || !id.MayEnter(c.Directory().View(), vhost) {
		return broker.ErrVHostAccess
	}
	if err := c.Login().Renew(id); err != nil {
		return err
	}
	l.renewed()
	return nil
}

// lifetimeMillis tells a client when it must have logged in again, or is 0 for never. Only OAUTHBEARER does so, because
// a client can't refresh a token that it has as its password.
func (l *login) lifetimeMillis() int64 {
	if l.mechanism != bearerMechanism {
		return 0
	}
	return max(1, l.client.Login().Identity().Remaining().Milliseconds())
}
