package admin

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/wire/routing"
)

// SuperStream is an ordered set of streams, which are called its partitions.
type SuperStream struct {
	VHost   string    `json:"vhost"`
	Name    string    `json:"name"`
	Created time.Time `json:"created"`
	Creator string    `json:"creator,omitempty"` // of its first partition
	// Messages and UserBytes are sums over the partitions whose stats are known.
	Messages   uint64      `json:"messages"`
	UserBytes  uint64      `json:"user_bytes"`
	Partitions []Partition `json:"partitions"`
}

// Partition is a stream with its binding key.
type Partition struct {
	Key    string `json:"key"`
	Stream Stream `json:"stream"`
	// Only the answer for a single super stream has these, and only if the leader answers.
	InSync   *int    `json:"replicas_in_sync,omitempty"`
	WorstLag *uint64 `json:"worst_lag_messages,omitempty"` // absent without consumers
}

// CreateSuperStream is the request to create a super stream. It has either Partitions or
// BindingKeys.
type CreateSuperStream struct {
	CreateStream
	Partitions  int      `json:"partitions,omitempty"`
	BindingKeys []string `json:"binding_keys,omitempty"`
}

// Routed names the partitions that a routing key leads to.
type Routed struct {
	Routing    string   `json:"routing"` // see routing.Strategies
	Partitions []string `json:"partitions"`
}

// superStreamsAPI creates, describes and deletes super streams.
type superStreamsAPI struct {
	cluster *cluster.Cluster
	peers   *Peers
	streams *Streams
}

func (a superStreamsAPI) routes() []Route {
	const all, one = "/api/v1/super-streams", "/api/v1/super-streams/{vhost}/{super}"
	return []Route{
		NewRoute("GET", all, Tenant, a.list),
		NewRoute("POST", all, Administrator, withBody(a.create)).Previews(),
		NewRoute("GET", one, Tenant, WithSuperStream(a.show)),
		NewRoute("DELETE", one, Administrator, WithSuperStream(a.delete)),
		NewRoute("GET", one+"/route", Tenant, WithSuperStream(a.route)),
	}
}

// WithSuperStream passes a handler the super stream that the path names.
func WithSuperStream(handle func(*Request, *catalog.SuperStream) (any, error)) Handler {
	return func(r *Request) (any, error) {
		_, hidden := r.VHost(r.PathValue("vhost"))
		super, missing := findSuperStream(r.View, r.PathValue("vhost"), r.PathValue("super"))
		if err := cmp.Or(hidden, missing); err != nil {
			return nil, err
		}
		return handle(r, super)
	}
}

func findSuperStream(view *catalog.State, vhost, name string) (*catalog.SuperStream, error) {
	super, ok := view.SuperStream(vhost, name)
	if !ok {
		return nil, fmt.Errorf("%w: %q in %q", catalog.ErrSuperStreamMissing, name, vhost)
	}
	return super, nil
}

// list returns the super streams that the user may see. ?partition= selects those with that stream, and ?super= one by name.
func (a superStreamsAPI) list(r *Request) (any, error) {
	vhosts, err := r.VHosts()
	if err != nil {
		return nil, err
	}
	var supers []*catalog.SuperStream
	partition := r.Query("partition")
	partitions := 0
	for _, v := range vhosts {
		for super := range r.View.SuperStreamsOf(v.Name) {
			isNamed := cmp.Or(r.Query("super"), super.Name) == super.Name
			if isNamed && (partition == "" || slices.Contains(super.Streams(), partition)) {
				supers = append(supers, super)
				partitions += len(super.Partitions)
			}
		}
	}
	if err := r.Reserve(partitions * StreamBytes); err != nil {
		return nil, err
	}
	return a.describe(r, supers...), nil
}

// partitionsOf returns the keys and the streams of the partitions that exist.
func partitionsOf(view *catalog.State, super *catalog.SuperStream) (keys []string, streams []*catalog.Stream) {
	for _, p := range super.Partitions {
		if stream, ok := view.Stream(super.VHost, p.Stream); ok {
			keys = append(keys, p.Key)
			streams = append(streams, stream)
		}
	}
	return keys, streams
}

// DistinctPartitions lists each partition once, even if several keys lead to it.
func DistinctPartitions(view *catalog.State, super *catalog.SuperStream) []*catalog.Stream {
	_, streams := partitionsOf(view, super)
	slices.SortFunc(streams, func(a, b *catalog.Stream) int { return strings.Compare(a.Name, b.Name) })
	return slices.Compact(streams)
}

// describe asks each leading node once, however many super streams there are.
func (a superStreamsAPI) describe(r *Request, supers ...*catalog.SuperStream) []SuperStream {
	var all, streams []*catalog.Stream
	keys := make([][]string, len(supers))
	for i, super := range supers {
		keys[i], streams = partitionsOf(r.View, super)
		all = append(all, streams...)
	}
	list := []SuperStream{}
	described := a.streams.Describe(r, all)
	for i, super := range supers {
		out := SuperStream{VHost: super.VHost, Name: super.Name, Created: timeOf(super.Created), Partitions: []Partition{}}
		summed := map[string]bool{} // a stream may be bound by several keys
		for j, key := range keys[i] {
			s := described[j]
			out.Partitions = append(out.Partitions, Partition{Key: key, Stream: s})
			out.Creator = described[0].Creator
			if !summed[s.Name] {
				summed[s.Name] = true
				out.Messages += s.Messages
				out.UserBytes += s.UserBytes()
			}
		}
		list = append(list, out)
		described = described[len(keys[i]):]
	}
	return list
}

