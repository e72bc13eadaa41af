package management

import (
	"cmp"
	"net/http"
	"net/url"
	"strings"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster/catalog"
)

// pathBinding returns the ends that the path names: {exchange}, and {stream} or {destination}.
func pathBinding(r *admin.Request) definitions.Binding {
	b := definitions.Binding{Source: r.PathValue("exchange"), Destination: r.PathValue("stream"), DestinationType: definitions.ToQueue}
	if name := r.PathValue("destination"); name != "" {
		b.Destination = name
		b.DestinationType = definitions.ToExchange
	}
	return b
}

// selectedBindings returns the bindings that match all names in the request's path.
func selectedBindings(r *admin.Request) (list []definitions.Binding, err error) {
	selected, err := selectedExchanges(r)
	path := pathBinding(r)
	if _, ok := r.View.Exchange(r.PathValue("vhost"), path.Destination); !ok && path.DestinationType == definitions.ToExchange {
		return nil, catalog.MissingExchange(r.PathValue("vhost"), path.Destination)
	}
	if err := cmp.Or(err, checkStream(r), r.ReserveForBindings(selected)); err != nil {
		return nil, err
	}
	for _, x := range selected {
		for _, b := range definitions.BindingsOf(x) {
			leadsThere := path.Destination == "" || b.Destination == path.Destination && b.DestinationType == path.DestinationType
			if leadsThere && selects(r, "key", propertiesKey(b.RoutingKey)) {
				list = append(list, b)
			}
		}
	}
	return list, nil
}

func listBindings(r *admin.Request) (rows, error) {
	list, err := selectedBindings(r)
	return rows{len(list), func(i int) object { return binding(&list[i]) }}, err
}

func findBinding(r *admin.Request) ([]object, error) {
	list, err := selectedBindings(r)
	if len(list) == 0 {
		return nil, err
	}
	return []object{binding(&list[0])}, nil
}

func binding(b *definitions.Binding) object {
	return object{
		"source": b.Source, "vhost": b.VHost, "destination": b.Destination, "destination_type": b.DestinationType,
		"routing_key": b.RoutingKey, "arguments": objectOf(b.Arguments), "properties_key": propertiesKey(b.RoutingKey),
	}
}

// propertiesKey names a binding in a path. A tilde stands for the empty routing key.
func propertiesKey(routingKey string) string {
	return cmp.Or(strings.ReplaceAll(url.QueryEscape(routingKey), "~", "%7E"), "~")
}

func (x exchanges) bind(r *admin.Request) (any, error) {
	rules := x.rules(r)
	b := pathBinding(r)
	var body definitions.Binding
	if err := cmp.Or(rules.RequireBind(b.Declaration()), r.ReadLenientJSON(&body, admin.BodyBytesMax)); err != nil {
		return nil, err
	}
	b.RoutingKey = body.RoutingKey
	b.Arguments = body.Arguments
	command, err := rules.Bind(b.Declaration())
	if err == nil && command != nil {
		err = x.proposeChecked(r, command)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Location", url.PathEscape(b.Destination)+"/"+url.PathEscape(propertiesKey(b.RoutingKey)))
		w.WriteHeader(http.StatusCreated)
	}), err
}

func (x exchanges) unbind(r *admin.Request) (any, error) {
	rules := x.rules(r)
	b := pathBinding(r)
	found, err := selectedBindings(r)
	if err := cmp.Or(rules.RequireBind(b.Declaration()), err); err != nil || len(found) == 0 {
		return nil, cmp.Or(err, errNotFound)
	}
	b.RoutingKey = found[0].RoutingKey
	command, err := rules.Unbind(b.Declaration())
	if err != nil {
		return nil, err
	}
	return nil, x.proposeChecked(r, command)
}
