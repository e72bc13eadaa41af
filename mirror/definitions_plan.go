package mirror

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/cluster/catalog"
)

// deletionsAtOnce is how many definitions one reading of the source may delete without an operator's consent.
// More suggest that the source has lost its metadata, which is when the standby needs its own.
const deletionsAtOnce = 5

// vhostLimits is the component of the parameter that holds the limits of a virtual host.
const vhostLimits = "vhost-limits"

// Definition names a definition that a feed of a whole cluster has not copied, or not deleted. A
// feed is the link to a source. This kind copies users, policies and exchanges as well as streams.
type Definition struct {
	Kind   string `json:"kind"`
	VHost  string `json:"vhost,omitempty"`
	Name   string `json:"name"`
	Reason string `json:"reason"`
}

func describeItem(i catalog.Item, reason string) Definition {
	d := Definition{string(i.Kind), i.VHost, i.Name, reason}
	switch {
	case i.Kind == catalog.BindingItem:
		d.Name = fmt.Sprintf("%s -> %s (%s)", i.Name, i.Binding.To, i.Binding.Key)
	case i.Part != "":
		d.Name += ": " + i.Part
	}
	return d
}

func (d Definition) title() string { return fmt.Sprintf("%s %q", d.Kind, d.Name) }

func titlesOf(list []Definition) string {
	var titles []string
	for _, d := range list {
		titles = append(titles, d.title())
	}
	return strings.Join(firstOf(titles), ", ")
}

// changes are what makes this cluster's definitions follow those of a whole source.
type changes struct {
	ownership
	// file is for the import. It lacks the streams, the users that were here before the feed, and the
	// bindings to anything but mirrors and exchanges.
	file         definitions.File
	mark, unmark []catalog.Item
	// deletions are sorted by kind, as catalog.ItemKinds lists the kinds. They omit the items that are deleted anyway
	// together with their user or exchange.
	deletions []catalog.Item
	suspicion string // a sign that the source has lost its metadata
	// leftOut has the source's queues that are no streams, and the streams that a failback leaves behind.
	leftOut []Definition
}

// planChanges compares the definitions of a source with those here.
func planChanges(view *catalog.State, f *catalog.Feed, all *backup.Catalog) *changes {
	offered, _ := withoutDefaultGuest(view, all.Definitions)
	c := &changes{ownership: ownershipOf(view, f), file: *offered}
	here := c.here
	live := c.live
	file := &c.file
	file.Queues = nil
	file.VHosts = slices.Clone(file.VHosts)
	for i := range file.VHosts {
		if v := &file.VHosts[i]; live.vhosts[v.Name] {
			*v = definitions.VHost{Name: v.Name}
		} else if v.Change().DefaultQueueType == nil { // an export leaves out one that was taken back
			v.DefaultQueueType = []byte(`""`)
		}
	}
	if loginOnlyReads(f, all.Definitions) {
		file.Users = without(file.Users, func(u definitions.User) bool { return u.Name == f.Source.User })
		file.Permissions = without(file.Permissions, func(p admin.Permission) bool { return p.User == f.Source.User })
		file.TopicPermissions = without(file.TopicPermissions, func(p definitions.TopicPermission) bool { return p.User == f.Source.User })
	}
	file.Policies = without(file.Policies, func(p definitions.Policy) bool { return live.vhosts[p.VHost] })
	file.Parameters = without(file.Parameters, func(p definitions.Parameter) bool {
		return live.vhosts[p.VHost] && (p.IsPolicy() || p.Component == vhostLimits)
	})
	file.Users = without(file.Users, func(u definitions.User) bool { return c.leavesAlone(userItem(u.Name)) })
	file.Permissions = without(file.Permissions, func(p admin.Permission) bool { return c.leavesAlone(permissionItem(p.VHost, p.User)) })
	for i, p := range file.Permissions {
		if old, exists := view.Permission(p.VHost, p.User); exists && old.Groups.Limits() && all.KnowsGroups {
			file.Permissions[i].Groups = cmp.Or(p.Groups, catalog.AllGroups) // an import would keep the pattern here
		}
	}
	file.TopicPermissions = without(file.TopicPermissions, func(p definitions.TopicPermission) bool { return c.leavesAlone(permissionItem(p.VHost, p.User)) })
	file.Bindings = without(file.Bindings, func(b definitions.Binding) bool { return c.leavesAlone(bindingItem(b)) })
	for _, i := range itemsOf(file) {
		if !view.Copied(i) && (!here[i] || i.User() != "") {
			c.mark = append(c.mark, i)
		}
	}
	for _, q := range all.Definitions.Queues {
		if kind := kindOf(&q); kind != "stream" {
			c.leftOut = append(c.leftOut, Definition{kind + " queue", q.VHost, q.Name, "Millrace has only streams"})
		}
	}
	if f.Replace {
		c.leftOut = append(c.leftOut, leftBehind(view, f, all.Definitions)...)
	}
	there := setOf(itemsOf(all.Definitions))
	var gone []catalog.Item
	for i := range view.CopiedItems() {
		switch {
		case there[i]:
		case !here[i]:
			c.unmark = append(c.unmark, i)
		case !live.needs(i):
			gone = append(gone, i)
		}
	}
	c.deletions = deletable(view, f, all.Definitions, gone)
	c.suspicion = suspicionOf(view, f, all)
	return c
}

