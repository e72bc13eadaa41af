package definitions

import (
	"slices"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/password"
)

// Everybody knows the login guest/guest, and most files from RabbitMQ have it as an administrator. A cluster that was
// founded with a password, or whose guest was replaced, must not get it back from a copy.

// Guest is the name of that user.
const Guest = password.Guest

// GuestLeftOut is the report on that user. It is not Skipped, because every move from RabbitMQ would then fail.
var GuestLeftOut = Entry{
	Kind: "user", Name: Guest, Outcome: Ignored,
	Reason: "its password is guest, so it is left out with its permissions; give its applications another user",
}

// WithoutDefaultGuest returns a copy of a file that lacks guest and its permissions, if its password is guest.
// Otherwise it returns the file itself. It is for a cluster that has no such user.
func (f *File) WithoutDefaultGuest() (_ *File, leftOut bool) {
	if !slices.ContainsFunc(f.Users, isDefaultGuest) {
		return f, false
	}
	rest := *f
	rest.Users = slices.DeleteFunc(slices.Clone(f.Users), func(u User) bool { return u.Name == Guest })
	rest.Permissions = slices.DeleteFunc(slices.Clone(f.Permissions), func(p admin.Permission) bool { return p.User == Guest })
	rest.TopicPermissions = slices.DeleteFunc(slices.Clone(f.TopicPermissions), func(p TopicPermission) bool { return p.User == Guest })
	return &rest, true
}

func isDefaultGuest(u User) bool {
	switch {
	case u.Name != Guest:
		return false
	case slices.ContainsFunc(u.Keys, func(k ScramKeys) bool { return k.keys().Check() == nil && k.keys().Matches([]byte(Guest)) }):
		return true
	case u.Hash == "":
		return u.Password == Guest
	}
	hash, err := u.hash("")
	return err == nil && password.IsGuest(hash)
}

// keepGuestOut returns the file in a form that neither creates guest/guest, nor gives an existing guest that password.
func (p *Plan) keepGuestOut(f *File) *File {
	old, exists := p.state.User(Guest)
	if !exists {
		rest, leftOut := f.WithoutDefaultGuest()
		if leftOut {
			p.Report.Entries = append(p.Report.Entries, GuestLeftOut)
		}
		return rest
	}
	// An unchanged hash needs no check, which saves a feed its time at each reading of the source.
	at := slices.IndexFunc(f.Users, func(u User) bool { return u.Name == Guest })
	isUnchanged := at < 0 || f.Users[at].SamePassword(UserOf(old))
	if isUnchanged || p.options.AccessOnly || !isDefaultGuest(f.Users[at]) || password.IsGuest(old.Hash) {
		return f
	}
	p.note(Entry{Kind: "password", Name: Guest}, Ignored, "it would become guest, so the user keeps its own")
	kept := *f
	kept.Users = slices.Clone(f.Users)
	kept.Users[at].DropPassword()
	return &kept
}
