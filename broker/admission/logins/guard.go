package logins

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/admission/tokens"
)

// The reasons why a login fails. They are for the log. A client must learn only that the login
// failed.
var (
	ErrWrong        = errors.New("user or password is wrong")
	ErrLimited      = errors.New("too many different wrong passwords within a minute: see stream.failed_logins_per_minute")
	ErrLoopbackOnly = errors.New("the user may log in from loopback only: see stream.loopback_users")
	// ErrLate means that the password was not checked in time. It may be right or wrong.
	ErrLate = errors.New("the node did not get to check the password in time")
)

const (
	guessWindow = time.Minute
	// rememberedFor is how long results are cached. It is also how long a password that succeeded
	// from an address is exempt from the limit there.
	rememberedFor = 10 * time.Minute
	// keptMax bounds the entries of each map.
	keptMax = 16 << 10
	// userBytesMax is the longest user name. Longer names are rejected without being counted, so
	// that attackers can't fill memory with them.
	userBytesMax = 255
)

// Config is what Guard needs to know.
type Config struct {
	// WrongMax is how many distinct wrong passwords a user may try per minute from one address.
	// Loopback has no limit.
	WrongMax int
	// LoopbackUsers may log in from loopback only.
	LoopbackUsers []string
	// Timeout bounds how long a login waits for its check.
	Timeout time.Duration
	// Stored returns the stored hash of a user's password, "" if there is none. known
	// tells whether the user exists.
	Stored func(user string) (hash string, known bool)
	// Proves reports whether a password matches a stored hash. It must take as long for an empty
	// hash, so that timing does not reveal which users exist.
	Proves func(hash string, password []byte) bool
	// Tokens is nil if the node takes no tokens.
	Tokens *tokens.Verifier
	// Warn logs a failure. Guard limits how often it is called.
	Warn func(message string, pairs ...any)
}

// Endpoint is the port and the address from which a login comes.
type Endpoint struct {
	Port    Port
	Address netip.Addr
}

// ClientAddress returns the address from which a login counts. A connection is local only if both
// of its ends are loopback: a service mesh's sidecar forwards strangers from 127.0.0.6 to the
// machine's own address. Such a login counts as one from that address.
func ClientAddress(peer, local netip.Addr) netip.Addr {
	if peer.Unmap().IsLoopback() && local.IsValid() && !local.Unmap().IsLoopback() {
		return local.Unmap()
	}
	return peer
}

// Guard accepts or refuses logins. It is safe for concurrent use.
type Guard struct {
	config     Config
	key        [32]byte // random HMAC key
	counts     counts
	logLimiter admission.LogLimiter

	mu        sync.Mutex // guards the fields below; never held during a password check
	pairs     map[pairKey]*pair
	right     map[digest]time.Time // these three maps hold expiry times
	wrong     map[digest]time.Time
	trusted   map[attempt]time.Time // credentials that succeeded from an address
	scheduler scheduler
}

// digest is the HMAC of user, stored hash and secret.
type digest [sha256.Size]byte

// attempt identifies credentials used from one address.
type attempt struct {
	address netip.Addr
	id      digest
}

// pairKey identifies a user at an address. It includes the stored hash, so that a password change
// resets the count.
type pairKey struct {
	address      netip.Addr
	user, stored string
}

// pair holds one minute's distinct wrong passwords, including those still being checked.
type pair struct {
	since   time.Time
	guesses map[digest]bool
	scram   scramGuesses
}

// New returns a Guard that has seen no attempt yet.
func New(config Config) *Guard {
	if config.Warn == nil {
		config.Warn = func(string, ...any) {}
	}
	g := &Guard{
		config: config, pairs: map[pairKey]*pair{}, right: map[digest]time.Time{}, wrong: map[digest]time.Time{}, trusted: map[attempt]time.Time{},
		logLimiter: admission.LogLimiter{Window: logWindow, LinesMax: linesMax},
	}
	g.scheduler = scheduler{free: runtime.GOMAXPROCS(0), checks: map[attempt]*check{}, sources: map[netip.Addr]*source{}}
	rand.Read(g.key[:]) // never fails
	return g
}

// Password checks a login by password. It returns nil or wraps one of this package's errors.
func (g *Guard) Password(ctx context.Context, from Endpoint, user string, password []byte) error {
	return g.recordFailure(from, user, g.admit(ctx, from.Address, user, secret{bytes: password}))
}

// admit checks a secret, and then the address.
func (g *Guard) admit(ctx context.Context, address netip.Addr, user string, s secret) error {
	ctx, cancel := context.WithTimeout(ctx, g.config.Timeout)
	defer cancel()
	if err := g.password(ctx, address, user, s); err != nil {
		return err
	}
	return g.allowed(address, user)
}

// Certified checks a login by a certificate that TLS has verified. Certificates can't be guessed,
// so there is no limit.
func (g *Guard) Certified(from Endpoint, user string) error {
	err := error(ErrWrong)
	if _, known := g.config.Stored(user); known {
		err = g.allowed(from.Address, user)
	}
	return g.recordFailure(from, user, err)
}

// allowed checks that an authenticated user may connect from address.
func (g *Guard) allowed(address netip.Addr, user string) error {
	if !address.Unmap().IsLoopback() && slices.Contains(g.config.LoopbackUsers, user) {
		return ErrLoopbackOnly
	}
	return nil
}

