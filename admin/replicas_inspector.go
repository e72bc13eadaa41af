package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
)

// This file lets package cluster ask other nodes about their replicas (cluster.Inspector). It uses only calls that
// the nodes of every release answer.

// inspectSinglyMax is the number of streams up to which each gets its own requests. For more
// streams, each node lists all its replicas.
const inspectSinglyMax = 16

// Inspect tells which copies of each stream lack committed messages or are damaged.
func (s *Streams) Inspect(ctx context.Context, streams []*catalog.Stream) []catalog.Findings {
	r := &Request{Request: (&http.Request{}).WithContext(ctx)}
	if len(streams) > inspectSinglyMax {
		return s.inspect(r, streams)
	}
	list := make([]catalog.Findings, len(streams))
	var asking sync.WaitGroup
	for i := range streams {
		asking.Go(func() { list[i] = s.inspect(r, streams[i:i+1])[0] })
	}
	asking.Wait()
	return list
}

func (s *Streams) inspect(r *Request, streams []*catalog.Stream) []catalog.Findings {
	samples := s.sampleSync(r, streams)
	var nodes []string
	for _, stream := range streams {
		nodes = append(nodes, replicaNodes(stream)...)
	}
	slices.Sort(nodes)
	nodes = slices.Compact(nodes)
	answers := inParallel(nodes, func(node string) (map[string]*LogStats, error) { return s.statsAt(r, node, streams, allReplicas) })
	list := make([]catalog.Findings, len(streams))
	for i, stream := range streams {
		list[i] = catalog.Findings{}
		for _, node := range replicaNodes(stream) {
			answer := answers[slices.Index(nodes, node)]
			own := cmp.Or(answer.value[stream.Incarnation.String()], &LogStats{}) // a new follower has no stats yet
			list[i][protocol.NodeID(node)] = catalog.Finding{
				Lag:     cmp.Or(because("it has stopped", own.Stopped), samples[i].outOfSync(node), ErrorText(answer.err)),
				Damaged: own.DamagedSegments > 0,
			}
		}
	}
	return list
}

// Verify reads every byte of a stream's replica on a node. The node then repairs what it can.
func (s *Streams) Verify(ctx context.Context, stream *catalog.Stream, node protocol.NodeID) error {
	ctx, stop := context.WithTimeout(ctx, lastCopyTimeout)
	defer stop()
	ctx, cancel := s.peers.whileUp(ctx, string(node))
	defer cancel()
	verdicts, err := Ask[[]VerifyResult](ctx, s.peers, string(node), &PeerRequest{Method: http.MethodPost, Target: streamPath(stream) + "/verify"})
	for _, v := range verdicts {
		if len(v.Problems) > 0 && strings.HasSuffix(v.File, ".seg") {
			return fmt.Errorf("%s: %s", v.File, v.Problems[0])
		}
	}
	return err
}

// lastCopyTimeout bounds Verify. It is long because no user waits for the result, and there must be time to read a
// log of many terabytes.
const lastCopyTimeout = 24 * wholeLogTimeout
