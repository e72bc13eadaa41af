package admin

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

const consumerNamesPath = "/peer/consumer-names"

// consumerNamesRoute is for peers only. It lists the distinct consumer names in streams that this node leads.
func consumerNamesRoute(local *LocalReplicas) Route {
	return NewRoute("POST", consumerNamesPath, Administrator, func(r *Request) (any, error) {
		var streams []chunk.Incarnation
		if err := r.ReadJSON(&streams); err != nil {
			return nil, err
		}
		names := [][]byte{} // they may not be UTF-8
		seen := map[string]bool{}
		for _, stream := range streams {
			replica, ok := local.Running.Replica(stream)
			if !ok {
				return nil, ErrNotLed
			}
			tracked, err := await(r.Context(), replica.BeginTracked)
			if err != nil {
				return nil, err
			}
			for _, o := range slices.Concat(tracked.Offsets, tracked.Starts) {
				if !seen[o.Name] {
					seen[o.Name] = true
					names = append(names, []byte(o.Name))
				}
			}
		}
		return names, nil
	})
}

// ConsumerNames returns the names that have a stored offset or a remembered start in one of the streams, some of them
// several times. It fails unless all leaders answer.
func (p *Peers) ConsumerNames(ctx context.Context, streams []*catalog.Stream) (names []string, _ error) {
	byLeader, err := incarnationsByLeader(streams)
	if err != nil {
		return nil, err
	}
	for _, part := range askRunning(p, slices.Collect(maps.Keys(byLeader)), func(node string) (all [][]byte, _ error) {
		for batch := range slices.Chunk(byLeader[node], usageStreamsMax) {
			some, err := Post[[][]byte](ctx, p, node, consumerNamesPath, "", batch)
			if err != nil {
				return nil, err
			}
			all = append(all, some...)
		}
		return all, nil
	}) {
		if part.err != nil {
			return nil, part.err
		}
		for _, name := range part.value {
			names = append(names, string(name))
		}
	}
	return names, nil
}

// incarnationsByLeader fails unless each stream has a leader.
func incarnationsByLeader(streams []*catalog.Stream) (map[string][]chunk.Incarnation, error) {
	byLeader := map[string][]chunk.Incarnation{}
	for _, s := range streams {
		if !s.Led() {
			return nil, fmt.Errorf("%w: %q", ErrNotLed, s.Name)
		}
		byLeader[string(s.Leader.Node)] = append(byLeader[string(s.Leader.Node)], s.Incarnation)
	}
	return byLeader, nil
}
