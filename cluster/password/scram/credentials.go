package scram

import (
	"fmt"
	"slices"
	"strings"
)

// Locked is an argon2id hash that no password matches, because its sum is made up. It stands where an empty hash would
// be taken for "no change": an import of any release keeps the old password then.
const Locked = "$argon2id$v=19$m=19456,t=2,p=1$bWlsbHJhY2UubG9ja2VkLg$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"

// Credentials are all that a user can log in with, except a certificate. The catalog stores them as one text, so
// everything that watches a user's hash notices new keys too. The text's first part decides logins by password:
//
//	Hash     Keys          made by                                   a password must match
//	a hash   none, or any  Millrace has made all from one password   Hash
//	""       one or two    Kafka's clients have set each by itself   Keys[0]
//	Locked   none, or one  they have deleted the former Keys[0]      nothing does
//	""       none          the user needs a certificate              nothing does
type Credentials struct {
	Hash string // in a form of package password
	Keys []Keys // at most one for each mechanism
}

// Text returns the stored form: the hash and the keys, with spaces between them.
func (c Credentials) Text() string {
	var parts []string
	if c.Hash != "" {
		parts = append(parts, c.Hash)
	}
	for _, k := range c.Keys {
		parts = append(parts, k.Text())
	}
	return strings.Join(parts, " ")
}

// HasKeys reports whether a stored text holds keys, be they readable or not.
func HasKeys(stored string) bool { return strings.Contains(" "+stored, " "+keysPrefix) }

// Parse reads what Text wrote, but doesn't look into the hash. The error is an ErrBadKeys.
func Parse(stored string) (c Credentials, _ error) {
	parts := strings.Split(" "+stored, " "+keysPrefix)
	c.Hash = strings.TrimPrefix(parts[0], " ")
	for _, part := range parts[1:] {
		k, err := ParseKeys(keysPrefix + part)
		if err != nil {
			return Credentials{}, err
		}
		if _, twice := c.KeysOf(k.Mechanism); twice {
			return Credentials{}, fmt.Errorf("%w: there are two for %s", ErrBadKeys, k.Mechanism)
		}
		c.Keys = append(c.Keys, k)
	}
	return c, nil
}

// Read is Parse for a text from the catalog, which refuses bad keys. A damaged one gives credentials that accept nothing.
func Read(stored string) Credentials {
	c, _ := Parse(stored)
	return c
}

// KeysOf returns the keys of one mechanism.
func (c Credentials) KeysOf(m Mechanism) (Keys, bool) {
	at := slices.IndexFunc(c.Keys, func(k Keys) bool { return k.Mechanism == m })
	if at < 0 {
		return Keys{}, false
	}
	return c.Keys[at], true
}

// Mechanisms lists those that have keys, in the order of their numbers.
func (c Credentials) Mechanisms() (list []Mechanism) {
	for _, k := range c.Keys {
		list = append(list, k.Mechanism)
	}
	slices.Sort(list)
	return list
}

// KeysArePassword reports whether Keys[0] stands in for the hash.
func (c Credentials) KeysArePassword() bool { return c.Hash == "" && len(c.Keys) > 0 }

// HasPassword reports whether the user can log in by sending a password, as PLAIN and HTTP do.
func (c Credentials) HasPassword() bool {
	return c.KeysArePassword() || c.Hash != "" && c.Hash != Locked
}

// With returns the credentials after a Kafka client has set keys, which become the user's password.
//
// A password that Millrace has set ends with all its keys, or a leaked one would still work on the other ports. Keys
// that such a client has set for the other mechanism stay, because Kafka's tools set one mechanism at a time.
func (c Credentials) With(k Keys) Credentials {
	if c.Hash != "" && c.Hash != Locked {
		return Credentials{Keys: []Keys{k}}
	}
	return Credentials{Keys: append([]Keys{k}, c.Without(k.Mechanism).Keys...)}
}

// Without returns the credentials after a Kafka client has deleted the keys of a mechanism. The other mechanism's keys
// never take over as the password, because they may be those of an older one.
func (c Credentials) Without(m Mechanism) Credentials {
	if c.KeysArePassword() && c.Keys[0].Mechanism == m {
		c.Hash = Locked
	}
	c.Keys = slices.DeleteFunc(slices.Clone(c.Keys), func(k Keys) bool { return k.Mechanism == m })
	return c
}
