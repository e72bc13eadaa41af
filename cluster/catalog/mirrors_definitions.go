package catalog

import (
	"iter"
	"slices"
	"strconv"
)

// Item names one definition that a feed can copy and delete when it mirrors a whole source cluster.
// Streams and virtual hosts are not items, because a feed never deletes them.
type Item struct {
	Kind  ItemKind `json:"kind"`
	VHost string   `json:"vhost,omitempty"`
	// Name is that of the user, policy, exchange or limit. A binding has that of its exchange.
	Name string `json:"name"`
	// Part is the exchange of a topic permission, or the name of a user's limit.
	Part    string  `json:"part,omitempty"`
	Binding Binding `json:"binding,omitzero"`
}

// ItemKind is a sort of definition.
type ItemKind string

// The kinds, in the order in which a feed deletes them. A topic permission follows its permission,
// because it only narrows that.
const (
	BindingItem        ItemKind = "binding"
	ExchangeItem       ItemKind = "exchange"
	UserItem           ItemKind = "user"
	PasswordItem       ItemKind = "password"
	UserLimitItem      ItemKind = "user limit"
	PermissionItem     ItemKind = "permission"
	TopicItem          ItemKind = "topic permission"
	PolicyItem         ItemKind = "policy"
	OperatorPolicyItem ItemKind = "operator policy"
	LimitItem          ItemKind = "limit"
)

// ItemKinds lists the kinds in that order.
var ItemKinds = []ItemKind{
	BindingItem, ExchangeItem, UserItem, PasswordItem, UserLimitItem, PermissionItem, TopicItem, PolicyItem, OperatorPolicyItem, LimitItem,
}

// key returns the item's unique key. Part and Binding.Key may contain the key separator, so they
// come last, where that causes no ambiguity. They can share that place because no item has both.
func (i Item) key() string {
	return key(string(i.Kind), i.VHost, i.Name, i.Binding.To, strconv.FormatBool(i.Binding.ToExchange), i.Part+i.Binding.Key)
}

// User returns the user to whom the item belongs, or "".
func (i Item) User() string {
	if slices.Contains([]ItemKind{UserItem, PasswordItem, UserLimitItem, PermissionItem, TopicItem}, i.Kind) {
		return i.Name
	}
	return ""
}

// Removal returns the command that deletes the item. It is nil for an unknown kind.
func (i Item) Removal() Body {
	switch i.Kind {
	case BindingItem:
		return &Unbind{VHost: i.VHost, Source: i.Name, Binding: i.Binding}
	case ExchangeItem:
		return &DeleteExchange{VHost: i.VHost, Name: i.Name}
	case UserItem:
		return &DeleteUser{Name: i.Name}
	case PasswordItem:
		return &ChangeUser{Name: i.Name, Hash: new("")}
	case UserLimitItem:
		return &LimitUser{Name: i.Name, Limits: []Limit{{i.Part, -1}}}
	case PermissionItem:
		return &ClearPermission{VHost: i.VHost, User: i.Name}
	case TopicItem:
		return &ClearTopicPermissions{VHost: i.VHost, User: i.Name, Exchange: &i.Part}
	case PolicyItem, OperatorPolicyItem:
		return &ChangePolicies{VHost: i.VHost, Delete: []PolicyName{{i.Name, i.Kind == OperatorPolicyItem}}}
	case LimitItem:
		return &LimitVHost{Name: i.VHost, Limits: []Limit{{i.Name, -1}}}
	}
	return nil
}

// Items returns all definitions of the cluster.
func (s *State) Items() (list []Item) {
	for u := range s.Users() {
		list = append(list, Item{Kind: UserItem, Name: u.Name})
		if u.Hash != "" {
			list = append(list, Item{Kind: PasswordItem, Name: u.Name})
		}
		for _, l := range u.Limits {
			list = append(list, Item{Kind: UserLimitItem, Name: u.Name, Part: l.Name})
		}
	}
	for p := range s.Permissions() {
		list = append(list, Item{Kind: PermissionItem, VHost: p.VHost, Name: p.User})
	}
	for p := range s.TopicPermissions() {
		list = append(list, Item{Kind: TopicItem, VHost: p.VHost, Name: p.User, Part: p.Exchange})
	}
	for v := range s.VHosts() {
		for _, l := range v.Limits {
			list = append(list, Item{Kind: LimitItem, VHost: v.Name, Name: l.Name})
		}
		for _, p := range v.Policies {
			list = append(list, Item{Kind: ItemKind(p.Kind()), VHost: v.Name, Name: p.Name})
		}
	}
	for _, x := range s.exchanges.all() {
		if !x.BuiltIn() {
			list = append(list, Item{Kind: ExchangeItem, VHost: x.VHost, Name: x.Name})
		}
		for _, p := range x.Partitions {
			list = append(list, Item{Kind: BindingItem, VHost: x.VHost, Name: x.Name, Binding: Binding{Key: p.Key, To: p.Stream}})
		}
		for _, b := range x.Bindings {
			list = append(list, Item{Kind: BindingItem, VHost: x.VHost, Name: x.Name, Binding: b})
		}
	}
	return list
}

// Copied reports whether a feed has made or adopted the item. The mark outlasts the deletion of the
// feed, so that a feed with a new login continues. The promotion of the mirrors to ordinary streams
// ends it.
func (s *State) Copied(i Item) bool {
	_, ok := s.copied.get(i.key())
	return ok
}

// CopiedItems yields the items that are marked as copied. Some may not exist.
func (s *State) CopiedItems() iter.Seq[Item] { return values(s.copied.all()) }

// adoptItems marks all definitions as copied, except those of one user.
func (e *edit) adoptItems(except string) {
	baselines := e.baselines // that user still needs them
	e.forgetItems()
	e.baselines = baselines
	for _, i := range e.Items() {
		if except == "" || i.User() != except {
			e.copied = e.copied.put(i.key(), i)
		}
	}
}

func (e *edit) forgetItems() {
	e.copied = tree[string, Item]{}
	e.copiedFrom = ""
	e.baselines = tree[string, Baseline]{}
	e.promoted = nil
}

// MarkItems changes which definitions count as copied. A feed marks an item before it creates that, so
// no crash leaves one that the feed would never delete.
type MarkItems struct {
	Feed   string `json:"feed"`
	Mark   []Item `json:"mark,omitempty"`
	Unmark []Item `json:"unmark,omitempty"`
}

func (*MarkItems) kind() string { return "feed.mark" }

func (c *MarkItems) apply(e *edit) []Outcome {
	if f, ok := e.feeds.get(c.Feed); !ok || !f.All {
		return singleResult(refuse(ErrFeedMissing, "%q, for a whole cluster", c.Feed))
	}
	for _, i := range c.Mark {
		e.copied = e.copied.put(i.key(), i)
	}
	for _, i := range c.Unmark {
		e.copied = e.copied.remove(i.key())
	}
	return singleResult(nil)
}
