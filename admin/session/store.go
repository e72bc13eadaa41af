package session

import (
	"crypto/rand"
	"crypto/sha256"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
)

const (
	// Lifetime is the time after which a user must sign in again.
	Lifetime = 12 * time.Hour
	// perUserMax bounds memory. It applies to each user, so nobody can end others' sessions.
	perUserMax = 32
)

// Secrets identify a session.
type Secrets struct{ Cookie, Token string }

// key hashes the secrets, so that the duration of a lookup reveals nothing about them.
func (s Secrets) key() key { return sha256.Sum256([]byte(s.Cookie + "\x00" + s.Token)) }

type key [sha256.Size]byte

type session struct {
	user  *catalog.User // at the time of the sign-in
	began time.Time
}

// Store holds the sessions of a node. It is safe for concurrent use.
type Store struct {
	findUser func(name string) (*catalog.User, bool)

	mu       sync.Mutex
	sessions map[key]session
}

// NewStore returns an empty Store. findUser returns a user's current entry.
func NewStore(findUser func(name string) (*catalog.User, bool)) *Store {
	return &Store{findUser: findUser, sessions: map[key]session{}}
}

// Begin starts a session. If the user has too many, it ends the oldest one.
func (s *Store) Begin(user *catalog.User) Secrets {
	s.Sweep()
	s.mu.Lock()
	defer s.mu.Unlock()
	var own []key
	for k, other := range s.sessions {
		if other.user.Name == user.Name {
			own = append(own, k)
		}
	}
	if len(own) >= perUserMax {
		delete(s.sessions, slices.MinFunc(own, func(a, b key) int { return s.sessions[a].began.Compare(s.sessions[b].began) }))
	}
	secrets := Secrets{rand.Text(), rand.Text()}
	s.sessions[secrets.key()] = session{user, time.Now()}
	return secrets
}

// User returns the user of a valid session.
func (s *Store) User(secrets Secrets) (name string, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	found, ok := s.sessions[secrets.key()]
	if !ok || !s.valid(found) {
		return "", false
	}
	return found.user.Name, true
}

// End ends a session, if it exists.
func (s *Store) End(secrets Secrets) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.sessions, secrets.key())
}

// Sweep deletes invalid sessions. Call it after each change of users: otherwise, restoring
// a user's tags would revive the sessions.
func (s *Store) Sweep() {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.sessions, func(_ key, found session) bool { return !s.valid(found) })
}

func (s *Store) valid(found session) bool {
	now, ok := s.findUser(found.user.Name)
	return ok && now.Hash == found.user.Hash && slices.Equal(now.Tags, found.user.Tags) && time.Since(found.began) < Lifetime
}