func (a superStreamsAPI) show(r *Request, super *catalog.SuperStream) (any, error) {
	out := a.describe(r, super)[0]
	_, streams := partitionsOf(r.View, super)
	silent := map[string]bool{} // a leader that has failed once is not waited for again
	for i, sample := range a.streams.sampleSync(r, streams) {
		p := &out.Partitions[i]
		leader := sample.last.Leader
		if leader == "" || sample.last.StatsOf != leader {
			continue
		}
		p.InSync = new(0)
		for _, node := range p.Stream.Replicas {
			if votes(streams[i], node) && sample.outOfSync(node) == "" {
				*p.InSync++
			}
		}
		if !silent[leader] {
			offsets, err := fetch[[]TrackingEntry](a.peers, r, leader, streamPath(streams[i])+LagQuery+"&starts=true")
			p.WorstLag = largestLag(offsets)
			silent[leader] = err != nil
		}
	}
	return out, nil
}

func largestLag(offsets []TrackingEntry) (largest *uint64) {
	for _, o := range offsets {
		if o.Lag != nil && (largest == nil || *o.Lag > *largest) {
			largest = o.Lag
		}
	}
	return largest
}

// partitions names the partitions NAME-KEY, as the public clients do.
func (c *CreateSuperStream) partitions() (list []catalog.Partition, err error) {
	switch count := cmp.Or(c.Partitions, len(c.BindingKeys)); {
	case c.Partitions != 0 && len(c.BindingKeys) > 0:
		return nil, fmt.Errorf("%w: give the number of partitions or their binding keys, not both", catalog.ErrBadArgument)
	case count < 1 || count > catalog.PartitionsMax:
		return nil, fmt.Errorf("%w: a super stream has 1 to %d partitions, not %d", catalog.ErrBadArgument, catalog.PartitionsMax, count)
	case slices.Contains(c.BindingKeys, ""):
		return nil, fmt.Errorf("%w: a binding key is empty", catalog.ErrBadArgument)
	case strings.ContainsAny(c.Name+strings.Join(c.BindingKeys, ""), "\r\n"):
		return nil, fmt.Errorf("%w: the name or a binding key has a line break", catalog.ErrBadArgument)
	}
	keys := c.BindingKeys
	for i := range c.Partitions {
		keys = append(keys, strconv.Itoa(i))
	}
	for _, key := range keys {
		list = append(list, catalog.Partition{Stream: c.Name + "-" + key, Key: key})
	}
	return list, nil
}

func (a superStreamsAPI) create(r *Request, body CreateSuperStream) (_ any, err error) {
	q := cluster.NewSuperStream{VHost: cmp.Or(body.VHost, "/"), Name: body.Name, Creator: r.User}
	if q.Partitions, err = body.partitions(); err != nil {
		return nil, err
	}
	if q.Arguments, err = parseArguments(body.Arguments); err != nil {
		return nil, err
	}
	if err := checkNewSuperStream(r.View, q.VHost, q.Name, q.Partitions); err != nil {
		return nil, err
	}
	if err := checkNotMissed(r.View, q.VHost, q.Name, q.Partitions, q.Arguments); err != nil {
		return nil, err
	}
	q.Packing = catalog.TopicPacking(q.Arguments, q.Kafka)
	if r.DryRun {
		err = a.previewCreation(r, q)
	} else {
		err = a.cluster.CreateSuperStream(r.Context(), q)
	}
	if errors.Is(err, catalog.ErrStreamExists) {
		err = fmt.Errorf("%w: %w%s", errPartitionExists, err, undeleteAdvice(r.View, q.VHost, q.Name))
	}
	r.View = a.cluster.View()
	super, missing := findSuperStream(r.View, q.VHost, q.Name) // somebody may have deleted it again
	if err := cmp.Or(err, missing); err != nil {
		return nil, err
	}
	if err := keepDeclared(r, a.cluster, DistinctPartitions(r.View, super)...); err != nil {
		return nil, err
	}
	if partitions := DistinctPartitions(r.View, super); len(partitions) > 0 {
		r.note(creationFindings(r.View, q.Name, partitions[0])...)
	}
	return Reply{http.StatusCreated, a.describe(r, super)[0]}, nil
}

func (a superStreamsAPI) previewCreation(r *Request, q cluster.NewSuperStream) error {
	command := &catalog.CreateSuperStream{VHost: q.VHost, Name: q.Name}
	for _, p := range q.Partitions {
		command.Partitions = append(command.Partitions, catalog.NewPartition{NewStream: a.streams.trialStream(q.VHost, p.Stream, q.Arguments), Key: p.Key})
	}
	return r.previewCreation(q.Name, command, command.Partitions[0].NewStream)
}

func (a superStreamsAPI) delete(r *Request, super *catalog.SuperStream) (any, error) {
	finality, err := r.finality()
	if err != nil {
		return nil, err
	}
	err = a.cluster.DeleteSuperStream(r.Context(), super.VHost, super.Name, finality)
	return nil, r.erased(finality, err)
}

func (superStreamsAPI) route(r *Request, super *catalog.SuperStream) (any, error) {
	if !r.URL.Query().Has("key") || !routing.Valid(r.Query("routing")) {
		return nil, fmt.Errorf("%w: key is required, and routing must be one of %q", ErrBadQuery, routing.Strategies())
	}
	if strategy := cmp.Or(r.Query("routing"), routing.Default(super.Name, super.Streams())); strategy != routing.Key {
		return Routed{strategy, orEmpty(routing.By(strategy, r.Query("key"), super.Streams()))}, nil
	}
	return Routed{routing.Key, orEmpty(super.Route(r.Query("key")))}, nil
}