func (g *Guard) password(ctx context.Context, peer netip.Addr, user string, s secret) error {
	if len(user) > userBytesMax {
		return ErrWrong
	}
	stored, _ := g.config.Stored(user)
	id := g.digest(user, stored, s)
	hasKeys := s.hasKeysIn(stored)
	address, local := admission.AddressKey(peer)
	at := attempt{address, id}
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	var here *pair // nil for loopback, which has no limit
	if !local {
		here = g.pairLocked(pairKey{address, user, stored}, now)
	}
	var err error
	if here.full(g.config.WrongMax, id) && !now.Before(g.trusted[at]) {
		err = g.beyondLimitLocked(ctx, at, stored, s, &here.scram)
	} else {
		err = g.verifyLocked(ctx, at, stored, s, here)
		here.noteScram(id, s, hasKeys)
	}
	if err == nil {
		g.trustLocked(at, time.Now())
	}
	return err
}

// verifyLocked answers from the cache, or else unlocks the guard while it waits for a check. It counts a wrong secret in here.
func (g *Guard) verifyLocked(ctx context.Context, at attempt, stored string, s secret, here *pair) error {
	now := time.Now()
	switch {
	case now.Before(g.right[at.id]):
		return nil
	case now.Before(g.wrong[at.id]):
		here.count(at.id)
		return ErrWrong
	}
	c := g.scheduler.ask(at, stored, s, here, now)
	if c == nil {
		return ErrLate
	}
	here.count(at.id) // refunded if it is right
	g.startLocked(now)
	g.mu.Unlock()
	select {
	case <-c.done:
	case <-ctx.Done():
	}
	g.mu.Lock()
	switch {
	case !c.finished:
		if g.scheduler.leave(c) {
			here.refund(at.id) // it was never checked
		}
		return fmt.Errorf("%w: %w", ErrLate, ctx.Err())
	case !c.passwordMatches:
		return ErrWrong
	}
	return nil
}

// startLocked starts waiting checks, up to one per core.
func (g *Guard) startLocked(now time.Time) {
	for {
		c, again := g.scheduler.next(now)
		if c == nil {
			g.wakeLocked(again)
			return
		}
		// A login from another address may have cached the result meanwhile.
		switch right := now.Before(g.right[c.at.id]); {
		case right, now.Before(g.wrong[c.at.id]):
			g.endLocked(c, right, now)
		default:
			go g.check(c)
		}
	}
}

// wakeLocked schedules startLocked for the end of a pause. It does nothing if after is 0.
func (g *Guard) wakeLocked(after time.Duration) {
	if after == 0 || g.scheduler.waking {
		return
	}
	g.scheduler.waking = true
	time.AfterFunc(after, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.scheduler.waking = false
		g.startLocked(time.Now())
	})
}

// check computes one hash.
func (g *Guard) check(c *check) {
	right := g.proves(c.stored, c.secret)
	clear(c.secret.bytes)
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	outcome := g.wrong
	if right {
		outcome = g.right
	}
	keep(outcome, c.at.id, now.Add(rememberedFor), now)
	g.endLocked(c, right, now)
	g.startLocked(now)
}

func (g *Guard) endLocked(c *check, right bool, now time.Time) {
	if right {
		c.here.refund(c.at.id)
	}
	g.scheduler.end(c, right, now)
}

// pairLocked returns the current minute's guesses for a user at an address.
func (g *Guard) pairLocked(key pairKey, now time.Time) *pair {
	p := g.pairs[key]
	switch {
	case p == nil:
		makeSpace(g.pairs, func(p *pair) bool { return now.Sub(p.since) >= guessWindow })
	case now.Sub(p.since) < guessWindow && len(p.guesses) > 0:
		return p
	}
	p = &pair{since: now}
	g.pairs[key] = p
	return p
}

// full reports whether trying id would exceed the limit. Repeating a counted guess never does.
func (p *pair) full(most int, id digest) bool {
	return p != nil && len(p.guesses) >= most && !p.guesses[id]
}

func (p *pair) count(id digest) {
	if p == nil {
		return
	}
	if p.guesses == nil {
		p.guesses = map[digest]bool{}
	}
	p.guesses[id] = true
}

func (p *pair) refund(id digest) {
	if p != nil {
		delete(p.guesses, id)
	}
}

func (g *Guard) trustLocked(at attempt, now time.Time) {
	if at.address.IsValid() {
		keep(g.trusted, at, now.Add(rememberedFor), now)
	}
}

// digest computes a cache key that does not reveal the credentials.
func (g *Guard) digest(user, stored string, s secret) (id digest) {
	m := hmac.New(sha256.New, g.key[:])
	for _, part := range [][]byte{[]byte(user), []byte(stored), []byte(s.mechanism), s.bytes} {
		var size [8]byte
		binary.BigEndian.PutUint64(size[:], uint64(len(part)))
		m.Write(size[:])
		m.Write(part)
	}
	m.Sum(id[:0])
	return id
}

// keep stores key with its expiry time.
func keep[K comparable](kept map[K]time.Time, key K, until, now time.Time) {
	if _, has := kept[key]; !has {
		makeSpace(kept, func(until time.Time) bool { return !now.Before(until) })
	}
	kept[key] = until
}

// makeSpace frees space in a full map. It removes expired entries, then arbitrary ones if needed.
// Clearing the whole map would reset every attacker's count.
func makeSpace[K comparable, V any](kept map[K]V, expired func(V) bool) {
	if len(kept) < keptMax {
		return
	}
	for key, v := range kept {
		if expired(v) {
			delete(kept, key)
		}
	}
	for key := range kept {
		if len(kept) < keptMax-keptMax/16 {
			return
		}
		delete(kept, key)
	}
}
