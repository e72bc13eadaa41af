package plan

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/backup"
)

// Key names something inside a virtual host.
type Key struct{ VHost, Name string }

// KeyOf returns a Key.
func KeyOf(vhost, name string) Key { return Key{vhost, name} }

// fullName identifies a stream in one word. The virtual host is escaped, because both names may contain a slash.
func (k Key) fullName() string { return url.PathEscape(k.VHost) + "/" + k.Name }

// ShortName is the word for a stream in a flag. It omits the default virtual host where that is unambiguous.
func (k Key) ShortName() string {
	if k.VHost == "/" && !strings.Contains(k.Name, "/") {
		return k.Name
	}
	return k.fullName()
}

// IsCalled reports whether a flag's value, which is NAME or VHOST/NAME, means k.
func (k Key) IsCalled(word string) bool { return word == k.ShortName() || word == k.fullName() }

func (k Key) compare(other Key) int {
	return cmp.Or(cmp.Compare(k.VHost, other.VHost), cmp.Compare(k.Name, other.Name))
}

// IndexBy returns the items of a list by their keys. Of two with the same key, the later one wins.
func IndexBy[K comparable, V any](list []V, keyOf func(V) K) map[K]V {
	index := make(map[K]V, len(list))
	for _, v := range list {
		index[keyOf(v)] = v
	}
	return index
}

// Selection chooses the part of a backup to restore, and its new names.
type Selection struct {
	VHost, IntoVHost string
	Names            []string
	As               string
}

// The reasons why Apply refuses a selection. ErrNotInBackup is followed by what is missing.
var (
	ErrNotInBackup = errors.New("the backup has no")
	ErrAsSeveral   = errors.New("--as needs --only with one stream")
	ErrIntoAll     = errors.New("--into-vhost needs --only or --only-vhost")
)

// IsEverything reports whether nothing is left out.
func (c Selection) IsEverything() bool { return c.VHost == "" && len(c.Names) == 0 }

// covers reports whether a stream is selected by its own name, or with its virtual host.
func (c Selection) covers(vhost, name string) bool {
	return c.coversVHost(vhost) && (len(c.Names) == 0 || slices.Contains(c.Names, name))
}

// coversVHost reports whether anything of a virtual host is selected.
func (c Selection) coversVHost(vhost string) bool {
	return c.IsEverything() || vhost == cmp.Or(c.VHost, "/")
}

// Apply removes from the definitions what is not selected. It returns the new name of each
// selected stream.
func (c Selection) Apply(f *definitions.File) (map[Key]Key, error) {
	if len(c.Names) > 0 {
		c.VHost = cmp.Or(c.VHost, "/")
		if err := c.keepNames(f); err != nil {
			return nil, err
		}
	}
	if c.VHost != "" {
		c.keepVHost(f)
		if len(f.VHosts) == 0 {
			return nil, fmt.Errorf("%w virtual host %q", ErrNotInBackup, c.VHost)
		}
	}
	switch {
	case c.As != "" && (len(c.Names) != 1 || len(f.Exchanges) > 0):
		return nil, ErrAsSeveral
	case c.IntoVHost != "" && c.VHost == "":
		return nil, ErrIntoAll
	}
	targets := map[Key]Key{}
	for i := range f.Queues {
		q := &f.Queues[i]
		old := Key{q.VHost, q.Name}
		q.VHost = cmp.Or(c.IntoVHost, q.VHost)
		q.Name = cmp.Or(c.As, q.Name)
		targets[old] = Key{q.VHost, q.Name}
	}
	return targets, nil
}

