package mirror

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster/catalog"
)

// itemsOf lists the entries of a definitions file in the form in which the catalog would list them after a complete
// import, so that the two lists can be compared.
func itemsOf(file *definitions.File) (list []catalog.Item) {
	visitItems(file, func(i catalog.Item, _ string) { list = append(list, i) })
	return list
}

// visitItems also gives each item's value. Baselines hold digests of these, so their form must not change. A value has a
// second line for what a source may leave open; see agrees.
func visitItems(file *definitions.File, visit func(_ catalog.Item, value string)) {
	add := func(kind catalog.ItemKind, vhost, name, part string, values ...any) {
		visit(catalog.Item{Kind: kind, VHost: vhost, Name: name, Part: part}, itemValue(values...))
	}
	addLimits := func(vhost string, limits definitions.Values) {
		for _, name := range limits.Keys() {
			add(catalog.LimitItem, vhost, name, "", limits.Text(name))
		}
	}
	for _, u := range file.Users {
		add(catalog.UserItem, "", u.Name, "", slices.Compact(slices.Sorted(slices.Values(u.TagList()))))
		if len(u.Keys) > 0 {
			add(catalog.PasswordItem, "", u.Name, "", u.Hash, u.Keys)
		} else if u.Hash != "" {
			add(catalog.PasswordItem, "", u.Name, "", u.Hash)
		}
		limits := valuesOf(u.Limits)
		for _, name := range limits.Keys() {
			add(catalog.UserLimitItem, "", u.Name, name, limits.Text(name))
		}
	}
	for _, p := range file.Permissions {
		value := itemValue(p.Configure, p.Write, p.Read)
		if p.Groups != "" {
			value += "\n" + itemValue(p.Groups)
		}
		visit(permissionItem(p.VHost, p.User), value)
	}
	for _, p := range file.TopicPermissions {
		add(catalog.TopicItem, p.VHost, p.User, *cmp.Or(p.Exchange, new("")), p.Write, p.Read)
	}
	for _, p := range file.AllPolicies() {
		add(catalog.ItemKind(catalog.PolicyName{Operator: p.Operator}.Kind()), p.VHost, p.Name, "", p.Pattern, p.ApplyTo, p.Priority, p.Definition)
	}
	for _, v := range file.VHosts {
		addLimits(v.Name, valuesOf(v.Limits))
	}
	for _, p := range without(file.Parameters, func(p definitions.Parameter) bool { return p.Component != vhostLimits }) {
		addLimits(p.VHost, valuesOf(p.Value))
	}
	for _, x := range file.Exchanges {
		if !strings.HasPrefix(x.Name, "amq.") {
			add(catalog.ExchangeItem, x.VHost, x.Name, "", x.Type)
		}
	}
	for _, b := range file.Bindings {
		visit(bindingItem(b), "")
	}
}

func itemValue(values ...any) string {
	text, _ := json.Marshal(values) // they come from JSON
	return string(text)
}

func valuesOf(object []byte) (values definitions.Values) {
	_ = values.UnmarshalJSON(object) // the import names one that is no object
	return values
}

func userItem(name string) catalog.Item { return catalog.Item{Kind: catalog.UserItem, Name: name} }

func permissionItem(vhost, user string) catalog.Item {
	return catalog.Item{Kind: catalog.PermissionItem, VHost: vhost, Name: user}
}

func bindingItem(b definitions.Binding) catalog.Item {
	binding := catalog.Binding{Key: b.RoutingKey, To: b.Destination, ToExchange: b.DestinationType == definitions.ToExchange}
	return catalog.Item{Kind: catalog.BindingItem, VHost: b.VHost, Name: b.Source, Binding: binding}
}

func isRoute(i catalog.Item) bool {
	return i.Kind == catalog.BindingItem || i.Kind == catalog.ExchangeItem
}
