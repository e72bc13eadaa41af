package mirror

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// sourceListing is the result of reading a source's definitions: what a feed, the link to that source, can mirror.
type sourceListing struct {
	// all holds the source's definitions, with its own names of the virtual hosts.
	all     *backup.Catalog
	at      time.Time // when the reading began
	streams []listedStream
	// routing holds the super streams of those streams. It is empty for a feed of a whole cluster.
	routing definitions.File
}

func (o *sourceListing) byName() map[qualifiedName]*listedStream {
	listed := make(map[qualifiedName]*listedStream, len(o.streams))
	for i := range o.streams {
		listed[qualifiedNameOf(&o.streams[i].Stream)] = &o.streams[i]
	}
	return listed
}

// listedStream is a stream of the source.
type listedStream struct {
	// Stream has the name, arguments and policies, and this cluster's name of the virtual host. The
	// incarnation is 0 for RabbitMQ.
	catalog.Stream
	mirrored bool
	adopted  *backup.Adopted
	replicas int    // 0 for RabbitMQ
	home     string // see catalog.Mirror.Home
	err      error  // why its limits can't be read
	note     string // a warning
	tie      string // says that its limits are assumed; see assumeLongest
	// cleanBefore is set if the stream is a cleaned mirror itself.
	cleanBefore *chunk.Offset
}

// succeeds reports whether the stream has replaced one of this cluster in a take-over of its bucket.
func (o *listedStream) succeeds(s *catalog.Stream) bool {
	return o.Incarnation == s.Incarnation && o.adopted != nil && o.adopted.At > s.Created
}

// precedes reports whether a writable stream of this cluster was promoted from this one.
func (o *listedStream) precedes(s *catalog.Stream) bool {
	// RabbitMQ has no timeline, so its mirrors keep the one that they began with.
	return !s.Mirrored() && !o.succeeds(s) && s.Promotion.Timeline == cmp.Or(o.Timeline().ID, int64(s.Incarnation))
}

// canReuse reports whether a stream of this cluster can be the mirror. A mirror that the source has replaced
// may hold messages that the source lacks.
func (o *listedStream) canReuse(s *catalog.Stream) bool { return s.Mirrored() && !o.succeeds(s) }

// forkFrom returns the offset from which the stream lacks the messages of one that it succeeds.
func (o *listedStream) forkFrom(s *catalog.Stream) chunk.Offset {
	for _, h := range o.adopted.Gaps {
		if !slices.Contains(s.Gaps, h) {
			return min(h.From, o.adopted.Next)
		}
	}
	return o.adopted.Next
}

// qualifiedName names a stream or an exchange.
type qualifiedName struct{ vhost, name string }

var errFollowsBack = fmt.Errorf("%w: the source is this cluster, or follows it with --all", catalog.ErrUnsafe)

// offer reads all definitions of the source, and changes nothing.
func (s *source) offer(ctx context.Context, f *catalog.Feed) (*sourceListing, error) {
	return s.read(ctx, f, "/api/definitions", backup.Path+"catalog?for=mirror")
}

// narrowOffer reads only the feed's virtual host.
func (s *source) narrowOffer(ctx context.Context, f *catalog.Feed) (*sourceListing, error) {
	return s.read(ctx, f, "/api/definitions/"+url.PathEscape(s.VHost), backup.Path+"catalog?vhost="+url.QueryEscape(s.VHost))
}

func (s *source) read(ctx context.Context, f *catalog.Feed, rabbitPath, millracePath string) (_ *sourceListing, err error) {
	began := time.Now()
	all := &backup.Catalog{}
	var inForce map[qualifiedName]definitions.Values
	if s.rabbit == nil {
		if err = s.refuseOldSource(ctx); err == nil {
			err = s.getList(ctx, millracePath, all)
		}
		if errors.Is(err, errNotFound) {
			err = fmt.Errorf("%w; if it is RabbitMQ, give the address of its stream port too", err)
		}
	} else if err = s.getList(ctx, rabbitPath, &all.Definitions); err == nil {
		inForce, err = s.policiesInForce(ctx, "disable_stats=true&") // statistics would be some seconds old
	}
	if err == nil {
		err = checkSource(all, f, s.site())
	}
	if err != nil {
		return nil, err
	}
	o, err := choose(all, f, inForce)
	if err == nil {
		o, err = s.breakTies(ctx, f, o, inForce)
	}
	if err != nil {
		return nil, err
	}
	o.at = began
	// The source's mirrors of our own streams are not its own. Two mirrors of each other would look
	// caught up for ever.
	o.streams = slices.DeleteFunc(o.streams, func(stream listedStream) bool { return stream.mirrored && stream.home != "" && stream.home == s.site() })
	return o, nil
}

// checkSource returns why a feed can't follow these definitions, or nil.
func checkSource(all *backup.Catalog, f *catalog.Feed, site string) error {
	file := all.Definitions
	switch {
	case file == nil || file.Queues == nil || f.All && file.VHosts == nil:
		return sourceFailed(errors.New("its answer holds no definitions"))
	case f.All && site != "" && (all.Site == site || all.Follows == site):
		return errFollowsBack
	case !f.All && file.VHosts != nil && !slices.ContainsFunc(file.VHosts, func(v definitions.VHost) bool { return v.Name == f.Source.VHost }):
		return sourceFailed(fmt.Errorf("it has no virtual host %q", f.Source.VHost))
	}
	return nil
}