// keepNames keeps the named streams and exchanges, with the streams that are bound to the latter.
func (c Selection) keepNames(f *definitions.File) error {
	f.Users = nil
	f.Permissions = nil
	f.Parameters = nil
	f.Policies = nil
	f.TopicPermissions = nil
	f.Exchanges = slices.DeleteFunc(f.Exchanges, func(x definitions.Exchange) bool { return !c.covers(x.VHost, x.Name) })
	f.Bindings = slices.DeleteFunc(f.Bindings, func(b definitions.Binding) bool {
		return !c.covers(b.VHost, b.Source) || toExchange(b) && !c.covers(b.VHost, b.Destination)
	})
	streams := map[Key]bool{}
	for _, q := range f.Queues {
		streams[Key{q.VHost, q.Name}] = c.covers(q.VHost, q.Name)
	}
	for _, b := range f.Bindings {
		if !toExchange(b) {
			streams[Key{b.VHost, b.Destination}] = true
		}
	}
	KeepStreams(f, streams)
	for _, name := range c.Names {
		if !streams[Key{c.VHost, name}] && !slices.ContainsFunc(f.Exchanges, func(x definitions.Exchange) bool { return x.Name == name }) {
			return fmt.Errorf("%w stream or super stream %q in %q", ErrNotInBackup, name, c.VHost)
		}
	}
	return nil
}

// KeepStreams removes all other streams and their bindings.
func KeepStreams(f *definitions.File, streams map[Key]bool) {
	f.Queues = slices.DeleteFunc(f.Queues, func(q definitions.Queue) bool { return !streams[Key{q.VHost, q.Name}] })
	f.Bindings = slices.DeleteFunc(f.Bindings, func(b definitions.Binding) bool { return !toExchange(b) && !streams[Key{b.VHost, b.Destination}] })
}

// keepVHost keeps one virtual host with its users, and renames it in all but its streams.
func (c Selection) keepVHost(f *definitions.File) {
	f.Queues = slices.DeleteFunc(f.Queues, func(q definitions.Queue) bool { return q.VHost != c.VHost })
	f.VHosts = moveVHost(c, f.VHosts, func(v *definitions.VHost) *string { return &v.Name })
	f.Exchanges = moveVHost(c, f.Exchanges, func(x *definitions.Exchange) *string { return &x.VHost })
	f.Bindings = moveVHost(c, f.Bindings, func(b *definitions.Binding) *string { return &b.VHost })
	f.Parameters = moveVHost(c, f.Parameters, func(p *definitions.Parameter) *string { return &p.VHost })
	f.Policies = moveVHost(c, f.Policies, func(p *definitions.Policy) *string { return &p.VHost })
	f.Permissions = moveVHost(c, f.Permissions, func(p *admin.Permission) *string { return &p.VHost })
	f.TopicPermissions = moveVHost(c, f.TopicPermissions, func(p *definitions.TopicPermission) *string { return &p.VHost })
	permitted := map[string]bool{}
	for _, p := range f.TopicPermissions {
		permitted[p.User] = true
	}
	for _, p := range f.Permissions {
		permitted[p.User] = true
	}
	f.Users = slices.DeleteFunc(f.Users, func(u definitions.User) bool { return !permitted[u.Name] })
}

// moveVHost keeps the entries of the selected virtual host, and gives them its new name.
func moveVHost[T any](c Selection, list []T, vhostOf func(*T) *string) []T {
	list = slices.DeleteFunc(list, func(entry T) bool { return *vhostOf(&entry) != c.VHost })
	for i := range list {
		*vhostOf(&list[i]) = cmp.Or(c.IntoVHost, c.VHost)
	}
	return list
}

// Narrow removes from a catalog what is not selected.
func (c Selection) Narrow(all *backup.Catalog) error {
	kept, err := c.Apply(all.Definitions)
	all.Streams = slices.DeleteFunc(all.Streams, func(s backup.Stream) bool { return kept[Key{s.VHost, s.Name}] == Key{} })
	return err
}

// MakesCopies reports whether the streams get other names, and so replace nothing.
func (c Selection) MakesCopies() bool { return c.As != "" || c.IntoVHost != "" }

// SkippedNames returns the values of --skip-stream in order, with the partitions of each super stream in place of its
// name. A stream of that name goes first.
func SkippedNames(all *backup.Catalog, names []string) []string {
	expanded := slices.Clone(names)
	supers := PartitionsOf(all.Definitions)
	for _, super := range supers.sorted() {
		if !slices.ContainsFunc(names, super.IsCalled) || slices.ContainsFunc(all.Streams, func(s backup.Stream) bool { return Key{s.VHost, s.Name} == super }) {
			continue
		}
		expanded = slices.DeleteFunc(expanded, super.IsCalled)
		for _, p := range supers[super] {
			expanded = append(expanded, Key{super.VHost, p.stream}.ShortName())
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(expanded)))
}