// withoutDefaultGuest returns a source's definitions without guest/guest, unless this cluster has a guest. The import
// would leave that user out anyway, but the feed must not take it for a copied one, nor the promotion check miss it.
func withoutDefaultGuest(view *catalog.State, source *definitions.File) (_ *definitions.File, leftOut bool) {
	if _, exists := view.User(definitions.Guest); exists {
		return source, false
	}
	return source.WithoutDefaultGuest()
}

// loginOnlyReads reports whether the feed's user on RabbitMQ may neither write nor configure. Such
// an administrator was made for the move, and is not copied. A Millrace cluster's is copied,
// because a failback needs it.
func loginOnlyReads(f *catalog.Feed, source *definitions.File) bool {
	return f.All && len(f.Source.Rabbit) > 0 && !slices.ContainsFunc(source.Permissions, func(p admin.Permission) bool {
		return p.User == f.Source.User && (grants(p.Write) || grants(p.Configure))
	})
}

// grants reports whether a permission's pattern may match a name.
func grants(pattern string) bool { return pattern != "" && pattern != "^$" }

// leftBehind names the ordinary streams that were here before the feed, and that the source does not have.
func leftBehind(view *catalog.State, f *catalog.Feed, source *definitions.File) (list []Definition) {
	there := streamsIn(source)
	for s := range view.Streams() {
		if !s.Mirrored() && s.Created <= f.Created && !there[qualifiedNameOf(s)] && !view.Released(f, s.VHost, s.Name) && !strings.Contains(s.Name, keptSuffix) {
			list = append(list, Definition{"stream", s.VHost, s.Name, "the source does not have it, so its messages are only here; export or delete it"})
		}
	}
	return list
}

