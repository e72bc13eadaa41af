package catalog

import (
	"slices"
	"strings"
)

// CanAdminister reports whether the user is an administrator who can log in. The HTTP APIs
// take no certificate, and basic authentication can't carry a name with a colon.
func (u *User) CanAdminister() bool { return u.isAdministrator() && u.Credentials().HasPassword() }

func (u *User) isAdministrator() bool {
	return slices.Contains(u.Tags, AdministratorTag) && !strings.Contains(u.Name, ":")
}

// canAdminister is CanAdminister as all members decide it. Older releases take scram.Locked for a password.
func (s *State) canAdminister(u *User) bool {
	if s.Agreed() < Release011 {
		return u.isAdministrator() && u.Hash != ""
	}
	return u.CanAdminister()
}

// A userChange is a Body that can take a user's password or tags away.
type userChange interface {
	// user names the user, and returns what the command makes of it.
	user(s *State) (name string, after User)
}

func (c *PutUser) user(s *State) (string, User) {
	if before, ok := s.User(c.Name); ok && c.New {
		return c.Name, *before
	}
	return c.Name, User{Name: c.Name, Hash: c.Hash, Tags: c.Tags}
}

func (c *ChangeUser) user(s *State) (_ string, after User) {
	if before, ok := s.User(c.Name); ok {
		after = *before
	}
	if c.Hash != nil {
		after.Hash = *c.Hash
	}
	if c.Tags != nil {
		after.Tags = s.KeptTags(*c.Tags)
	}
	return c.Name, after
}

func (c *DeleteUser) user(*State) (string, User) { return c.Name, User{} }

// refuseLockout refuses a change that would leave no administrator who can log in. It runs when the
// command is applied, so two concurrent changes can't both pass. Logs from before 0.3 were applied without it.
func (s *State) refuseLockout(c userChange) *Refusal {
	if s.Agreed() < Release03 {
		return nil
	}
	name, after := c.user(s)
	if before, ok := s.User(name); !ok || !s.canAdminister(before) || s.canAdminister(&after) {
		return nil
	}
	for u := range s.Users() {
		if u.Name != name && s.canAdminister(u) {
			return nil
		}
	}
	return refuse(ErrUnsafe, "%q is the last administrator who can log in; give another user a password and the tag %s first", name, AdministratorTag)
}
