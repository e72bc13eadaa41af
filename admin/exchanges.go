package admin

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
)

// Exchange routes the messages of AMQP publishers.
type Exchange struct {
	VHost       string `json:"vhost"`
	Name        string `json:"name"`
	Type        string `json:"type"`
	SuperStream bool   `json:"super_stream"`
	AutoDelete  bool   `json:"auto_delete"`
	Internal    bool   `json:"internal"`
	Alternate   string `json:"alternate,omitempty"`
	Bindings    int    `json:"bindings"` // the bindings that have this exchange as their source
}

// Binding leads from an exchange to a stream, or to another exchange.
type Binding struct {
	VHost       string `json:"vhost"`
	Exchange    string `json:"exchange"`
	Key         string `json:"key"`
	Destination string `json:"destination"`
	ToExchange  bool   `json:"to_exchange"`
}

// exchangeRoutes are the read-only calls. exchanges_change.go has the changes.
func exchangeRoutes() []Route {
	return []Route{NewRoute("GET", "/api/v1/exchanges", Tenant, listExchanges), NewRoute("GET", "/api/v1/bindings", Tenant, listBindings)}
}

// visibleExchanges returns the exchanges that the user may see. ?exchange= selects those of one name.
func visibleExchanges(r *Request) (list []*catalog.Exchange, err error) {
	vhosts, err := r.VHosts()
	if err != nil {
		return nil, err
	}
	name := r.Query("exchange")
	for _, v := range vhosts {
		if name == "" {
			list = slices.AppendSeq(list, r.View.ExchangesOf(v.Name))
		} else if x, ok := r.View.Exchange(v.Name, name); ok {
			list = append(list, x)
		}
	}
	if name != "" && list == nil {
		return nil, fmt.Errorf("%w: %q", catalog.ErrExchangeMissing, name)
	}
	return list, nil
}

// ReserveForBindings reserves the memory for an answer that lists all bindings of the given exchanges.
func (r *Request) ReserveForBindings(exchanges []*catalog.Exchange) error {
	count := 0
	for _, x := range exchanges {
		count += x.BindingCount()
	}
	return r.Reserve(count * BindingBytes)
}

func listExchanges(r *Request) (any, error) {
	exchanges, err := visibleExchanges(r)
	if err := cmp.Or(err, r.Reserve(len(exchanges)*ExchangeBytes)); err != nil {
		return nil, err
	}
	list := []Exchange{}
	for _, x := range exchanges {
		t := x.Traits
		list = append(list, Exchange{x.VHost, x.Name, t.Kind(), x.IsSuperStream(), t.AutoDelete, t.Internal, t.Alternate, x.BindingCount()})
	}
	return list, nil
}

func listBindings(r *Request) (any, error) {
	exchanges, err := visibleExchanges(r)
	if err := cmp.Or(err, r.ReserveForBindings(exchanges)); err != nil {
		return nil, err
	}
	list := []Binding{}
	for _, x := range exchanges {
		for _, p := range x.Partitions {
			list = append(list, Binding{x.VHost, x.Name, p.Key, p.Stream, false})
		}
		for _, b := range x.Bindings {
			list = append(list, Binding{x.VHost, x.Name, b.Key, b.To, b.ToExchange})
		}
	}
	return list, nil
}
