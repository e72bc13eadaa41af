package management

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/admission"
)

// exchanges serves super streams as exchanges, and their partitions as bindings.
type exchanges struct{ *backend }

// selectedSupers returns the path's super stream, or all of the selected virtual hosts.
func selectedSupers(r *admin.Request) (list []*catalog.SuperStream, err error) {
	if vhost, name := r.PathValue("vhost"), r.PathValue("exchange"); name != "" {
		super, ok := r.View.SuperStream(vhost, name)
		if !ok {
			return nil, fmt.Errorf("%w: %q in virtual host %q", catalog.ErrSuperStreamMissing, name, vhost)
		}
		return []*catalog.SuperStream{super}, nil
	}
	for _, v := range selectedVHosts(r) {
		list = slices.AppendSeq(list, r.View.SuperStreamsOf(v.Name))
	}
	return list, nil
}

func listExchanges(r *admin.Request) (list []object, err error) {
	supers, err := selectedSupers(r)
	for _, super := range supers {
		o := resource(definitions.ExchangeOf(super).Resource)
		o["internal"] = false
		list = append(list, o)
	}
	return list, err
}

func (x exchanges) declare(r *admin.Request) (any, error) {
	vhost, name := r.PathValue("vhost"), r.PathValue("exchange")
	var body definitions.Exchange
	// Until all nodes can bind partitions, the super stream would stay empty.
	canBind := r.View.Permits(catalog.Command{Body: &catalog.BindPartition{}})
	if err := cmp.Or(requireNew(r, name), r.ReadLenientJSON(&body, admin.BodyBytesMax), body.CheckSuperStream(), canBind); err != nil {
		return nil, err
	}
	if err := x.checkQuota(r, nil); err != nil {
		return nil, err
	}
	err := x.propose(r, &catalog.CreateSuperStream{VHost: vhost, Name: name}, "super stream created", "super_stream", name, "vhost", vhost)
	return declared(err, catalog.ErrSuperStreamExists)
}

// checkQuota applies the stream port's limits to the path's super stream. Administrators
// are exempt, as in Millrace's own API.
func (x exchanges) checkQuota(r *admin.Request, partitions []catalog.Partition) error {
	if r.IsAdministrator {
		return nil
	}
	return admission.CheckSuperStream(x.Cluster.View(), r.PathValue("vhost"), r.PathValue("exchange"), partitions, x.Config.Broker.Streams)
}

// delete keeps the partitions' streams, as RabbitMQ keeps the queues of an exchange.
func (x exchanges) delete(r *admin.Request) (any, error) {
	vhost, name := r.PathValue("vhost"), r.PathValue("exchange")
	supers, err := selectedSupers(r)
	if err := cmp.Or(err, require(r, catalog.Configure, name)); err != nil {
		return nil, err
	}
	if hasCondition(r, "if-unused") && len(supers[0].Partitions) > 0 {
		return nil, fmt.Errorf("%w: exchange %q has bindings", catalog.ErrBadArgument, name)
	}
	return nil, x.propose(r, &catalog.DeleteSuperStream{VHost: vhost, Name: name, KeepStreams: true},
		"super stream deleted without its streams", "super_stream", name, "vhost", vhost)
}

// partitionsMax is the catalog's bound. It is checked here before any name is generated.
const partitionsMax = 1000

