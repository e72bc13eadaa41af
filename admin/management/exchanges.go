package management

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
)

// exchanges serves exchanges, super streams and bindings.
type exchanges struct{ *backend }

// selectedExchanges returns the path's exchange, or all of the selected virtual hosts.
func selectedExchanges(r *admin.Request) (list []*catalog.Exchange, err error) {
	if vhost, name := r.PathValue("vhost"), r.PathValue("exchange"); name != "" {
		x, ok := r.View.Exchange(vhost, name)
		if !ok {
			return nil, catalog.MissingExchange(vhost, name)
		}
		return []*catalog.Exchange{x}, nil
	}
	for _, v := range selectedVHosts(r) {
		list = slices.AppendSeq(list, r.View.ExchangesOf(v.Name))
	}
	return list, nil
}

func listExchanges(r *admin.Request) (list []object, err error) {
	selected, err := selectedExchanges(r)
	if err := cmp.Or(err, r.Reserve(len(selected)*admin.ExchangeBytes)); err != nil {
		return nil, err
	}
	for _, x := range selected {
		o := resource(definitions.ExchangeOf(x).Resource)
		o["internal"] = x.Traits.Internal
		if policy := r.View.PoliciesOf(x.VHost).OfExchange(x.Name); policy != nil {
			o["policy"] = policy.Name
		}
		list = append(list, o)
	}
	return list, nil
}

func (x exchanges) declare(r *admin.Request) (any, error) {
	rules := x.rules(r)
	name := r.PathValue("exchange")
	var body definitions.Exchange
	if err := cmp.Or(rules.Require(catalog.Configure, name), r.ReadLenientJSON(&body, admin.BodyBytesMax)); err != nil {
		return nil, err
	}
	body.Name = name
	command, err := rules.DeclareExchange(body.Declaration())
	if err != nil || command == nil {
		return nil, err
	}
	if body.IsSuperStream() {
		return declared(x.propose(r, command), catalog.ErrSuperStreamExists)
	}
	return admin.Reply{Status: http.StatusCreated}, x.propose(r, command)
}

func (x exchanges) delete(r *admin.Request) (any, error) {
	command, err := x.rules(r).DeleteExchange(r.PathValue("exchange"), hasCondition(r, "if-unused"))
	if err != nil {
		return nil, err
	}
	return nil, x.propose(r, command)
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
	body.Arguments = asQueueArguments(body.Arguments)
	arguments, err := body.Declaration().StreamArguments("stream")
	super := cluster.NewSuperStream{VHost: r.PathValue("vhost"), Name: r.PathValue("exchange"), Arguments: arguments, Creator: r.User}
	rules := x.rules(r)
	err = cmp.Or(rules.RequireNew(super.Name), rules.Require(catalog.Read, super.Name), keysErr, err)
	if _, exists := r.View.SuperStream(super.VHost, super.Name); !exists {
		err = cmp.Or(err, body.Declaration().CheckNew())
	}
	for _, key := range keys {
		stream := super.Name + "-" + key
		super.Partitions = append(super.Partitions, catalog.Partition{Stream: stream, Key: key})
		err = cmp.Or(err, rules.RequireNew(stream), rules.Require(catalog.Write, stream))
	}
	if err == nil && rules.StreamsPerNode > 0 {
		err = admission.CheckSuperStream(x.Cluster.View(), super.VHost, super.Name, super.Partitions, rules.StreamsPerNode)
	}
	if err == nil {
		err = x.Cluster.CreateSuperStream(r.Context(), super)
	}
	if errors.Is(err, catalog.ErrStreamExists) {
		err = fmt.Errorf("%w: %s", catalog.ErrBadArgument, err.Error())
	}
	return admin.Reply{Status: http.StatusCreated}, err
}

// asQueueArguments also takes the stream protocol's names, which RabbitMQ expects for a super stream.
func asQueueArguments(given definitions.Values) definitions.Values {
	arguments := definitions.Values{}
	for _, key := range given.Keys() { // sorted, so a key with "x-" wins
		if catalog.IsArgument(key) {
			arguments["x-"+key] = given[key]
		} else {
			arguments[key] = given[key]
		}
	}
	return arguments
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
