package catalog

import (
	"cmp"
	"regexp"
	"slices"
)

// The tags of a user that the catalog's rules or the ports depend on.
const (
	// AdministratorTag lets a user do everything on the HTTP APIs.
	AdministratorTag = "administrator"
	// ResumeTag has the node store the offsets of a user's AMQP consumers that send no arguments.
	ResumeTag = "resume"
)

// CreateVHost makes a name space for streams.
type CreateVHost struct {
	Name string `json:"name"`
	// Owner gets all permissions in it. An unknown user is ignored.
	Owner string `json:"owner,omitempty"`
}

func (*CreateVHost) kind() string { return "vhost.create" }

func (c *CreateVHost) apply(e *edit) []Outcome {
	if r := checkName("virtual host name", c.Name); r != nil {
		return singleResult(r)
	}
	if _, ok := e.vhosts.get(c.Name); ok {
		return singleResult(refuse(ErrVHostExists, "%q", c.Name))
	}
	e.vhosts = e.vhosts.put(c.Name, &VHost{Name: c.Name, Created: e.at})
	e.accessChanged()
	if _, ok := e.users.get(c.Owner); ok {
		all := SetPermission{VHost: c.Name, User: c.Owner, Configure: ".*", Write: ".*", Read: ".*"}
		all.apply(e)
	}
	return singleResult(nil)
}

// DeleteVHost deletes a virtual host with its streams, super streams, policies and
// permissions.
type DeleteVHost struct {
	Name string `json:"name"`
	// KeepMillis is how long the streams can be undeleted. With 0 they go at once.
	KeepMillis int64 `json:"keep-ms,omitempty" since:"3"`
}

func (*DeleteVHost) kind() string { return "vhost.delete" }

func (c *DeleteVHost) apply(e *edit) []Outcome {
	if v, ok := e.vhosts.get(c.Name); !ok {
		return singleResult(refuse(ErrVHostMissing, "%q", c.Name))
	} else if v.Metadata.Protected {
		return singleResult(refuse(ErrUnsafe, "virtual host %q is protected from deletion; millrace vhost unprotect allows it", c.Name))
	}
	if r := e.checkClient(c.Name); r != nil { // the client could create it again, and it would be open
		return singleResult(r)
	}
	before := e.State // the loops below iterate over the old state
	for _, x := range within(before.exchanges, c.Name) {
		e.removeExchange(x.VHost, x.Name)
	}
	for stream := range before.StreamsOf(c.Name) { // after the exchanges, so that none is searched
		e.dropStream(stream)
	}
	e.keepDropped(&before, c.KeepMillis)
	e.orphanDeleted(c.Name)
	for f := range before.Feeds() {
		if f.VHost == c.Name {
			e.dropFeed(f)
		}
	}
	for _, p := range within(before.permissions, c.Name) {
		e.permissions = e.permissions.remove(key(p.VHost, p.User))
	}
	for k := range within(before.topics, c.Name) {
		e.topics = e.topics.remove(k)
	}
	e.vhosts = e.vhosts.remove(c.Name)
	e.accessChanged()
	return singleResult(nil)
}

// PutUser creates a user, or replaces its hash and tags.
type PutUser struct {
	Name string   `json:"name"`
	Hash string   `json:"hash"`
	Tags []string `json:"tags,omitempty"`
	// New refuses to change an existing user.
	New bool `json:"new,omitempty"`
}

func (*PutUser) kind() string { return "user.put" }

func (c *PutUser) apply(e *edit) []Outcome {
	if r := checkName("user name", c.Name); r != nil {
		return singleResult(r)
	}
	user := User{Name: c.Name, Hash: c.Hash, Tags: e.KeptTags(c.Tags)}
	if before, ok := e.users.get(c.Name); ok {
		if c.New {
			return singleResult(refuse(ErrUserExists, "%q", c.Name))
		}
		user.Limits = before.Limits
	}
	if r := cmp.Or(e.refuseLockout(c), e.refuseTags(c.Tags), e.refuseBadKeys(c.Hash)); r != nil {
		return singleResult(r)
	}
	e.putUser(&user)
	e.accessChanged()
	return singleResult(nil)
}

// ChangeUser replaces a user's hash, tags or both. A nil field keeps its value.
type ChangeUser struct {
	Name string    `json:"name"`
	Hash *string   `json:"hash,omitempty"`
	Tags *[]string `json:"tags,omitempty"`
}

func (*ChangeUser) kind() string { return "user.change" }

func (c *ChangeUser) apply(e *edit) []Outcome {
	if _, ok := e.users.get(c.Name); !ok {
		return singleResult(refuse(ErrUserMissing, "%q", c.Name))
	}
	_, after := c.user(&e.State)
	if r := cmp.Or(e.refuseLockout(c), e.refuseTags(after.Tags), e.refuseBadKeys(after.Hash)); r != nil {
		return singleResult(r)
	}
	e.putUser(&after)
	e.accessChanged()
	return singleResult(nil)
}

