package definitions

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// A plannedStream is a stream of the file, with the limits that were changed after its creation.
type plannedStream struct {
	catalog.NewStream
	changed catalog.RetentionChange
}

// queues plans the stream queues and returns those that will exist.
func (p *Plan) queues(f *File) (streams []plannedStream) {
	defaults := map[string]string{}
	for _, v := range f.VHosts {
		if kind := cmp.Or(v.Metadata.Text("default_queue_type"), v.DefaultQueueType); kind != "undefined" {
			defaults[v.Name] = kind
		}
	}
	// The trial needs some node and some incarnation. The cluster chooses the real ones.
	var someNode []protocol.NodeID
	for n := range p.state.Nodes() {
		someNode = []protocol.NodeID{n.ID}
	}
	for _, q := range f.Queues {
		e := p.entry("stream", q.VHost, q.Name)
		if kind := q.Kind(cmp.Or(defaults[q.VHost], "classic")); kind != "stream" {
			e.Kind = "queue"
			if kind == "classic" || kind == "quorum" {
				e.Kind = kind + " queue"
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
		if len(unused) > 0 {
			e.Reason = fmt.Sprintf("the arguments %q have no effect on a stream", unused)
		}
		stream := catalog.NewStream{
			VHost: e.VHost, Name: e.Name, Arguments: arguments, Creator: p.options.User,
			Replicas: someNode, Incarnation: chunk.Incarnation(p.state.Version() + 1),
		}
		old, exists := p.state.Stream(e.VHost, e.Name)
		same := exists && (old.Arguments == arguments || old.Declared != nil && *old.Declared == arguments)
		if p.change(e, outcomeOf(exists, same), &catalog.CreateStreams{Streams: []catalog.NewStream{stream}}) {
			streams = append(streams, plannedStream{stream, changed})
		}
	}
	return streams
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
