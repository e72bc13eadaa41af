package mirror

import (
	"github.com/millrace/millrace/cluster/catalog"
)

// ownership says which definitions a feed of a whole cluster leaves alone. It never takes over a user that was here
// before it, because that could widen the user's rights, or lock the operator out.
type ownership struct {
	view *catalog.State
	feed *catalog.Feed
	here map[catalog.Item]bool
	live promotedScope
}

func ownershipOf(view *catalog.State, f *catalog.Feed) ownership {
	return ownership{view: view, feed: f, here: setOf(view.Items()), live: liveOf(view, f)}
}

// leavesAlone reports whether the feed does not import the source's version of an item.
func (o ownership) leavesAlone(i catalog.Item) bool {
	switch i.Kind {
	case catalog.UserItem, catalog.PasswordItem, catalog.UserLimitItem:
		return o.isLocal(userItem(i.Name))
	case catalog.PermissionItem, catalog.TopicItem: // a local user gets permissions only where it has none
		return o.isLocal(userItem(i.Name)) && o.isLocal(permissionItem(i.VHost, i.Name))
	case catalog.BindingItem:
		return !i.Binding.ToExchange && !follows(o.view, o.feed, i.VHost, i.Binding.To)
	}
	return o.live.needs(i)
}

func (o ownership) isLocal(i catalog.Item) bool {
	followed := o.view.Copied(i) && !o.live.needs(i)
	return o.here[i] && !followed
}

// promotedScope names the virtual hosts with promoted streams, and their users. Applications already
// depend on these here. An operator may now revoke their rights on the source, and the feed must not copy
// that change.
type promotedScope struct{ vhosts, users map[string]bool }

func liveOf(view *catalog.State, f *catalog.Feed) promotedScope {
	l := promotedScope{map[string]bool{}, map[string]bool{}}
	if now, ok := view.Feed(f.Name); ok { // a promotion may have come since the reading began
		for _, vhost := range view.PromotedVHosts(now) {
			l.vhosts[vhost] = true
			for p := range view.PermissionsIn(vhost) {
				l.users[p.User] = true
			}
		}
	}
	return l
}

// needs reports whether an item belongs to a live virtual host or user, so that the feed must not change it.
// Exchanges and bindings are excepted, because what happens to them depends on the streams that they lead to.
func (l promotedScope) needs(i catalog.Item) bool {
	if i.VHost == "" {
		return l.users[i.User()]
	}
	return l.vhosts[i.VHost] && i.Kind != catalog.BindingItem && i.Kind != catalog.ExchangeItem
}

// follows reports whether a stream is a mirror of the feed.
func follows(view *catalog.State, f *catalog.Feed, vhost, name string) bool {
	s, ok := view.Stream(vhost, name)
	return ok && s.Mirror.Feed == f.Name
}
