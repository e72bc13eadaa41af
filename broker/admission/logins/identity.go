package logins

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker/admission/tokens"
	"github.com/millrace/millrace/cluster/catalog"
)

// TokenPrefix begins the name of a token's user. Connections, limits, and the permission in a new
// virtual host all go by user name. With the prefix, an issuer can't name a local user.
const TokenPrefix = "oauth:"

// Identity is who a client has proved to be. The rights of a local user are in the catalog, and
// those of a token's user are in the token. Ask the Identity, and never the catalog by name.
//
// Two equal values have the same rights in the same catalog.
type Identity struct {
	Name  string
	token *tokens.Token // nil for a local user
}

// ByToken reports whether the client has logged in with a token.
func (id Identity) ByToken() bool { return id.token != nil }

// Expired reports whether the client has logged in with a token that is no longer valid.
func (id Identity) Expired() bool { return id.ByToken() && !time.Now().Before(id.token.Expires) }

// Remaining returns how long the token is still valid. It is only for an identity that is ByToken.
func (id Identity) Remaining() time.Duration { return time.Until(id.token.Expires) }

// Is reports whether a user name that the client has sent refers to this identity.
func (id Identity) Is(name string) bool {
	return name == id.Name || id.ByToken() && name == id.token.User
}

// ImpersonatorTag lets a user publish messages whose user_id names somebody else.
const ImpersonatorTag = "impersonator"

// MayPublishAs reports whether the user may give a message this user_id.
func (id Identity) MayPublishAs(view *catalog.State, name string) bool {
	if id.Is(name) {
		return true
	}
	tags, _ := id.Tags(view)
	return slices.Contains(tags, ImpersonatorTag)
}

// Tags returns the user's tags. valid is false if the user is deleted or the token has expired.
// It is also false if a local user has the name of the token's user, prefix included.
func (id Identity) Tags(view *catalog.State) (tags []string, valid bool) {
	user, local := view.User(id.Name)
	switch {
	case !id.ByToken() && local:
		return user.Tags, true
	case id.ByToken() && !local && !id.Expired():
		return id.token.Tags, true
	}
	return nil, false
}

// MayEnter reports whether the login is still valid, and the user may use an existing virtual host.
func (id Identity) MayEnter(view *catalog.State, vhost string) bool {
	_, valid := id.Tags(view)
	if _, exists := view.VHost(vhost); !exists || !valid {
		return false
	}
	if id.ByToken() {
		return id.token.MayEnter(vhost)
	}
	_, allowed := view.Permission(vhost, id.Name)
	return allowed
}

// Allowed reports whether the user may act on a stream or an exchange.
func (id Identity) Allowed(view *catalog.State, vhost string, action catalog.Action, name string) bool {
	if id.ByToken() {
		return id.token.Allows(vhost, action, name)
	}
	return view.Allowed(vhost, id.Name, action, name)
}

// MayUseGroup reports whether the user may join a Kafka group, and change or delete its offsets.
func (id Identity) MayUseGroup(view *catalog.State, vhost, group string) bool {
	if id.ByToken() {
		return id.token.AllowsGroup(vhost, group)
	}
	p, exists := view.Permission(vhost, id.Name)
	return exists && p.AllowsGroup(group)
}

// MayRoute reports whether the user may use a routing key of a topic exchange: Write to publish, and
// Read to bind. Ask Allowed too.
func (id Identity) MayRoute(view *catalog.State, vhost string, action catalog.Action, exchange, routingKey string) bool {
	if id.ByToken() {
		return id.token.AllowsKey(vhost, action, exchange, routingKey)
	}
	return view.AllowsKey(vhost, id.Name, action, exchange, routingKey)
}

// ErrOtherUser refuses a login renewal that names a different user.
var ErrOtherUser = errors.New("a connection can't change its user")

// Session holds the identity of a connection, which a renewal replaces. The zero value has no
// rights. It is safe for concurrent use.
type Session struct {
	identity atomic.Pointer[Identity]

	mu      sync.Mutex // guards the fields below
	expired func()     // nil after End
	timer   *time.Timer
}

// Begin sets the first identity. If a token expires without a renewal, another goroutine calls expired.
func (s *Session) Begin(id Identity, expired func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expired = expired
	s.setLocked(id)
}

// Identity returns the current identity.
func (s *Session) Identity() Identity {
	if id := s.identity.Load(); id != nil {
		return *id
	}
	return Identity{}
}

// Renew replaces the identity by a newer one of the same user. The caller must then check again
// what the connection is using.
func (s *Session) Renew(id Identity) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := s.Identity(); id.Name != old.Name || id.ByToken() != old.ByToken() {
		return ErrOtherUser
	}
	s.setLocked(id)
	return nil
}

// End stops watching for the expiry.
func (s *Session) End() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expired = nil
	s.setLocked(s.Identity())
}

func (s *Session) setLocked(id Identity) {
	s.identity.Store(&id)
	if s.timer != nil {
		s.timer.Stop()
	}
	if id.ByToken() && s.expired != nil {
		s.timer = time.AfterFunc(time.Until(id.token.Expires), s.expired)
	}
}
