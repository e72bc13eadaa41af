package admin

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// This file finds what some consumer names hold in many streams. Each leader gets one request and reads each stream
// once, because a question for each name in each stream would cost their product.

const (
	positionsPath = "/peer/positions"
	// positionsBodyBytesMax holds the names of the Kafka port's largest request, and a node's streams.
	positionsBodyBytesMax = 4 << 20
	// positionsMax bounds the positions of one request, so that a leader's answer fits the link.
	positionsMax = 100_000
)

var errManyPositions = fmt.Errorf("%w: the groups of one request may have %d stored offsets", catalog.ErrLimit, positionsMax)

type positionsQuery struct {
	Streams []chunk.Incarnation `json:"streams"`
	Names   [][]byte            `json:"names"`
}

// foundPosition has indexes into a positionsQuery. It has at least one of the offset and the remembered start.
type foundPosition struct {
	Stream int           `json:"stream"`
	Name   int           `json:"name"`
	Offset *chunk.Offset `json:"offset,omitempty"`
	Start  *chunk.Offset `json:"start,omitempty"`
}

func (f foundPosition) position() (p tracking.Position) {
	if p.Stored = f.Offset != nil; p.Stored {
		p.Offset = *f.Offset
	}
	if p.Remembered = f.Start != nil; p.Remembered {
		p.Start = *f.Start
	}
	return p
}

// positionsRoute is for peers only. It answers a positionsQuery about streams that this node leads. It stops as soon as
// it has more than positionsMax.
func positionsRoute(local *LocalReplicas) Route {
	return NewRoute("POST", positionsPath, Administrator, func(r *Request) (any, error) {
		var q positionsQuery
		if err := r.ReadJSONUpTo(&q, positionsBodyBytesMax); err != nil {
			return nil, err
		}
		byName := make(map[string]int, len(q.Names))
		byStartName := make(map[string]int, len(q.Names))
		for i, name := range q.Names {
			byName[string(name)] = i
			byStartName[tracking.StartName(string(name))] = i
		}
		names := slices.AppendSeq(slices.Collect(maps.Keys(byName)), maps.Keys(byStartName))
		list := []foundPosition{}
		for i := 0; i < len(q.Streams) && len(list) <= positionsMax; i++ {
			replica, ok := local.Running.Replica(q.Streams[i])
			if !ok {
				return nil, ErrNotLed
			}
			offsets, err := offsetsOf(r, replica, names)
			if err != nil {
				return nil, err
			}
			found := map[int]foundPosition{}
			for _, o := range offsets {
				if name, ok := byName[o.Name]; ok {
					found[name] = foundPosition{Stream: i, Name: name, Offset: new(o.Offset), Start: found[name].Start}
				} else if name, ok := byStartName[o.Name]; ok {
					found[name] = foundPosition{Stream: i, Name: name, Offset: found[name].Offset, Start: new(o.Offset)}
				}
			}
			list = slices.AppendSeq(list, maps.Values(found))
		}
		return list, nil
	})
}

func offsetsOf(r *Request, replica *replication.Replica, names []string) ([]tracking.StoredOffset, error) {
	ctx, cancel := context.WithTimeoutCause(r.Context(), trackingTimeout, os.ErrDeadlineExceeded)
	defer cancel()
	return await(ctx, func(answer func([]tracking.StoredOffset, error)) { replica.BeginOffsetsOf(names, answer) })
}

// Positions returns the offset and the remembered start that each of the names has in each of the streams, if it has
// either. It fails unless all leaders answer, and with catalog.ErrLimit if it finds too many.
func (k *KafkaCalls) Positions(ctx context.Context, streams []*catalog.Stream, names []string) (map[string]map[chunk.Incarnation]tracking.Position, error) {
	byLeader, err := incarnationsByLeader(streams)
	if err != nil {
		return nil, err
	}
	asked := make([][]byte, len(names))
	for i, name := range names {
		asked[i] = []byte(name)
	}
	all := map[string]map[chunk.Incarnation]tracking.Position{}
	count := 0
	for _, part := range askRunning(k.peers, slices.Collect(maps.Keys(byLeader)), func(node string) ([]foundPosition, error) {
		return Post[[]foundPosition](ctx, k.peers, node, positionsPath, "", positionsQuery{Streams: byLeader[node], Names: asked})
	}) {
		if part.err != nil {
			return nil, part.err
		}
		if count += len(part.value); count > positionsMax {
			return nil, errManyPositions
		}
		for _, f := range part.value {
			name := names[f.Name]
			if all[name] == nil {
				all[name] = map[chunk.Incarnation]tracking.Position{}
			}
			all[name][byLeader[part.node][f.Stream]] = f.position()
		}
	}
	return all, nil
}
