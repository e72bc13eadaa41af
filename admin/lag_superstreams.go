package admin

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/millrace/millrace/admin/lag"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// This file finds the consumers of super streams. Other nodes may lead the other partitions, so it asks them all.

const (
	superReadersPath = "/peer/super-stream-readers"
	// superReadersTimeout bounds a node's wait for its replicas. The asking node waits twice as long for the answer.
	superReadersTimeout = 400 * time.Millisecond
	// Each expected consumer adds a row, and series of metrics, to every partition. A super stream has at most
	// superRowsMax such rows, unless that allows fewer than superReadersMin consumers.
	superRowsMax    = 10_000
	superReadersMin = 100
)

// boundedConsumers returns the consumers that are expected in each of so many partitions.
func boundedConsumers(names []string, partitions int) lag.SuperConsumers {
	all := lag.ConsumersOf(names)
	return all[:min(len(all), max(superRowsMax/max(partitions, 1), superReadersMin))]
}

// superReaders are references with a stored offset in a super stream.
type superReaders struct {
	VHost         string   `json:"vhost"`
	Name          string   `json:"name"`
	ConsumerNames [][]byte `json:"references"` // may not be UTF-8
}

// superReadersRoute lists the consumer names of the partitions that this node leads. It is for peers only. All nodes ask
// at once when the console lists the streams, so they share a round.
func superReadersRoute(self string, local *LocalReplicas) Route {
	var rounds backgroundValue[nodeResult[[]superReaders]]
	return NewRoute("GET", superReadersPath, Monitor, func(r *Request) (any, error) {
		round := rounds.get(2*superReadersTimeout, func() (result nodeResult[[]superReaders]) {
			result.value, result.err = ledSuperReaders(context.Background(), self, local, r.View)
			return result
		})
		return round.value, round.err
	})
}

// ledSuperReaders lists the references in the partitions that this node leads.
func ledSuperReaders(ctx context.Context, self string, local *LocalReplicas, view *catalog.State) ([]superReaders, error) {
	ctx, cancel := context.WithTimeout(ctx, superReadersTimeout)
	defer cancel()
	list := []superReaders{}
	for _, super := range allSuperStreams(view) {
		var names []string
		_, streams := partitionsOf(view, super)
		for _, stream := range streams {
			if string(stream.Leader.Node) != self { // the stats of all replicas would cost most of the time
				continue
			}
			replica, ok := local.Running.Replica(stream.Incarnation)
			if f, err := local.Stats(stream.Incarnation); !ok || err != nil || !f.Leads || f.StoredOffsets+f.StoredOffsetsPending == 0 {
				continue
			}
			tracked, err := await(ctx, replica.BeginTracked)
			if err != nil {
				return nil, err
			}
			for _, o := range slices.Concat(tracked.Offsets, tracked.Starts) {
				if _, isStart := tracking.ConsumerOf(o.Name); !isStart {
					names = append(names, o.Name)
				}
			}
		}
		readers := superReaders{VHost: super.VHost, Name: super.Name}
		for _, name := range boundedConsumers(names, len(streams)) {
			readers.ConsumerNames = append(readers.ConsumerNames, []byte(name))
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

// expectedReaders finds the references that each partition should have.
type expectedReaders struct {
	peers  *Peers
	rounds backgroundValue[map[chunk.Incarnation]lag.SuperConsumers] // runs one ask at a time
	// last has each node's last answer. It is reused if a node is late or down. Otherwise that node's consumers would
	// vanish from the metrics, and the waiting period of an alert on their lag would start again.
	last map[string][]superReaders

	mu     wait.Mutex // guards the fields below
	recent map[chunk.Incarnation]lag.SuperConsumers
	asked  time.Time
	served map[chunk.Incarnation]bool // the partitions that have used recent
}

// current returns the result of ask, or the previous one while a node is late.
func (e *expectedReaders) current(view *catalog.State) map[chunk.Incarnation]lag.SuperConsumers {
	return e.rounds.get(superReadersTimeout, func() map[chunk.Incarnation]lag.SuperConsumers { return e.ask(view) })
}

// of returns one partition's consumers. Callers ask for each partition in turn, so one result serves each
// partition once, for up to a second.
func (e *expectedReaders) of(view *catalog.State, partition chunk.Incarnation) lag.SuperConsumers {
	called := time.Now()
	e.mu.Lock()
	defer e.mu.Unlock()
	repeated := e.served[partition] && called.After(e.asked) // callers that have waited share the result
	if repeated || called.Sub(e.asked) >= sharedFor {
		e.recent = e.current(view)
		e.asked = time.Now()
		e.served = map[chunk.Incarnation]bool{}
	}
	e.served[partition] = true
	return e.recent[partition]
}

// ask returns the references by partition. Nodes that don't know the call add none.
func (e *expectedReaders) ask(view *catalog.State) map[chunk.Incarnation]lag.SuperConsumers {
	if len(allSuperStreams(view)) == 0 {
		e.last = nil
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*superReadersTimeout)
	defer cancel()
	answers := map[string][]superReaders{}
	names := map[*catalog.SuperStream][]string{}
	for _, part := range askRunning(e.peers, e.peers.members(view), func(node string) ([]superReaders, error) {
		return Ask[[]superReaders](ctx, e.peers, node, &PeerRequest{Method: http.MethodGet, Target: superReadersPath})
	}) {
		if part.err != nil {
			part.value = e.last[part.node]
		}
		answers[part.node] = part.value
		for _, readers := range part.value {
			if super, ok := view.SuperStream(readers.VHost, readers.Name); ok {
				for _, name := range readers.ConsumerNames {
					names[super] = append(names[super], string(name))
				}
			}
		}
	}
	e.last = answers
	expected := map[chunk.Incarnation]lag.SuperConsumers{}
	for super, all := range names {
		_, streams := partitionsOf(view, super)
		consumers := boundedConsumers(all, len(streams))
		for _, stream := range streams {
			expected[stream.Incarnation] = lag.ConsumersOf(expected[stream.Incarnation], consumers)
		}
	}
	return expected
}
