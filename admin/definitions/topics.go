package definitions

import (
	"cmp"
	"fmt"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
)

// TopicPermissionKind is the Kind of a topic permission's Entry.
const TopicPermissionKind = "topic permission"

// TopicPermission limits the keys that a user may use with a topic exchange.
type TopicPermission struct {
	User  string `json:"user"`
	VHost string `json:"vhost"`
	// Exchange is nil if the entry lacks it. RabbitMQ allows the empty name.
	Exchange *string `json:"exchange"`
	Write    string  `json:"write"`
	Read     string  `json:"read"`
}

// TopicPermissionOf describes a topic permission with its patterns as they were written.
func TopicPermissionOf(p *catalog.TopicPermission) TopicPermission {
	return TopicPermission{p.User, p.VHost, new(p.Exchange), p.Keys.Write, p.Keys.Read}
}

// A TopicKey is the same for two topic permissions that replace each other.
type TopicKey struct {
	user  string
	entry Entry
}

// Key identifies the topic permission.
func (t TopicPermission) Key() TopicKey { return TopicKey{t.User, t.Entry()} }

// Entry names the topic permission in a report.
func (t TopicPermission) Entry() Entry {
	e := Entry{Kind: TopicPermissionKind, VHost: t.VHost, Name: t.User}
	if t.Exchange != nil {
		e.Name += ": " + *t.Exchange
	}
	return e
}

// Command returns the command that sets the topic permission.
func (t TopicPermission) Command() (*catalog.SetTopicPermission, error) {
	if t.Exchange == nil {
		return nil, fmt.Errorf("%w: it names no exchange", catalog.ErrBadArgument)
	}
	patterns := admin.TopicPatterns{Exchange: *t.Exchange, Write: t.Write, Read: t.Read}
	return admin.TopicPermission{User: t.User, VHost: t.VHost, TopicPatterns: patterns}.Command()
}

// Existing returns the topic permission that this one would replace.
func (t TopicPermission) Existing(view *catalog.State) (*catalog.TopicPermission, bool) {
	if t.Exchange == nil {
		return nil, false
	}
	return view.TopicPermission(t.VHost, t.User, *t.Exchange)
}

// topicPermissions plans the topic permissions. It returns the users whose limit on keys is skipped,
// by virtual host and name.
func (p *Plan) topicPermissions(f *File, outOfScope error) (unlimited map[[2]string]bool) {
	last := map[TopicKey]int{}
	for i, given := range f.TopicPermissions {
		last[given.Key()] = i
	}
	unlimited = map[[2]string]bool{}
	for i, given := range f.TopicPermissions {
		if i != last[given.Key()] {
			p.note(given.Entry(), Ignored, replacedByLater)
		} else if !p.topicPermission(given, outOfScope) && (given.Write != ".*" || given.Read != ".*") {
			unlimited[[2]string{given.VHost, given.User}] = true
		}
	}
	return unlimited
}

// topicPermission returns false if it skips the entry.
func (p *Plan) topicPermission(given TopicPermission, outOfScope error) bool {
	set, err := given.Command()
	if err := cmp.Or(outOfScope, err); err != nil {
		p.note(given.Entry(), Skipped, err.Error())
		return false
	}
	old, exists := given.Existing(p.state)
	return p.change(given.Entry(), outcomeOf(exists, exists && old.Keys == set.Permission.Keys), set)
}