// policiesInForce asks RabbitMQ what the policies say about each queue. Its definitions don't tell
// that, because it breaks a tie of priorities by the order in its store.
func (s *source) policiesInForce(ctx context.Context, options string) (map[qualifiedName]definitions.Values, error) {
	path := "/api/queues"
	if s.VHost != "" {
		path += "/" + url.PathEscape(s.VHost)
	}
	var queues []struct {
		VHost, Name string
		Definition  *definitions.Values `json:"effective_policy_definition"`
	}
	if err := s.getList(ctx, path+"?"+options+"columns=vhost,name,effective_policy_definition", &queues); err != nil {
		return nil, err
	}
	inForce := map[qualifiedName]definitions.Values{}
	for _, q := range queues {
		if q.Definition != nil {
			inForce[qualifiedName{q.VHost, q.Name}] = *q.Definition
		}
	}
	return inForce, nil
}

// choose picks the streams that match, and all partitions of the super streams that match.
func choose(all *backup.Catalog, f *catalog.Feed, inForce map[qualifiedName]definitions.Values) (*sourceListing, error) {
	matcher, err := f.Matcher()
	if err != nil {
		return nil, err
	}
	file := all.Definitions
	o := &sourceListing{all: all}
	at := func(vhost, name string) qualifiedName { return qualifiedName{cmp.Or(vhost, f.Source.VHost), name} } // the export of one virtual host names none
	outside := func(vhost string) bool { return !f.All && at(vhost, "").vhost != f.Source.VHost }
	bindings := slices.DeleteFunc(slices.Clone(file.Bindings), func(b definitions.Binding) bool {
		return f.All || outside(b.VHost) || b.DestinationType == definitions.ToExchange
	})
	supers := slices.DeleteFunc(slices.Clone(file.Exchanges), func(x definitions.Exchange) bool { return outside(x.VHost) || x.Type != catalog.Direct })
	matched := map[string]bool{}
	wanted := map[string]bool{}
	known := map[qualifiedName]backup.Stream{}
	for _, x := range supers {
		matched[x.Name] = matcher.MatchString(x.Name)
	}
	for _, b := range bindings {
		wanted[b.Destination] = wanted[b.Destination] || matched[b.Source]
	}
	for _, s := range all.Streams {
		known[at(s.VHost, s.Name)] = s
	}
	policies := policiesOf(file, f.Source.VHost)
	taken := map[string]bool{} // holds every stream; true if the feed takes it
	for _, q := range file.Queues {
		if outside(q.VHost) || kindOf(&q) != "stream" {
			continue
		}
		taken[q.Name] = wanted[q.Name] || matcher.MatchString(q.Name)
		if !taken[q.Name] {
			continue
		}
		there := at(q.VHost, q.Name)
		s := streamOf(&q, policies[there.vhost])
		if told, ok := inForce[there]; ok {
			s.correct(told)
		} else if len(f.Source.Rabbit) > 0 && policies[there.vhost].unreadable == nil {
			s.assumeLongest(policies[there.vhost].list)
		}
		s.VHost = cmp.Or(f.VHost, there.vhost)
		s.Incarnation = known[there].Incarnation
		s.LaterTimeline = known[there].Timeline
		s.replicas = len(known[there].Nodes)
		s.Trim.Before = known[there].TrimmedBefore
		s.mirrored = known[there].Mirror
		s.cleanBefore = known[there].CleanBefore
		s.adopted = known[there].Adopted
		s.home = cmp.Or(known[there].Home, all.Site)
		o.streams = append(o.streams, s)
	}
	o.addRouting(supers, bindings, taken)
	return o, nil
}

func kindOf(q *definitions.Queue) string { return q.Declaration().Kind("classic") }

// addRouting adds the super streams whose partitions are all taken. With fewer partitions, clients
// would route keys to other ones.
func (o *sourceListing) addRouting(supers []definitions.Exchange, bindings []definitions.Binding, taken map[string]bool) {
	partitions := map[string][]definitions.Binding{}
	partial := map[string]bool{}
	for _, b := range bindings {
		if is, stream := taken[b.Destination]; stream {
			partitions[b.Source] = append(partitions[b.Source], b)
			partial[b.Source] = partial[b.Source] || !is
		}
	}
	for _, x := range supers {
		if len(partitions[x.Name]) > 0 && !partial[x.Name] {
			o.routing.Exchanges = append(o.routing.Exchanges, x)
			o.routing.Bindings = append(o.routing.Bindings, partitions[x.Name]...)
		}
	}
}

// sourcePolicies are those of one virtual host of the source.
type sourcePolicies struct {
	list catalog.Policies
	// unreadable is the error of a policy that might govern any stream.
	unreadable error
	// compressionCounts names the policies whose compression.type has an effect on the source.
	compressionCounts []string
}

