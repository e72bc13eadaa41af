package logins

import (
	"context"
	"errors"
	"fmt"

	"github.com/millrace/millrace/cluster/password/scram"
)

// ClientKey checks a login by SCRAM. A wrong key is a guess like a wrong password: both count towards one limit, and
// take the same time. It returns nil or wraps one of this package's errors.
func (g *Guard) ClientKey(ctx context.Context, from Endpoint, user string, key scram.ClientKey) error {
	err := g.admit(ctx, from.Address, user, secret{key.Mechanism, key.Bytes})
	if stored, known := g.config.Stored(user); errors.Is(err, ErrWrong) || errors.Is(err, ErrLimited) {
		switch _, hasKeys := scram.Read(stored).KeysOf(key.Mechanism); {
		case !known:
			err = fmt.Errorf("%w: the user does not exist", err)
		case !hasKeys:
			err = fmt.Errorf("%w: the user has no keys for %s: run millrace user passwd --scram", err, key.Mechanism)
		}
	}
	return g.recordFailure(from, user, err)
}

// secret is what a client proves itself with: a password, or the client key of a mechanism. Neither passes for the other.
type secret struct {
	mechanism scram.Mechanism // "" for a password
	bytes     []byte
}

// hasKeysIn reports whether the secret is a client key, and the user has keys of its mechanism.
func (s secret) hasKeysIn(stored string) bool {
	if s.mechanism == "" {
		return false
	}
	_, hasKeys := scram.Read(stored).KeysOf(s.mechanism)
	return hasKeys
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

// scramGuesses is SCRAM's share of a pair's guesses.
//
// A client that tries SCRAM for a user without keys guesses nothing, so it must not lock out that user's other logins.
// But if its attempts didn't count, a stranger could send some, and learn who has keys from whether HTTP then reports the
// limit, or from how fast it does. So all attempts count, and for each of them one password is checked beyond the limit:
//
//	                                a right password     a wrong one
//	no attempt had keys to match    is admitted          ErrLimited
//	one had                         ErrLimited           ErrLimited
type scramGuesses struct {
	wrong       map[digest]bool
	hadKeys     bool  // the user had keys for one of the attempts
	beyondLimit *pair // the passwords that were checked there
}

// noteScram records a client key that has stayed among the pair's guesses.
func (p *pair) noteScram(id digest, s secret, hasKeys bool) {
	if p == nil || s.mechanism == "" || !p.guesses[id] {
		return
	}
	if p.scram.wrong == nil {
		p.scram = scramGuesses{wrong: map[digest]bool{}, beyondLimit: &pair{}}
	}
	p.scram.wrong[id] = true
	p.scram.hadKeys = p.scram.hadKeys || hasKeys
}

// beyondLimitLocked decides a login whose pair is full.
func (g *Guard) beyondLimitLocked(ctx context.Context, at attempt, stored string, s secret, attempts *scramGuesses) error {
	if s.mechanism != "" || attempts.beyondLimit == nil || attempts.beyondLimit.full(len(attempts.wrong), at.id) {
		return ErrLimited
	}
	counted := attempts.beyondLimit
	if attempts.hadKeys { // a refund would show that the password is right
		counted.count(at.id)
		counted = nil
	}
	err := g.verifyLocked(ctx, at, stored, s, counted)
	if admitted := err == nil && !attempts.hadKeys; admitted || errors.Is(err, ErrLate) {
		return err
	}
	return ErrLimited
}