// createSuperStream creates a super stream with all its partitions, or nothing.
func (x exchanges) createSuperStream(r *admin.Request) (any, error) {
	var body struct {
		definitions.Queue
		Partitions json.Number `json:"partitions"`
		Keys       string      `json:"binding-keys"`
	}
	if err := r.ReadLenientJSON(&body, admin.BodyBytesMax); err != nil {
		return nil, err
	}
	keys, keysErr := bindingKeys(body.Partitions, body.Keys)
	arguments, err := streamArguments(&body.Queue, "stream")
	super := cluster.NewSuperStream{VHost: r.PathValue("vhost"), Name: r.PathValue("exchange"), Arguments: arguments, Creator: r.User}
	err = cmp.Or(requireNew(r, super.Name), require(r, catalog.Read, super.Name), keysErr, err)
	for _, key := range keys {
		stream := super.Name + "-" + key
		super.Partitions = append(super.Partitions, catalog.Partition{Stream: stream, Key: key})
		err = cmp.Or(err, requireNew(r, stream), require(r, catalog.Write, stream))
	}
	if err = cmp.Or(err, x.checkQuota(r, super.Partitions)); err == nil {
		err = x.Cluster.CreateSuperStream(r.Context(), super)
	}
	return admin.Reply{Status: http.StatusCreated}, audited(r, err, "super stream created", "super_stream", super.Name, "vhost", super.VHost)
}

// bindingKeys returns the keys for a number of partitions, or those of a list.
func bindingKeys(partitions json.Number, list string) (keys []string, _ error) {
	if n, err := partitions.Int64(); err == nil && list == "" && n <= partitionsMax {
		for i := range n {
			keys = append(keys, strconv.FormatInt(i, 10))
		}
	} else if partitions == "" {
		for key := range strings.SplitSeq(list, ",") {
			keys = append(keys, strings.TrimSpace(key))
		}
	}
	if len(keys) == 0 || len(keys) > partitionsMax || slices.Contains(keys, "") {
		return nil, fmt.Errorf("%w: give either partitions or binding-keys, for 1 to %d partitions", catalog.ErrBadArgument, partitionsMax)
	}
	return keys, nil
}

func listBindings(r *admin.Request) (list []object, err error) {
	supers, err := selectedSupers(r)
	for _, super := range supers {
		for _, b := range definitions.BindingsOf(super) {
			if key := propertiesKey(b.RoutingKey); selects(r, "stream", b.Destination) && selects(r, "key", key) {
				list = append(list, object{
					"source": b.Source, "vhost": b.VHost, "destination": b.Destination, "destination_type": b.DestinationType,
					"routing_key": b.RoutingKey, "arguments": objectOf(b.Arguments), "properties_key": key,
				})
			}
		}
	}
	return list, cmp.Or(err, checkStream(r))
}

// propertiesKey names a binding in a path. A tilde stands for the empty routing key.
func propertiesKey(routingKey string) string {
	return cmp.Or(strings.ReplaceAll(url.QueryEscape(routingKey), "~", "%7E"), "~")
}

func requireBind(r *admin.Request) error {
	return cmp.Or(require(r, catalog.Read, r.PathValue("exchange")), require(r, catalog.Write, r.PathValue("stream")))
}

func (x exchanges) bind(r *admin.Request) (any, error) {
	var b definitions.Binding
	if err := cmp.Or(requireBind(r), r.ReadLenientJSON(&b, admin.BodyBytesMax)); err != nil {
		return nil, err
	}
	b.VHost, b.Source, b.Destination = r.PathValue("vhost"), r.PathValue("exchange"), r.PathValue("stream")
	command, err := b.Command()
	if err == nil {
		err = x.propose(r, command, "partition bound", "super_stream", b.Source, "stream", b.Destination, "vhost", b.VHost)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Location", url.PathEscape(b.Destination)+"/"+url.PathEscape(propertiesKey(b.RoutingKey)))
		w.WriteHeader(http.StatusCreated)
	}), err
}

func (x exchanges) unbind(r *admin.Request) (any, error) {
	found, err := listBindings(r)
	if err := cmp.Or(requireBind(r), err); err != nil || len(found) == 0 {
		return nil, cmp.Or(err, errNotFound)
	}
	c := &catalog.UnbindPartition{VHost: r.PathValue("vhost"), Name: r.PathValue("exchange"), Stream: r.PathValue("stream")}
	c.Key, _ = found[0]["routing_key"].(string)
	return nil, x.propose(r, c, "partition unbound", "super_stream", c.Name, "stream", c.Stream, "vhost", c.VHost)
}
