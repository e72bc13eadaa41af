package catalog

import (
	"cmp"
	"iter"
	"regexp"
	"strings"
)

// A TopicPermission limits the keys that a user may use with one topic exchange. It only narrows the
// user's Permission, so without one every key is allowed. It outlasts the exchange and the Permission.
type TopicPermission struct {
	VHost    string `json:"vhost"`
	User     string `json:"user"`
	Exchange string `json:"exchange"`
	// Keys are the patterns as they were given.
	Keys KeyPatterns `json:"keys"`
	// Translated is matched in place of Expanded, if that is not in RE2 syntax.
	Translated KeyPatterns `json:"translated,omitzero"`

	write, read *regexp.Regexp
}

// KeyPatterns are regular expressions that are searched anywhere in a key. The empty one matches
// only the empty key.
type KeyPatterns struct {
	Write string `json:"write"` // for routing keys
	Read  string `json:"read"`  // for binding keys
}

// Expanded returns the patterns with the names in place of {username} and {vhost}. A name matches
// only itself, so that a user called .* gains nothing.
func (p *TopicPermission) Expanded() KeyPatterns {
	names := strings.NewReplacer("{username}", regexp.QuoteMeta(p.User), "{vhost}", regexp.QuoteMeta(p.VHost))
	return KeyPatterns{names.Replace(p.Keys.Write), names.Replace(p.Keys.Read)}
}

func (p *TopicPermission) compile() *Refusal {
	re2 := cmp.Or(p.Translated, p.Expanded())
	var err error
	if p.write, err = regexp.Compile(cmp.Or(re2.Write, "^$")); err != nil {
		return refuse(ErrBadArgument, "write pattern %q: %v", p.Keys.Write, err)
	}
	if p.read, err = regexp.Compile(cmp.Or(re2.Read, "^$")); err != nil {
		return refuse(ErrBadArgument, "read pattern %q: %v", p.Keys.Read, err)
	}
	return nil
}

func (p *TopicPermission) allows(a Action, routingKey string) bool {
	if p.Translated != (KeyPatterns{}) && strings.Contains(routingKey, "\n") {
		return false // a translation is exact only for text without line breaks
	}
	if a == Write {
		return p.write.MatchString(routingKey)
	}
	return p.read.MatchString(routingKey)
}

func (p *TopicPermission) key() string { return key(p.VHost, p.User, p.Exchange) }

// TopicPermission looks up a user's limit on the keys of an exchange.
func (s *State) TopicPermission(vhost, user, exchange string) (*TopicPermission, bool) {
	// Every message to a topic exchange causes this lookup. Unlike key, this keeps short names off the heap.
	return s.topics.get(vhost + keySeparator + user + keySeparator + exchange)
}

// TopicPermissions yields all topic permissions, by virtual host, user and exchange.
func (s *State) TopicPermissions() iter.Seq[*TopicPermission] { return values(s.topics.all()) }

// TopicPermissionsOf yields a user's topic permissions in a virtual host, by exchange.
func (s *State) TopicPermissionsOf(vhost, user string) iter.Seq[*TopicPermission] {
	return values(within(s.topics, vhost, user))
}

// AllowsKey reports whether a user may use a key of a topic exchange: Write to publish, and Read to
// bind. It checks only the topic permission, so the caller must also check the user's permission
// for the exchange itself (State.Allowed).
func (s *State) AllowsKey(vhost, user string, a Action, exchange, routingKey string) bool {
	p, limited := s.TopicPermission(vhost, user, exchange)
	return !limited || p.allows(a, routingKey)
}

// SetTopicPermission creates or replaces a topic permission. The exchange need not exist.
type SetTopicPermission struct {
	Permission TopicPermission `json:"permission"`
	// OnlyNew makes it an ErrExists to replace one.
	OnlyNew bool `json:"only-new,omitempty" since:"11"`
}

func (*SetTopicPermission) kind() string { return "topic-permission.set" }

func (c *SetTopicPermission) apply(e *edit) []Outcome {
	p := c.Permission
	if r := cmp.Or(e.refuseUnknown(p.VHost, p.User), p.compile()); r != nil {
		return singleResult(r)
	}
	if r := checkName("exchange name", p.Exchange); r != nil && p.Exchange != "" { // RabbitMQ takes the default exchange too
		return singleResult(r)
	}
	if _, exists := e.topics.get(p.key()); exists && c.OnlyNew {
		return singleResult(refuse(ErrExists, "a topic permission of %q for %q in virtual host %q", p.User, p.Exchange, p.VHost))
	}
	e.topics = e.topics.put(p.key(), &p)
	e.accessChanged()
	return singleResult(nil)
}

// ClearTopicPermissions lets a user use every key again. It also succeeds if nothing limits the user.
type ClearTopicPermissions struct {
	VHost string `json:"vhost"`
	User  string `json:"user"`
	// Exchange is nil for all exchanges.
	Exchange *string `json:"exchange,omitempty"`
}

func (*ClearTopicPermissions) kind() string { return "topic-permission.clear" }

func (c *ClearTopicPermissions) apply(e *edit) []Outcome {
	if r := e.refuseUnknown(c.VHost, c.User); r != nil {
		return singleResult(r)
	}
	for k, p := range within(e.topics, c.VHost, c.User) {
		if c.Exchange == nil || *c.Exchange == p.Exchange {
			e.topics = e.topics.remove(k)
		}
	}
	e.accessChanged()
	return singleResult(nil)
}
