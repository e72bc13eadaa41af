package definitions

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// A plannedStream is a stream of the file, with the limits that were set after its creation.
type plannedStream struct {
	entry     Entry
	arguments catalog.Arguments
	changed   catalog.RetentionChange
}

// queues returns the stream queues that can be read, and skips the other queues.
func (p *Plan) queues(f *File) (existing, missing []plannedStream) {
	defaults := map[string]*string{"": f.Change().DefaultQueueType}
	for _, v := range f.VHosts {
		defaults[v.Name] = v.Change().DefaultQueueType
	}
	for _, q := range f.Queues {
		e := p.entry("stream", q.VHost, q.Name)
		if kind := q.Kind(*cmp.Or(defaults[q.VHost], new(DefaultKind(p.state, e.VHost)))); kind != "stream" {
			if e.Kind = "queue"; kind == "" || kind == "classic" || kind == "quorum" {
				e.Kind = cmp.Or(kind, "classic") + " queue"
			}
			p.note(e, Skipped, "Millrace has only streams")
			continue
		}
		arguments, unused, err := q.StreamArguments()
		// Without its changed limits, the stream might delete messages that it should keep.
		changed, errChanged := q.changedLimits()
		if !p.accept(e, cmp.Or(err, errChanged)) {
			continue
		}
		if arguments, err = arguments.WithOthers(unused); err != nil {
			e.Reason = "some arguments are dropped: " + strings.TrimPrefix(err.Error(), catalog.ErrBadArgument.Error()+": ")
		} else if len(unused) > 0 {
			e.Reason = fmt.Sprintf("the arguments %q have no effect on a stream", unused.Keys())
		}
		if _, exists := p.state.Stream(e.VHost, e.Name); exists {
			existing = append(existing, plannedStream{e, arguments, changed})
		} else {
			missing = append(missing, plannedStream{e, arguments, changed})
		}
	}
	return existing, missing
}

// DefaultKind returns the type of a queue that states none.
func DefaultKind(view *catalog.State, vhost string) string {
	if v, ok := view.VHost(vhost); ok && v.Metadata.DefaultQueueType != "" {
		return v.Metadata.DefaultQueueType
	}
	return "classic"
}

// streams plans all creates first, so that they can run together, and then the changed limits.
func (p *Plan) streams(list []plannedStream) {
	// The trial needs some node and some incarnation. The cluster chooses the real ones.
	var someNode []protocol.NodeID
	for n := range p.state.Nodes() {
		someNode = []protocol.NodeID{n.ID}
	}
	before := p.state
	list = slices.DeleteFunc(list, func(s plannedStream) bool {
		stream := catalog.NewStream{
			VHost: s.entry.VHost, Name: s.entry.Name, Arguments: p.state.Keepable(s.arguments), Creator: p.options.User,
			Replicas: someNode, Incarnation: chunk.Incarnation(p.state.Version() + 1),
		}
		old, exists := p.state.Stream(stream.VHost, stream.Name)
		return !p.change(s.entry, outcomeOf(exists, exists && old.Agrees(s.arguments)), &catalog.CreateStreams{Streams: []catalog.NewStream{stream}})
	})
	for _, s := range list {
		if _, existed := before.Stream(s.entry.VHost, s.entry.Name); s.changed != (catalog.RetentionChange{}) {
			p.retention(&s, existed)
		}
	}
}

// retention plans the limits that were set on one stream.
func (p *Plan) retention(s *plannedStream, existed bool) {
	e := p.entry("retention setting", s.entry.VHost, s.entry.Name)
	stream, _ := p.state.Stream(e.VHost, e.Name)
	command := &catalog.SetRetention{VHost: e.VHost, Name: e.Name, Incarnation: stream.Incarnation, Change: s.changed}
	if cut := stream.With(s.changed).Retention().Cuts(stream.Retention()); existed && cut != "" {
		if !p.options.ShortenRetention {
			p.note(e, Skipped, "the stream exists, and "+cut+" could delete its messages"+allowShortening)
			return
		}
		e.Reason = "the stream exists and gets " + cut + "; messages beyond that are deleted"
	}
	_, result, changes := p.state.Do(catalog.Command{Body: command})
	p.change(e, outcomeOf(existed, result.Err() == nil && len(changes) == 0), command)
}

// superStreams plans exchanges and bindings. A direct exchange becomes a super stream if
// it is marked as one or routes to a stream, because RabbitMQ's stream clients can use both.
func (p *Plan) superStreams(f *File) {
	routesToStream := map[Entry]bool{}
	for _, b := range f.Bindings {
		e := p.entry("exchange", b.VHost, b.Source)
		if _, ok := p.state.Stream(e.VHost, b.Destination); ok && b.DestinationType != "exchange" {
			routesToStream[e] = true
		}
	}
	for _, x := range f.Exchanges {
		e := p.entry("exchange", x.VHost, x.Name)
		if !p.accept(e, x.CheckSuperStream()) {
			continue
		}
		if !routesToStream[e] && !isTrue(cmp.Or(x.Arguments.Text("x-super-stream"), x.Arguments.Text("x-super-stream-enabled"))) {
			p.note(e, Skipped, "it is not a super stream and routes to no stream")
			continue
		}
		e.Kind = "super stream"
		_, exists := p.state.SuperStream(e.VHost, e.Name)
		// Until all nodes can bind partitions, the super stream would stay empty.
		if exists || p.accept(e, p.state.Permits(catalog.Command{Body: &catalog.BindPartition{}})) {
			p.change(e, outcomeOf(exists, true), &catalog.CreateSuperStream{VHost: e.VHost, Name: e.Name})
		}
	}
	for _, ordered := range []bool{true, false} { // a binding without an order goes last
		for _, b := range f.Bindings {
			if ordered == (b.Arguments.Text(partitionOrder) != "") {
				p.binding(b)
			}
		}
	}
}

// word quotes a part of a binding's name if two bindings could otherwise get the same name.
func word(text string) string {
	if strings.ContainsAny(text, ` "`) {
		return strconv.Quote(text)
	}
	return text
}

func (p *Plan) binding(b Binding) {
	e := p.entry("binding", b.VHost, fmt.Sprintf("%s -> %s (%s)", word(b.Source), word(b.Destination), word(b.RoutingKey)))
	if b.DestinationType == "exchange" {
		p.note(e, Skipped, "Millrace has no bindings between exchanges")
		return
	}
	b.VHost = e.VHost
	bind, err := b.Command()
	if !p.accept(e, err) {
		return
	}
	outcome, order := Created, bind.Partition.Order
	if super, ok := p.state.SuperStream(b.VHost, b.Source); ok {
		at := super.Index(b.Destination, b.RoutingKey)
		outcome = outcomeOf(at >= 0, at >= 0 && (!order.Given || order.Value == int64(super.Order(at))))
	}
	p.change(e, outcome, bind)
}
