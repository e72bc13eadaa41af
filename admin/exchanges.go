package admin

import (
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
	Bindings    int    `json:"bindings"` // that lead from it
}

// Binding leads from an exchange to a stream, or to another exchange.
type Binding struct {
	VHost       string `json:"vhost"`
	Exchange    string `json:"exchange"`
	Key         string `json:"key"`
	Destination string `json:"destination"`
	ToExchange  bool   `json:"to_exchange"`
}

// exchangeRoutes only show. Clients declare exchanges, over AMQP or the management API.
func exchangeRoutes() []Route {
	return []Route{NewRoute("GET", "/api/v1/exchanges", Tenant, listExchanges), NewRoute("GET", "/api/v1/bindings", Tenant, listBindings)}
}

// visibleExchanges returns the exchanges that the user may see. ?exchange= selects those of one name.
func visibleExchanges(r *Request) (list []*catalog.Exchange, err error) {
	vhosts, err := r.VHosts()
	name := r.Query("exchange")
	for _, v := range vhosts {
		if name == "" {
			list = slices.AppendSeq(list, r.View.ExchangesOf(v.Name))
		} else if x, ok := r.View.Exchange(v.Name, name); ok {
			list = append(list, x)
		}
	}
	if err == nil && name != "" && list == nil {
		err = fmt.Errorf("%w: %q", catalog.ErrExchangeMissing, name)
	}
	return list, err
}

func listExchanges(r *Request) (any, error) {
	exchanges, err := visibleExchanges(r)
	list := []Exchange{}
	for _, x := range exchanges {
		t := x.Traits
		list = append(list, Exchange{x.VHost, x.Name, t.Kind(), x.IsSuperStream(), t.AutoDelete, t.Internal, t.Alternate, x.BindingCount()})
	}
	return list, err
}

func listBindings(r *Request) (any, error) {
	exchanges, err := visibleExchanges(r)
	list := []Binding{}
	for _, x := range exchanges {
		for _, p := range x.Partitions {
			list = append(list, Binding{x.VHost, x.Name, p.Key, p.Stream, false})
		}
		for _, b := range x.Bindings {
			list = append(list, Binding{x.VHost, x.Name, b.Key, b.To, b.ToExchange})
		}
	}
	return list, err
}
