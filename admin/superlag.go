package admin

import (
	"context"
	"iter"
	"net/http"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// SuperConsumers are the names of a super stream's consumers, in order.
//
// This is the one rule for their lag, which the API, the metrics, the console and the commands
// follow. A consumer with a stored offset in one partition is expected to read all of them. Where
// it has neither an offset nor a subscription, every message is unread. A stored start at offset 0 counts as an offset.
type SuperConsumers []string

// ConsumersOf takes the references (consumer names) that have a stored offset in each partition.
func ConsumersOf(stored ...[]string) SuperConsumers {
	all := slices.Concat(stored...)
	slices.Sort(all)
	return slices.Compact(all)
}

// Unstored yields the consumers whose lag is a whole partition. stored has the references with
// an offset there.
func (c SuperConsumers) Unstored(stored []string) iter.Seq[string] {
	return func(yield func(string) bool) {
		known := make(map[string]bool, len(stored))
		for _, name := range stored {
			known[name] = true
		}
		for _, name := range c {
			if !known[name] && !yield(name) {
				return
			}
		}
	}
}

// inMetrics returns the consumers that get a series in every partition.
func (c SuperConsumers) inMetrics() SuperConsumers { return c[:min(len(c), superReadersMax)] }

// Other nodes may lead the other partitions, so a scrape asks each node which references it knows.

const (
	superReadersPath = "/peer/super-stream-readers"
	// superReadersTimeout bounds a node's wait for its replicas. The asking node waits twice as long for the answer.
	// That leaves most of a scrape's time (lagTimeout) for measuring the lags.
	superReadersTimeout = 400 * time.Millisecond
	// superReadersMax bounds the references that are expected in each partition, because each
	// adds series to every partition.
	superReadersMax = 100
)

// superReaders are references with a stored offset in a super stream.
type superReaders struct {
	VHost      string   `json:"vhost"`
	Name       string   `json:"name"`
	References [][]byte `json:"references"` // may not be UTF-8
}

// superReadersRoute is for peers only.
func superReadersRoute(local *LocalReplicas) Route {
	return NewRoute("GET", superReadersPath, Monitor, func(r *Request) (any, error) {
		return ledSuperReaders(r.Context(), local, r.View)
	})
}

// ledSuperReaders lists the references in the partitions that this node leads.
func ledSuperReaders(ctx context.Context, local *LocalReplicas, view *catalog.State) ([]superReaders, error) {
	ctx, cancel := context.WithTimeout(ctx, superReadersTimeout)
	defer cancel()
	list := []superReaders{}
	for _, super := range allSuperStreams(view) {
		var names []string
		_, streams := partitionsOf(view, super)
		for _, stream := range streams {
			replica, ok := local.Running.Replica(stream.Incarnation)
			if f, err := local.Stats(stream.Incarnation); !ok || err != nil || !f.Leads || f.StoredOffsets+f.StoredOffsetsPending == 0 {
				continue
			}
			tracked, err := await(ctx, replica.BeginTracked)
			if err != nil {
				return nil, err
			}
			for _, o := range slices.Concat(tracked.Offsets, tracked.Starts) {
				names = append(names, o.Ref)
			}
		}
		readers := superReaders{VHost: super.VHost, Name: super.Name}
		for _, name := range ConsumersOf(names).inMetrics() {
			readers.References = append(readers.References, []byte(name))
		}
		if len(names) > 0 {
			list = append(list, readers)
		}
	}
	return list, nil
}

func allSuperStreams(view *catalog.State) (list []*catalog.SuperStream) {
	for v := range view.VHosts() {
		list = slices.AppendSeq(list, view.SuperStreamsOf(v.Name))
	}
	return list
}

// expectedReaders finds the references that each partition should have. It is not safe for
// concurrent use.
type expectedReaders struct {
	peers *Peers
	// last has each node's last answer. It is reused if a node is late or down. Otherwise that node's consumers would
	// vanish from the metrics, and the waiting period of an alert on their lag would start again.
	last map[string][]superReaders
}

// ask returns the references by partition. Nodes that don't know the call add none.
func (e *expectedReaders) ask(view *catalog.State) map[chunk.Incarnation]SuperConsumers {
	if len(allSuperStreams(view)) == 0 {
		e.last = nil
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*superReadersTimeout)
	defer cancel()
	answers := map[string][]superReaders{}
	names := map[*catalog.SuperStream][]string{}
	for _, part := range inParallel(append(e.peers.others(view), e.peers.self), func(node string) ([]superReaders, error) {
		if err := e.peers.checkUp(node); err != nil {
			return nil, err
		}
		return Ask[[]superReaders](ctx, e.peers, node, &PeerRequest{Method: http.MethodGet, Target: superReadersPath})
	}) {
		if part.err != nil {
			part.value = e.last[part.node]
		}
		answers[part.node] = part.value
		for _, readers := range part.value {
			if super, ok := view.SuperStream(readers.VHost, readers.Name); ok {
				for _, name := range readers.References {
					names[super] = append(names[super], string(name))
				}
			}
		}
	}
	e.last = answers
	expected := map[chunk.Incarnation]SuperConsumers{}
	for super, all := range names {
		consumers := ConsumersOf(all).inMetrics()
		_, streams := partitionsOf(view, super)
		for _, stream := range streams {
			expected[stream.Incarnation] = ConsumersOf(expected[stream.Incarnation], consumers)
		}
	}
	return expected
}
