package route

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/fields"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file finds the streams in which a consumer has a position, without asking each of them (rule F14 in
// replication/PROTOCOL.md).
//
// Each node has an index of the names in the streams that it leads. But a stream that no index names may still have an
// acknowledged offset commit: its leader may have moved between two nodes' answers, or a deposed one may have answered.
// Confirming each leader with its followers would cost what the index saves. So each answer has a digest of the streams
// and epochs that it covers, and the search compares that with a catalog from after the client's request:
//
//	the node's digest is the catalog's    no later epoch had begun, so its index has all offset commits of its streams
//	it differs, or the node is silent     all of that node's streams must be asked
//	a stream has no leader                it must be asked

// indexTimeout is short, because a silent node may lead nothing that the client can read.
const indexTimeout = time.Second

// OffsetSearch serves one request of a client. One goroutine uses it.
type OffsetSearch struct {
	router *Router
	waiter *wait.Waiter
	view   *catalog.State
	// doubted has the streams of each node whose index has failed. It is not asked again.
	doubted map[protocol.NodeID][]*catalog.Stream
}

// SearchOffsets needs a view that shows all that was decided before the client's request.
func (r *Router) SearchOffsets(w *wait.Waiter, current *catalog.State) *OffsetSearch {
	return &OffsetSearch{router: r, waiter: w, view: current, doubted: map[protocol.NodeID][]*catalog.Stream{}}
}

// Candidates returns each stream in which a consumer may have had an offset or a remembered start at the time of the
// request. They may be of any virtual host.
func (s *OffsetSearch) Candidates(consumerName string) []*catalog.Stream {
	list := slices.Collect(s.view.Unserved())
	for _, a := range s.askNodes(consumerName) {
		if !a.complete {
			list = append(list, s.doubt(a.node)...)
			continue
		}
		for _, incarnation := range a.streams {
			if stream, exists := s.view.Incarnation(incarnation); exists {
				list = append(list, stream)
			}
		}
	}
	slices.SortFunc(list, func(x, y *catalog.Stream) int { return cmp.Compare(x.Incarnation, y.Incarnation) })
	return slices.Compact(list)
}

// Doubts reports whether the candidates include all streams of a node.
func (s *OffsetSearch) Doubts() bool { return len(s.doubted) > 0 }

// indexAnswer is what one node's index has said.
type indexAnswer struct {
	node     protocol.NodeID
	streams  []chunk.Incarnation
	complete bool // it covers the streams that the catalog gives the node
}

func (s *OffsetSearch) askNodes(consumerName string) (answers []*indexAnswer) {
	config := &s.router.config
	var asking sync.WaitGroup
	defer asking.Wait()
	for node, led := range s.view.Leaderships() {
		a := &indexAnswer{node: node}
		answers = append(answers, a)
		take := func(streams []chunk.Incarnation, covers protocol.Leaderships) {
			a.streams = streams
			a.complete = covers == led
		}
		switch {
		case s.doubted[node] != nil:
		case string(node) == config.Node:
			take(config.Replicas.StreamsWithOffset(consumerName))
		case config.Peers != nil && s.view.Agreed() >= catalog.Release011 && config.Catalog.Up(string(node)):
			asking.Go(func() {
				peer := caller{peers: config.Peers, node: string(node), timeout: min(indexTimeout, config.RequestTimeout)}
				body, err := peer.call(s.waiter, methodStreamsWithOffset, appendText(nil, consumerName))
				if streams, covers, malformed := decodeIndexAnswer(body); err == nil && malformed == nil {
					take(streams, covers)
				}
			})
		}
	}
	return answers
}

// doubt returns all streams that a node leads.
func (s *OffsetSearch) doubt(node protocol.NodeID) []*catalog.Stream {
	if s.doubted[node] == nil {
		for stream := range s.view.Streams() {
			if stream.Leader.Node == node {
				s.doubted[node] = append(s.doubted[node], stream)
			}
		}
	}
	return s.doubted[node]
}

func (s *Server) streamsWithOffset(body []byte, reply replyFunc) {
	r := fields.NewReader(body)
	consumerName := r.Text()
	reply.with(appendIndexAnswer(s.router.config.Replicas.StreamsWithOffset(consumerName)), endOf(&r))
}

func appendIndexAnswer(streams []chunk.Incarnation, covers protocol.Leaderships) []byte {
	body := appendU64(nil, uint64(covers))
	for _, stream := range streams {
		body = appendU64(body, uint64(stream))
	}
	return body
}

func decodeIndexAnswer(body []byte) (streams []chunk.Incarnation, covers protocol.Leaderships, _ error) {
	r := fields.NewReader(body)
	covers = protocol.Leaderships(r.U64())
	for range len(body)/8 - 1 {
		streams = append(streams, chunk.Incarnation(r.U64()))
	}
	return streams, covers, endOf(&r)
}
