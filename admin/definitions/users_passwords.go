package definitions

import (
	"cmp"
	"encoding/json"
	"errors"
	"slices"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/password"
	"github.com/millrace/millrace/cluster/password/scram"
)

// This file converts between a user's stored hash and the fields of a file.
//
// SCRAM keys travel in a field of their own. Release 0.10 skips a hash that it can't read, and every release takes an
// empty one for "no change", so a standby would keep accepting the old password. Where keys are the password, the
// file's hash is therefore scram.Locked.

// ScramKeys are a user's keys for one mechanism. The fields are those of a UserScramCredentialRecord in Kafka's
// metadata log, so that users can move with their passwords.
type ScramKeys struct {
	// Mechanism is its name, or Kafka's number.
	Mechanism  json.RawMessage `json:"mechanism"`
	Iterations int             `json:"iterations"`
	Salt       []byte          `json:"salt"`
	StoredKey  []byte          `json:"storedKey"`
	ServerKey  []byte          `json:"serverKey"`
	// Plain marks the first keys as the password of all other logins, if the hash is scram.Locked.
	Plain bool `json:"plain,omitempty"`
}

func (k ScramKeys) keys() scram.Keys {
	keys := scram.Keys{Rounds: k.Iterations, Salt: k.Salt, StoredKey: k.StoredKey, ServerKey: k.ServerKey}
	var number int8
	if json.Unmarshal(k.Mechanism, &keys.Mechanism) != nil && json.Unmarshal(k.Mechanism, &number) == nil {
		keys.Mechanism = scram.Numbered(number)
	}
	return keys
}

// exportKeys returns the hash that a file has for credentials, and their keys.
func exportKeys(c scram.Credentials) (hash string, list []ScramKeys) {
	for _, k := range c.Keys {
		list = append(list, ScramKeys{Mechanism: encode(k.Mechanism), Iterations: k.Rounds, Salt: k.Salt, StoredKey: k.StoredKey, ServerKey: k.ServerKey})
	}
	if c.KeysArePassword() {
		list[0].Plain = true
		return scram.Locked, list
	}
	return c.Hash, list
}

// SamePassword reports whether two entries have the same password or hash, and the same SCRAM keys.
func (u *User) SamePassword(other User) bool {
	return u.Hash == other.Hash && u.Password == other.Password && slices.EqualFunc(u.Keys, other.Keys, func(a, b ScramKeys) bool {
		return a.Plain == b.Plain && a.keys().Text() == b.keys().Text()
	})
}

// DropPassword makes the entry leave the user's password and keys as they are.
func (u *User) DropPassword() {
	u.Secret = admin.Secret{}
	u.Keys = nil
}

// hash returns the entry's password or hash in the stored form, in place of old. It ignores the field Keys.
func (u *User) hash(old string) (string, error) {
	switch {
	case u.Hash != "" && u.Algorithm == "rabbit_password_hashing_md5":
		return "", errMD5
	case u.Algorithm == ownAlgorithm && u.Password == "" && !u.Scram:
		return u.Hash, password.Check(u.Hash)
	}
	return u.Replacing(old)
}

// withKeys adds the entry's keys to its hash. Without a hash, the first keys are the password.
func (u *User) withKeys(hash string) (string, error) {
	c := scram.Credentials{Hash: scram.Read(hash).Hash}
	if c.Hash == scram.Locked && u.Keys[0].Plain {
		c.Hash = ""
	}
	for _, k := range u.Keys {
		keys := k.keys()
		if err := keys.Check(); err != nil {
			return "", err
		}
		c.Keys = append(c.Keys, keys)
	}
	return c.Text(), password.Check(c.Text())
}

var errKeysBesidePassword = errors.New(`they can't stand beside "password"; use "scram": true there`)

// hash returns the hash that a user is to have. The stored one stays if the file gives
// no password or the same one: a new salt would make every import a change.
func (p *Plan) hash(u *User, stored string) (hash string, err error) {
	if u.Hash == "" && len(u.Keys) == 0 && (u.Password == "" || p.hasPassword(stored, u.Secret)) {
		return stored, nil
	}
	if hash, err = u.hash(stored); err != nil {
		return "", err
	}
	if len(u.Keys) > 0 {
		hash = cmp.Or(p.addKeys(u, hash), stored)
	}
	switch {
	case u.Name != p.options.User || hash == stored:
		return hash, nil
	case !p.options.Proves(hash, []byte(p.options.Password)):
		return "", errOwnPassword
	case scram.HasKeys(hash):
		return hash, nil
	}
	return stored, nil
}

// hasPassword reports whether setting a password would change no login.
func (p *Plan) hasPassword(stored string, s admin.Secret) bool {
	keys := scram.Read(stored).Keys
	lacksKeys := s.Scram && len(keys) < len(scram.Mechanisms)
	isOther := func(k scram.Keys) bool { return !k.Matches([]byte(s.Password)) }
	return stored != "" && !lacksKeys && !slices.ContainsFunc(keys, isOther) && p.options.Proves(stored, []byte(s.Password))
}

// addKeys returns a hash with the entry's keys. If those can't be stored, the hash counts all the same, because it
// revokes the old password.
func (p *Plan) addKeys(u *User, hash string) string {
	whole, err := u.withKeys(hash)
	if u.Password != "" {
		err = errKeysBesidePassword
	}
	if err = cmp.Or(err, p.state.CheckVersion(catalog.Release011)); err != nil {
		p.note(Entry{Kind: "SCRAM keys", Name: u.Name}, Skipped, err.Error())
		return hash
	}
	return whole
}
