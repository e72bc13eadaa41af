package plan

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/backup"
)

// Selection chooses the part of a backup to restore, and its new names.
type Selection struct {
	VHost, IntoVHost string
	Names            []string
	As               string
}

// The reasons why a selection is refused.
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
	if c.IntoVHost != "" {
		renameVHost(f, c.IntoVHost)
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

func (c Selection) keepVHost(f *definitions.File) {
	f.VHosts = slices.DeleteFunc(f.VHosts, func(v definitions.VHost) bool { return v.Name != c.VHost })
	f.Queues = slices.DeleteFunc(f.Queues, func(q definitions.Queue) bool { return q.VHost != c.VHost })
	f.Exchanges = slices.DeleteFunc(f.Exchanges, func(x definitions.Exchange) bool { return x.VHost != c.VHost })
	f.Bindings = slices.DeleteFunc(f.Bindings, func(b definitions.Binding) bool { return b.VHost != c.VHost })
	f.Parameters = slices.DeleteFunc(f.Parameters, func(p definitions.Parameter) bool { return p.VHost != c.VHost })
	f.Policies = slices.DeleteFunc(f.Policies, func(p definitions.Policy) bool { return p.VHost != c.VHost })
	f.Permissions = slices.DeleteFunc(f.Permissions, func(p admin.Permission) bool { return p.VHost != c.VHost })
	f.TopicPermissions = slices.DeleteFunc(f.TopicPermissions, func(p definitions.TopicPermission) bool { return p.VHost != c.VHost })
	permitted := map[string]bool{}
	for _, p := range f.TopicPermissions {
		permitted[p.User] = true
	}
	for _, p := range f.Permissions {
		permitted[p.User] = true
	}
	f.Users = slices.DeleteFunc(f.Users, func(u definitions.User) bool { return !permitted[u.Name] })
}

// renameVHost renames the only virtual host of the definitions, except in their streams.
func renameVHost(f *definitions.File, name string) {
	f.VHosts[0].Name = name
	for i := range f.Exchanges {
		f.Exchanges[i].VHost = name
	}
	for i := range f.Bindings {
		f.Bindings[i].VHost = name
	}
	for i := range f.Parameters {
		f.Parameters[i].VHost = name
	}
	for i := range f.Policies {
		f.Policies[i].VHost = name
	}
	for i := range f.Permissions {
		f.Permissions[i].VHost = name
	}
	for i := range f.TopicPermissions {
		f.TopicPermissions[i].VHost = name
	}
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
