package catalog

import (
	"cmp"

	"github.com/millrace/millrace/cluster/password/scram"
)

// DecoyKeyBytes is the size of the secret from which names without SCRAM keys get their salts.
const DecoyKeyBytes = 32

// Credentials returns the user's hash and SCRAM keys apart.
func (u *User) Credentials() scram.Credentials { return scram.Read(u.Hash) }

// ScramChallenge returns the keys with which a SCRAM login begins. A name without keys gets a decoy, which is the same
// on all nodes. It is made for every name, so that the time tells nothing either.
func (s *State) ScramChallenge(name string, m scram.Mechanism) scram.Keys {
	decoy := scram.Decoy(s.decoyKey, name, m, func(yield func(scram.Shape) bool) {
		for _, use := range s.shapes.all() {
			if !yield(use.shape) {
				return
			}
		}
	})
	if u, exists := s.User(name); exists {
		if keys, has := u.Credentials().KeysOf(m); has {
			return keys
		}
	}
	return decoy
}

// shapeUse counts the stored keys of one shape.
type shapeUse struct {
	shape scram.Shape
	keys  int
}

// putUser stores a new user, or a new version of one.
func (e *edit) putUser(u *User) {
	e.removeUser(u.Name)
	e.users = e.users.put(u.Name, u)
	e.countShapes(u, +1)
}

func (e *edit) removeUser(name string) {
	if u, exists := e.users.get(name); exists {
		e.users = e.users.remove(name)
		e.countShapes(u, -1)
	}
}

func (e *edit) countShapes(u *User, by int) {
	for _, k := range u.Credentials().Keys {
		shape := k.Shape()
		use, _ := e.shapes.get(shape.String())
		if use.keys+by == 0 {
			e.shapes = e.shapes.remove(shape.String())
		} else {
			e.shapes = e.shapes.put(shape.String(), shapeUse{shape, use.keys + by})
		}
	}
}

// refuseBadKeys refuses a user's hash with keys that can't be read.
func (e *edit) refuseBadKeys(hash string) *Refusal {
	if _, err := scram.Parse(hash); err != nil && e.Agreed() >= Release011 {
		return refuse(ErrBadArgument, "%v", err)
	}
	return nil
}

// ChangeScramKeys sets or deletes a user's keys for one mechanism, as Kafka's clients do. Setting them creates a missing
// user, without tags or permissions.
//
// The command combines them with the user's other credentials. A node that did so from its own view could bring back a
// password that has just been replaced.
type ChangeScramKeys struct {
	Name string `json:"name"`
	// Set is the text of scram.Keys. Without it, the keys of Delete are deleted.
	Set    string          `json:"set,omitempty"`
	Delete scram.Mechanism `json:"delete,omitempty"`
}

func (*ChangeScramKeys) kind() string { return "user.scram" }

func (c *ChangeScramKeys) apply(e *edit) []Outcome {
	if r := cmp.Or(c.check(&e.State), e.refuseLockout(c)); r != nil {
		return singleResult(r)
	}
	_, after := c.user(&e.State)
	e.putUser(&after)
	e.accessChanged()
	return singleResult(nil)
}

func (c *ChangeScramKeys) check(s *State) *Refusal {
	if c.Set != "" {
		if _, err := scram.ParseKeys(c.Set); err != nil {
			return refuse(ErrBadArgument, "%v", err)
		}
		return checkName("user name", c.Name)
	}
	if u, exists := s.User(c.Name); exists {
		if _, has := u.Credentials().KeysOf(c.Delete); has {
			return nil
		}
	}
	return refuse(ErrUserMissing, "%.255q with keys for %.20s", c.Name, c.Delete)
}

func (c *ChangeScramKeys) user(s *State) (_ string, after User) {
	after.Name = c.Name
	if before, exists := s.User(c.Name); exists {
		after = *before
	}
	if keys, err := scram.ParseKeys(c.Set); err == nil {
		after.Hash = after.Credentials().With(keys).Text()
	} else {
		after.Hash = after.Credentials().Without(c.Delete).Text()
	}
	return c.Name, after
}
