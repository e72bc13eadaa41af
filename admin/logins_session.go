package admin

import (
	"crypto/rand"
	"crypto/sha256"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/broker/admission/logins"
	"github.com/millrace/millrace/cluster/catalog"
)

// This file remembers who is signed in to the console.
//
// A session has two secrets, and a request needs both. One travels in a cookie that scripts
// can't read. The console sends the other in a header, which other sites can't do. The second
// secret also matters because browsers send a cookie to every port of a host.
//
// Sessions live in the memory of one node. logins.go checks the passwords.

const (
	// sessionLifetime is the time after which a user must sign in again.
	sessionLifetime = 12 * time.Hour
	// perUserMax bounds memory. It applies to each user, so nobody can end others' sessions.
	perUserMax = 32
)

// sessionSecrets identify a session.
type sessionSecrets struct{ Cookie, Token string }

// key hashes the secrets, so that the duration of a lookup reveals nothing about them.
func (s sessionSecrets) key() sessionKey { return sha256.Sum256([]byte(s.Cookie + "\x00" + s.Token)) }

type sessionKey [sha256.Size]byte

type session struct {
	identity logins.Identity
	user     *catalog.User // at the time of the sign-in; nil for a token's user
	began    time.Time
}

// sessionStore holds the sessions of a node. It is safe for concurrent use.
type sessionStore struct {
	findUser func(name string) (*catalog.User, bool)

	mu       sync.Mutex
	sessions map[sessionKey]session
}

// newSessionStore returns an empty sessionStore. findUser returns a user's current entry.
func newSessionStore(findUser func(name string) (*catalog.User, bool)) *sessionStore {
	return &sessionStore{findUser: findUser, sessions: map[sessionKey]session{}}
}

// Begin starts a session. If the user has too many, it ends the oldest one.
func (s *sessionStore) Begin(id logins.Identity, user *catalog.User) sessionSecrets {
	s.Sweep()
	s.mu.Lock()
	defer s.mu.Unlock()
	var own []sessionKey
	for k, other := range s.sessions {
		if other.identity.Name == id.Name {
			own = append(own, k)
		}
	}
	if len(own) >= perUserMax {
		delete(s.sessions, slices.MinFunc(own, func(a, b sessionKey) int { return s.sessions[a].began.Compare(s.sessions[b].began) }))
	}
	secrets := sessionSecrets{rand.Text(), rand.Text()}
	s.sessions[secrets.key()] = session{id, user, time.Now()}
	return secrets
}

// User returns the user of a valid session.
func (s *sessionStore) User(secrets sessionSecrets) (id logins.Identity, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	found, ok := s.sessions[secrets.key()]
	if !ok || !s.valid(found) {
		return logins.Identity{}, false
	}
	return found.identity, true
}

// End ends a session, if it exists.
func (s *sessionStore) End(secrets sessionSecrets) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.sessions, secrets.key())
}

// Sweep deletes invalid sessions. Call it after each change of users: otherwise, restoring
// a user's tags would revive the sessions.
func (s *sessionStore) Sweep() {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.sessions, func(_ sessionKey, found session) bool { return !s.valid(found) })
}

func (s *sessionStore) valid(found session) bool {
	if time.Since(found.began) >= sessionLifetime {
		return false
	}
	if found.identity.ByToken() {
		return !found.identity.Expired()
	}
	now, ok := s.findUser(found.user.Name)
	return ok && now.Hash == found.user.Hash && slices.Equal(now.Tags, found.user.Tags)
}