// deletable picks the items that the feed deletes, from those that the source no longer has. It adds the
// exchanges that the source has declared again in another way.
func deletable(view *catalog.State, f *catalog.Feed, source *definitions.File, gone []catalog.Item) []catalog.Item {
	streams := streamsIn(source)
	// stays reports whether a stream keeps its bindings, whatever the source does.
	stays := func(vhost, name string) bool {
		s, ok := view.Stream(vhost, name)
		return ok && (s.Mirror.Feed != f.Name || s.Mirror.Halted() || !streams[qualifiedName{vhost, name}])
	}
	for _, x := range source.Exchanges {
		i := catalog.Item{Kind: catalog.ExchangeItem, VHost: x.VHost, Name: x.Name}
		if old, ok := view.Exchange(x.VHost, x.Name); ok && view.Copied(i) && old.Agrees(x.Declaration().Traits()) != nil {
			gone = append(gone, i)
		}
	}
	going := setOf(gone)
	goes := func(kind catalog.ItemKind, vhost, name string) bool {
		return going[catalog.Item{Kind: kind, VHost: vhost, Name: name}]
	}
	// An exchange that leads to such a stream stays too, and so keeps the bindings that lead to it.
	kept := map[qualifiedName]bool{}
	keeps := func(i catalog.Item) bool {
		if i.Binding.ToExchange {
			return kept[qualifiedName{i.VHost, i.Binding.To}]
		}
		return stays(i.VHost, i.Binding.To)
	}
	bindings := without(view.Items(), func(i catalog.Item) bool {
		return i.Kind != catalog.BindingItem || !goes(catalog.ExchangeItem, i.VHost, i.Name)
	})
	for before := -1; before != len(kept); {
		before = len(kept)
		for _, b := range bindings {
			if keeps(b) {
				kept[qualifiedName{b.VHost, b.Name}] = true
			}
		}
	}
	dropped := func(vhost, exchange string) bool {
		return goes(catalog.ExchangeItem, vhost, exchange) && !kept[qualifiedName{vhost, exchange}]
	}
	gone = slices.DeleteFunc(gone, func(i catalog.Item) bool {
		switch i.Kind {
		case catalog.BindingItem:
			return keeps(i) || dropped(i.VHost, i.Name) || i.Binding.ToExchange && dropped(i.VHost, i.Binding.To)
		case catalog.ExchangeItem:
			return !dropped(i.VHost, i.Name)
		}
		return i.Kind != catalog.UserItem && goes(catalog.UserItem, "", i.User())
	})
	slices.SortStableFunc(gone, func(a, b catalog.Item) int {
		return cmp.Compare(slices.Index(catalog.ItemKinds, a.Kind), slices.Index(catalog.ItemKinds, b.Kind))
	})
	return gone
}

// suspicionOf returns a sign that the source was set up anew, or "".
func suspicionOf(view *catalog.State, f *catalog.Feed, all *backup.Catalog) string {
	from := cmp.Or(view.CopiedFrom(), f.Site)
	mirrored := func(q definitions.Queue) bool { return follows(view, f, q.VHost, q.Name) }
	switch {
	case slices.ContainsFunc(all.Streams, func(s backup.Stream) bool { return s.Restoring }):
		return "the source is being restored"
	case !slices.ContainsFunc(all.Definitions.Queues, mirrored) && len(view.MirrorsOf(f)) > 0:
		return "the source has none of the mirrored streams"
	case slices.ContainsFunc(all.Streams, func(s backup.Stream) bool { return isReplacement(view, f, &s, all.Site) }):
		return "the source has replaced a mirrored stream"
	case from != "" && from != cmp.Or(identityOf(all), from):
		return "the source is not the cluster from which they were copied"
	}
	return ""
}

// identityOf returns a name that changes when a source is set up anew, or "".
func identityOf(all *backup.Catalog) string {
	for _, p := range all.Definitions.GlobalParameters {
		if p.Name == "internal_cluster_id" { // of RabbitMQ
			return fmt.Sprintf("%.200s", p.Value)
		}
	}
	return all.Site
}

// isReplacement reports whether a stream of the source has only its name in common with the mirror.
func isReplacement(view *catalog.State, f *catalog.Feed, source *backup.Stream, site string) bool {
	s, ok := view.Stream(source.VHost, source.Name)
	if !ok || s.Mirror.Feed != f.Name {
		return false
	}
	diverged := s.Mirror.Halted() && !s.Mirror.Halt.Overtaken
	otherCluster := s.Mirror.Home != "" && s.Mirror.Home != cmp.Or(source.Home, site)
	return diverged || otherCluster
}

// whyWait returns why deletions wait for an operator, or "".
func whyWait(deletions []catalog.Item, suspicion string) string {
	if suspicion == "" && len(deletions) > deletionsAtOnce {
		return fmt.Sprintf("%d definitions would be deleted at once", len(deletions))
	}
	return suspicion
}

// without returns a copy of a list that lacks the entries which match.
func without[T any](list []T, matches func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), matches)
}

func setOf[T comparable](list []T) map[T]bool {
	set := make(map[T]bool, len(list))
	for _, member := range list {
		set[member] = true
	}
	return set
}