// KeptTags returns a user's tags as the catalog keeps them: each once, and in the given order.
// Older releases sort them.
func (s *State) KeptTags(given []string) (tags []string) {
	seen := map[string]bool{}
	for _, tag := range given {
		if !seen[tag] {
			tags = append(tags, tag)
			seen[tag] = true
		}
	}
	if s.Agreed() < Release03 {
		slices.Sort(tags)
	}
	return tags
}

// refuseTags bounds a user's tags. Older releases don't.
func (e *edit) refuseTags(tags []string) *Refusal {
	if e.Agreed() < Release03 {
		return nil
	}
	return checkTags(tags)
}

// DeleteUser deletes a user with all its permissions.
type DeleteUser struct {
	Name string `json:"name"`
}

func (*DeleteUser) kind() string { return "user.delete" }

func (c *DeleteUser) apply(e *edit) []Outcome {
	if _, ok := e.users.get(c.Name); !ok {
		return singleResult(refuse(ErrUserMissing, "%q", c.Name))
	}
	if r := e.refuseLockout(c); r != nil {
		return singleResult(r)
	}
	e.removeUser(c.Name)
	before := e.State
	for p := range before.Permissions() {
		if p.User == c.Name {
			e.permissions = e.permissions.remove(key(p.VHost, p.User))
		}
	}
	for k, p := range before.topics.all() {
		if p.User == c.Name {
			e.topics = e.topics.remove(k)
		}
	}
	e.accessChanged()
	return singleResult(nil)
}

// SetPermission says what a user may do in a virtual host.
type SetPermission struct {
	VHost     string `json:"vhost"`
	User      string `json:"user"`
	Configure string `json:"configure"`
	Write     string `json:"write"`
	Read      string `json:"read"`
	// Written holds the patterns as a tool gave them, if they had to be translated.
	Written Patterns `json:"written,omitzero" since:"4"`
	// Without Groups, an existing permission keeps its pattern. A new one allows every group, or with OwnGroupIfNew only
	// that of the user's name.
	Groups        GroupPattern `json:"groups,omitempty" since:"11"`
	OwnGroupIfNew bool         `json:"own-group-if-new,omitempty" since:"11"`
	// OnlyNew makes it an ErrExists to replace a permission.
	OnlyNew bool `json:"only-new,omitempty" since:"11"`
}

func (*SetPermission) kind() string { return "permission.set" }

func (c *SetPermission) apply(e *edit) []Outcome {
	if r := e.refuseUnknown(c.VHost, c.User); r != nil {
		return singleResult(r)
	}
	if _, exists := e.Permission(c.VHost, c.User); exists && c.OnlyNew {
		return singleResult(refuse(ErrExists, "a permission of %q in virtual host %q", c.User, c.VHost))
	}
	p := &Permission{VHost: c.VHost, User: c.User, Configure: c.Configure, Write: c.Write, Read: c.Read, Written: c.Written}
	p.FormerWrite = e.formerWrite(p)
	p.Groups = c.groups(&e.State)
	if r := p.compile(); r != nil {
		return singleResult(r)
	}
	e.permissions = e.permissions.put(key(c.VHost, c.User), p)
	e.accessChanged()
	return singleResult(nil)
}

// refuseUnknown refuses a virtual host or a user that does not exist.
func (e *edit) refuseUnknown(vhost, user string) *Refusal {
	if _, ok := e.vhosts.get(vhost); !ok {
		return refuse(ErrVHostMissing, "%q", vhost)
	}
	if _, ok := e.users.get(user); !ok {
		return refuse(ErrUserMissing, "%q", user)
	}
	return nil
}

func (p *Permission) compile() *Refusal {
	for a, text := range []string{p.Configure, p.Write, p.Read} {
		if text == "" {
			continue
		}
		re, err := regexp.Compile(text)
		if err != nil {
			return refuse(ErrBadArgument, "%s pattern %q: %v", Action(a), text, err)
		}
		p.compiled[a] = re
	}
	return p.compileGroups()
}

// ClearPermission takes a user's access to a virtual host away.
type ClearPermission struct {
	VHost string `json:"vhost"`
	User  string `json:"user"`
}

func (*ClearPermission) kind() string { return "permission.clear" }

// apply also succeeds if the user has no permission there.
func (c *ClearPermission) apply(e *edit) []Outcome {
	if r := e.refuseUnknown(c.VHost, c.User); r != nil {
		return singleResult(r)
	}
	e.permissions = e.permissions.remove(key(c.VHost, c.User))
	e.accessChanged()
	return singleResult(nil)
}
