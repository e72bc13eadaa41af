package logins

import (
	"context"
	"errors"
	"fmt"

	"github.com/millrace/millrace/cluster/password/scram"
)

// ClientKey checks a login by SCRAM. A wrong key is a guess like a wrong password: both count towards one limit, and
// take the same time. It returns nil or wraps one of this package's errors.
func (g *Guard) ClientKey(ctx context.Context, from Origin, user string, key scram.ClientKey) error {
	err := g.admit(ctx, from.Address, user, secret{key.Mechanism, key.Bytes})
	if stored, known := g.config.Stored(user); errors.Is(err, ErrWrong) || errors.Is(err, ErrLimited) {
		switch _, hasKeys := scram.Read(stored).KeysOf(key.Mechanism); {
		case !known:
			err = fmt.Errorf("%w: the user does not exist", ErrWrong)
		case !hasKeys:
			err = fmt.Errorf("%w: the user has no keys for %s: run millrace user passwd --scram", ErrWrong, key.Mechanism)
		}
	}
	return g.recordFailure(from, user, err)
}

// secret is what a client proves itself with: a password, or the client key of a mechanism. Neither passes for the other.
type secret struct {
	mechanism scram.Mechanism // "" for a password
	bytes     []byte
}

// isFutile reports whether the secret is a client key, and the user has no keys that could accept it.
func (s secret) isFutile(stored string) bool {
	if s.mechanism == "" {
		return false
	}
	_, hasKeys := scram.Read(stored).KeysOf(s.mechanism)
	return !hasKeys
}

// proves takes as long for a client key as for a password, or SCRAM would be the faster way to guess.
func (g *Guard) proves(stored string, s secret) bool {
	if s.mechanism == "" {
		return g.config.Proves(stored, s.bytes)
	}
	g.config.Proves("", nil)
	keys, hasKeys := scram.Read(stored).KeysOf(s.mechanism)
	return hasKeys && keys.Accepts(scram.ClientKey{Mechanism: s.mechanism, Bytes: s.bytes})
}
