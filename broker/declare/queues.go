package declare

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/cluster/catalog"
)

// Queue is the declaration of a queue. Only a stream can be declared.
type Queue struct {
	Name                           string
	Durable, Exclusive, AutoDelete bool
	Arguments                      Arguments
	// Type is the queue type to use if the arguments name none.
	Type string
}

// Kind returns the queue's type, or fallback if the queue states none.
func (q Queue) Kind(fallback string) string {
	return cmp.Or(Text(q.Arguments["x-queue-type"]), q.Type, fallback)
}

// DefaultKind returns the type of a new queue that states none.
func DefaultKind(view *catalog.State, vhost string) string {
	if v, ok := view.VHost(vhost); ok && v.Metadata.DefaultQueueType != "" {
		return v.Metadata.DefaultQueueType
	}
	return "classic"
}

// SplitArguments converts the arguments of a stream queue. It also returns those
// that have no effect on a stream, for Arguments.WithOthers.
func (q Queue) SplitArguments() (arguments catalog.Arguments, unused Arguments, err error) {
	if !q.Durable || q.AutoDelete || q.Exclusive {
		return arguments, nil, fmt.Errorf("%w: a stream must be durable and must not be auto-delete or exclusive", catalog.ErrBadArgument)
	}
	given := map[string]string{}
	for key, value := range q.Arguments {
		if name, ok := strings.CutPrefix(key, "x-"); ok {
			given[name] = Text(value)
		}
	}
	arguments, err = catalog.ParseArguments(given)
	used := arguments.Map()
	unused = Arguments{}
	for key, value := range q.Arguments {
		if name, ok := strings.CutPrefix(key, "x-"); !ok || used[name] == "" && name != "queue-type" {
			unused[key] = value
		}
	}
	return arguments, unused, err
}

// StreamArguments returns all arguments of a queue, and refuses one that is no stream.
func (q Queue) StreamArguments(defaultKind string) (catalog.Arguments, error) {
	if kind := q.Kind(defaultKind); kind != "stream" {
		return catalog.Arguments{}, fmt.Errorf("%w: Millrace has only streams, but this queue's type is %q; set the argument x-queue-type to stream", catalog.ErrBadArgument, kind)
	}
	arguments, unused, err := q.SplitArguments()
	if err != nil {
		return arguments, err
	}
	return arguments.WithOthers(unused)
}

// DeclareStream checks a declaration. Unless the stream exists, the caller creates it with the arguments.
func (r Rules) DeclareStream(q Queue) (arguments catalog.Arguments, exists bool, err error) {
	if q.Name == "" {
		return arguments, false, fmt.Errorf("%w: Millrace has only streams, and a stream needs a name", catalog.ErrBadArgument)
	}
	if err := r.RequireNew(q.Name); err != nil {
		return arguments, false, err
	}
	old, exists := r.View.Stream(r.VHost, q.Name)
	kind := "stream"
	if !exists {
		kind = DefaultKind(r.View, r.VHost)
	}
	switch arguments, err = q.StreamArguments(kind); {
	case exists && q.Kind(kind) != kind:
		err = inequivalent(old, "x-queue-type", q.Kind(kind), kind)
	case err != nil:
	case exists && !old.Agrees(old.Redeclared(arguments)):
		err = firstDifference(old, old.Redeclared(arguments))
	case r.StreamsPerNode > 0:
		err = admission.CheckStreams(r.View, r.VHost, q.Name, 1, r.StreamsPerNode)
	}
	if !exists {
		err = cmp.Or(err, q.CheckNew())
	}
	return arguments, exists, err
}

// CheckNew refuses the arguments that promise a deletion which streams don't make, as RabbitMQ does. It is only for new
// streams: an existing one may have such an argument, and then its program repeats it.
func (q Queue) CheckNew() error {
	for _, key := range []string{"x-expires", "x-max-length", "x-message-ttl"} {
		if _, given := q.Arguments[key]; given {
			return fmt.Errorf("%w: invalid arg '%s' for a stream; use x-max-age or x-max-length-bytes", catalog.ErrBadArgument, key)
		}
	}
	return nil
}

func firstDifference(old *catalog.Stream, asked catalog.Arguments) error {
	current := old.AsDeclared().Map()
	received := asked.Map()
	for _, key := range slices.Sorted(slices.Values(slices.AppendSeq(slices.Collect(maps.Keys(current)), maps.Keys(received)))) {
		if current[key] != received[key] {
			return inequivalent(old, "x-"+key, received[key], current[key])
		}
	}
	return catalog.ErrStreamDiffers
}

func inequivalent(s *catalog.Stream, key, received, current string) error {
	return fmt.Errorf("%w: %s", catalog.ErrStreamDiffers, catalog.Inequivalent(key, "queue", s.VHost, s.Name, received, current))
}

// Stream answers a passive declaration.
func (r Rules) Stream(name string) (*catalog.Stream, error) {
	return r.find(name, r.requireAny(name))
}

// DeleteStream returns the stream that the caller may delete.
func (r Rules) DeleteStream(name string) (*catalog.Stream, error) {
	return r.find(name, r.Require(catalog.Configure, name))
}

func (r Rules) find(name string, refusal error) (*catalog.Stream, error) {
	if stream, ok := r.View.Stream(r.VHost, name); ok && refusal == nil {
		return stream, nil
	}
	return nil, cmp.Or(refusal, fmt.Errorf("%w: %q in virtual host %q", catalog.ErrStreamMissing, name, r.VHost))
}