// policiesOf groups the policies by virtual host. Those that name none belong to home.
func policiesOf(file *definitions.File, home string) map[string]sourcePolicies {
	byVHost := map[string]sourcePolicies{}
	for _, p := range file.AllPolicies() {
		if catalog.PassOver(cmp.Or(p.ApplyTo, "all"), p.Definition) != "" {
			continue
		}
		policies := byVHost[cmp.Or(p.VHost, home)]
		if compiled, err := p.Compile(); err != nil {
			policies.unreadable = fmt.Errorf("the source's policy %q can't be read: %w", p.Name, err)
		} else {
			policies.list = append(policies.list, compiled)
			slices.SortFunc(policies.list, catalog.Precedence)
		}
		byVHost[cmp.Or(p.VHost, home)] = policies
	}
	for _, p := range file.Policies {
		if policies := byVHost[cmp.Or(p.VHost, home)]; p.CompressionCounts {
			policies.compressionCounts = append(policies.compressionCounts, p.Name)
			byVHost[cmp.Or(p.VHost, home)] = policies
		}
	}
	return byVHost
}

func streamOf(q *definitions.Queue, policies sourcePolicies) (o listedStream) {
	var arguments catalog.Arguments
	arguments, o.note = usable(q.Arguments)
	set, kafka, err := q.Settings()
	o.err = err
	if policies.unreadable != nil { // any limit could delete messages that the source keeps
		set = catalog.RetentionChange{MaxLengthBytes: new(int64), MaxAge: new("")}
		policies.list = nil
		o.note = noLimits + policies.unreadable.Error()
	}
	o.Stream = *catalog.Stream{Name: q.Name, Arguments: policies.list.Preset(q.Name, q.AsExported(arguments)), Kafka: kafka}.With(set)
	o.DefaultCompression = q.DefaultCompression
	o.CompressionAsKafka = q.CompressionAsKafka
	o.ConfigsFirst = q.ConfigsFirst
	o.Cleaning = q.Cleaned && o.IsCompact()
	policies.list.Govern(&o.Stream)
	if !slices.Contains(policies.compressionCounts, o.Policy.Name) {
		o.Policy.Compression = ""
	}
	return o
}

const noLimits = "it has unlimited retention, because "

// usable converts a stream's arguments. RabbitMQ takes values that Millrace refuses, and they must not
// keep a stream from its mirror. A size of 0 becomes 1, which has the same effect. Others are left out.
func usable(given definitions.Values) (_ catalog.Arguments, note string) {
	split := func(values definitions.Values) (catalog.Arguments, map[string]json.RawMessage, error) {
		q := definitions.Queue{Resource: definitions.Resource{Arguments: values}}
		return q.Declaration().SplitArguments()
	}
	kept := maps.Clone(given)
	var odd []string
	for _, key := range given.Keys() {
		if _, _, err := split(definitions.Values{key: given[key]}); err == nil {
			continue
		}
		odd = append(odd, key+"="+given.Text(key))
		delete(kept, key)
		if given.Text(key) == "0" && (key == "x-max-length-bytes" || key == "x-stream-max-segment-size-bytes") {
			kept[key] = json.RawMessage("1")
		}
	}
	if len(odd) > 0 {
		note = fmt.Sprintf("an application can't declare it with %.200q here", odd)
	}
	arguments, unused, _ := split(kept) // each has passed
	if all, err := arguments.WithOthers(unused); err == nil {
		arguments = all
	}
	return arguments, note
}

// correct gives the stream the limits that follow from RabbitMQ's own choice of policies.
func (o *listedStream) correct(told definitions.Values) {
	prefixed := definitions.Values{}
	for key, value := range told {
		prefixed["x-"+key] = value
	}
	limits, _ := usable(prefixed)
	truth := catalog.Stream{Arguments: o.AsDeclared(), Policy: catalog.Rule{MaxLengthBytes: limits.MaxLengthBytes.Value, MaxAge: limits.MaxAge}}
	o.setLimits(truth.Retention(), truth.Policy)
	if strings.HasPrefix(o.note, noLimits) {
		o.note = ""
	}
}

// setLimits replaces our choice of policies. It sets a limit that this choice would get wrong, so that the same
// policies here can't bring the wrong one back.
func (o *listedStream) setLimits(want catalog.Retention, policy catalog.Rule) {
	guess := o.Retention()
	var change catalog.RetentionChange
	if want.MaxLengthBytes != guess.MaxLengthBytes {
		change.MaxLengthBytes = &want.MaxLengthBytes
	}
	if want.MaxAge != guess.MaxAge {
		change.MaxAge = &want.MaxAge
	}
	o.Stream = *o.With(change)
	o.Policy = policy
	o.OperatorPolicy = catalog.Rule{} // RabbitMQ has merged it into the policy
}

// streamsIn tells of each queue of a source whether it is a stream.
func streamsIn(source *definitions.File) map[qualifiedName]bool {
	streams := map[qualifiedName]bool{}
	for _, q := range source.Queues {
		streams[qualifiedName{q.VHost, q.Name}] = kindOf(&q) == "stream"
	}
	return streams
}
