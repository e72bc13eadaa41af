package backups

import (
	"cmp"
	"slices"

	"github.com/spf13/pflag"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// key names something inside a virtual host.
type key struct{ vhost, name string }

// selection chooses the part of a backup to restore, and its new names.
type selection struct {
	vhost, intoVHost string
	names            []string
	as               string
}

func (c *selection) addFlags(flags *pflag.FlagSet) {
	flags.StringVar(&c.vhost, "only-vhost", "", "restore only this virtual host, with its policies, quotas, permissions and their users")
	flags.StringArrayVar(&c.names, "only", nil, "restore only this stream, or this super stream or exchange with its streams, from / or --only-vhost; can be repeated")
	flags.StringVar(&c.intoVHost, "into-vhost", "", "restore the selection into this virtual host")
	flags.StringVar(&c.as, "as", "", "new name for the one stream that --only selects")
}

func (c selection) isEverything() bool { return c.vhost == "" && len(c.names) == 0 }

// covers reports whether a stream is selected by its own name, or with its virtual host.
func (c selection) covers(vhost, name string) bool {
	return c.coversVHost(vhost) && (len(c.names) == 0 || slices.Contains(c.names, name))
}

// coversVHost reports whether anything of a virtual host is selected.
func (c selection) coversVHost(vhost string) bool {
	return c.isEverything() || vhost == cmp.Or(c.vhost, "/")
}

// apply removes from the definitions what is not selected. It returns the new name of each
// selected stream.
func (c selection) apply(f *definitions.File) (map[key]key, error) {
	if len(c.names) > 0 {
		c.vhost = cmp.Or(c.vhost, "/")
		if err := c.keepNames(f); err != nil {
			return nil, err
		}
	}
	if c.vhost != "" {
		c.keepVHost(f)
		if len(f.VHosts) == 0 {
			return nil, terminal.Fail(terminal.NotFound, "the backup has no virtual host %q", c.vhost)
		}
	}
	switch {
	case c.as != "" && (len(c.names) != 1 || len(f.Exchanges) > 0):
		return nil, terminal.Usage("--as needs --only with one stream").Suggest("--into-vhost NAME    for several streams or a super stream")
	case c.intoVHost != "" && c.vhost == "":
		return nil, terminal.Usage("--into-vhost needs --only or --only-vhost")
	}
	targets := map[key]key{}
	for i := range f.Queues {
		q := &f.Queues[i]
		old := key{q.VHost, q.Name}
		q.VHost = cmp.Or(c.intoVHost, q.VHost)
		q.Name = cmp.Or(c.as, q.Name)
		targets[old] = key{q.VHost, q.Name}
	}
	if c.intoVHost != "" {
		renameVHost(f, c.intoVHost)
	}
	return targets, nil
}

// keepNames keeps the named streams and exchanges, with the streams that are bound to the latter.
func (c selection) keepNames(f *definitions.File) error {
	named := func(vhost, name string) bool { return vhost == c.vhost && slices.Contains(c.names, name) }
	f.Users = nil
	f.Permissions = nil
	f.Parameters = nil
	f.Policies = nil
	f.TopicPermissions = nil
	f.Exchanges = slices.DeleteFunc(f.Exchanges, func(x definitions.Exchange) bool { return !named(x.VHost, x.Name) })
	f.Bindings = slices.DeleteFunc(f.Bindings, func(b definitions.Binding) bool {
		return !named(b.VHost, b.Source) || toExchange(b) && !named(b.VHost, b.Destination)
	})
	streams := map[key]bool{}
	for _, q := range f.Queues {
		streams[key{q.VHost, q.Name}] = named(q.VHost, q.Name)
	}
	for _, b := range f.Bindings {
		if !toExchange(b) {
			streams[key{b.VHost, b.Destination}] = true
		}
	}
	keepStreams(f, streams)
	for _, name := range c.names {
		if !streams[key{c.vhost, name}] && !slices.ContainsFunc(f.Exchanges, func(x definitions.Exchange) bool { return x.Name == name }) {
			return terminal.Fail(terminal.NotFound, "the backup has no stream or super stream %q in %q", name, c.vhost)
		}
	}
	return nil
}

// keepStreams removes all other streams and their bindings.
func keepStreams(f *definitions.File, streams map[key]bool) {
	f.Queues = slices.DeleteFunc(f.Queues, func(q definitions.Queue) bool { return !streams[key{q.VHost, q.Name}] })
	f.Bindings = slices.DeleteFunc(f.Bindings, func(b definitions.Binding) bool { return !toExchange(b) && !streams[key{b.VHost, b.Destination}] })
}

func (c selection) keepVHost(f *definitions.File) {
	f.VHosts = slices.DeleteFunc(f.VHosts, func(v definitions.VHost) bool { return v.Name != c.vhost })
	f.Queues = slices.DeleteFunc(f.Queues, func(q definitions.Queue) bool { return q.VHost != c.vhost })
	f.Exchanges = slices.DeleteFunc(f.Exchanges, func(x definitions.Exchange) bool { return x.VHost != c.vhost })
	f.Bindings = slices.DeleteFunc(f.Bindings, func(b definitions.Binding) bool { return b.VHost != c.vhost })
	f.Parameters = slices.DeleteFunc(f.Parameters, func(p definitions.Parameter) bool { return p.VHost != c.vhost })
	f.Policies = slices.DeleteFunc(f.Policies, func(p definitions.Policy) bool { return p.VHost != c.vhost })
	f.Permissions = slices.DeleteFunc(f.Permissions, func(p admin.Permission) bool { return p.VHost != c.vhost })
	f.TopicPermissions = slices.DeleteFunc(f.TopicPermissions, func(p definitions.TopicPermission) bool { return p.VHost != c.vhost })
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
