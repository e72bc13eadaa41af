package route

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/ring"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
)

// consumerLogs has a node's ConsumerLogs, one for each stream that its consumers read, and what they share.
// One lock guards them all, because one ConsumerLog's fetch evicts another's blocks of chunks. A Reader
// takes it once for a block, and never for the local replica.
type consumerLogs struct {
	config  Config
	context context.Context

	withinRack, acrossRacks atomic.Uint64 // bytes received
	searches                chan struct{} // holds a token for each running search in a local replica's files

	mu        sync.Mutex // guards the fields below; see unlock
	byStream  map[chunk.Incarnation]*ConsumerLog
	behind    replication.Behind
	upstreams map[string]*upstream
	turns     ring.Queue[*upstream] // those that may have a block to ask for
	memory    blockMemory
	readIDs   uint64   // the last id of a pipelined read
	counted   int64    // the memory that config.Memory knows of
	later     []func() // what unlock calls
	ticking   bool     // a timer will call tick
	starved   bool     // a timer will call dispatch
}

// reviewEvery is how soon a ConsumerLog notices what no event tells: that a node is up again, or that the
// local replica was opened or replaced.
const reviewEvery = time.Second

func newConsumerLogs(ctx context.Context, config Config) *consumerLogs {
	return &consumerLogs{
		config: config, context: ctx, memory: blockMemory{max: config.RelayedBytes},
		byStream: map[chunk.Incarnation]*ConsumerLog{}, upstreams: map[string]*upstream{},
		searches: make(chan struct{}, searchesMax),
	}
}

// unlock ends a change. It sends the reads that have become possible, and then calls what must not
// run under the lock.
func (rs *consumerLogs) unlock() {
	rs.dispatch()
	later := rs.later
	change := rs.memory.used - rs.counted
	rs.later = nil
	rs.counted = rs.memory.used
	rs.mu.Unlock()
	if change != 0 {
		rs.config.Memory.Add(change)
	}
	for _, call := range later {
		call()
	}
}

// after runs a change under the lock after a pause, unless the broker has closed.
func (rs *consumerLogs) after(pause time.Duration, change func()) *time.Timer {
	return time.AfterFunc(pause, func() {
		if rs.context.Err() == nil {
			rs.mu.Lock()
			defer rs.unlock()
			change()
		}
	})
}

// open counts a use of a stream's ConsumerLog, and creates the ConsumerLog on the first use.
func (rs *consumerLogs) open(stream *catalog.Stream) *ConsumerLog {
	rs.mu.Lock()
	defer rs.unlock()
	r := rs.byStream[stream.Incarnation]
	if r == nil {
		r = &ConsumerLog{all: rs, stream: stream.Incarnation, search: search{recovered: stream.Recovered, sourcelessSince: time.Now()}}
		r.watchers.Store(new([]*func()))
		rs.byStream[r.stream] = r
	}
	r.users++
	r.review()
	if !rs.ticking {
		rs.ticking = true
		time.AfterFunc(reviewEvery, rs.tick)
	}
	return r
}

// tick reviews all ConsumerLogs and frees unused blocks, for as long as there are any.
func (rs *consumerLogs) tick() {
	rs.reviewAll()
	rs.mu.Lock()
	defer rs.unlock()
	rs.memory.expire(time.Now())
	rs.ticking = len(rs.byStream) > 0 && rs.context.Err() == nil
	if rs.ticking {
		time.AfterFunc(reviewEvery, rs.tick)
	}
}

// reviewAll takes the lock for one ConsumerLog at a time, so that Readers don't wait for thousands.
func (rs *consumerLogs) reviewAll() {
	rs.mu.Lock()
	streams := slices.Collect(maps.Keys(rs.byStream))
	rs.mu.Unlock()
	for _, stream := range streams {
		rs.review(stream)
	}
}

func (rs *consumerLogs) review(stream chunk.Incarnation) {
	rs.mu.Lock()
	defer rs.unlock()
	if r := rs.byStream[stream]; r != nil {
		r.review()
	}
}

// peerGone moves the ConsumerLogs away from a node, which has forgotten their subscriptions to its commits.
func (rs *consumerLogs) peerGone(node string) {
	rs.mu.Lock()
	defer rs.unlock()
	for _, r := range rs.byStream {
		r.fail(node)
	}
}

// advanced handles another node's notification that streams have new commits.
func (rs *consumerLogs) advanced(node string, body []byte) error {
	list, err := decodeProgress(body)
	if err != nil || rs.config.Peers == nil || node == rs.config.Node {
		return errMalformedRequest
	}
	rs.mu.Lock()
	defer rs.unlock()
	for _, p := range list {
		switch r := rs.byStream[p.stream]; {
		case r == nil || !r.follows(node):
			rs.upstream(node).watch(p.stream, false) // the last such request may have been lost
		case !p.readable:
			r.fail(node)
		default:
			r.heard(node, p)
		}
	}
	return nil
}

// SetBehind says which followers lag behind their leaders. ConsumerLogs switch to other replicas where they can.
func (r *Router) SetBehind(behind replication.Behind) {
	rs := r.consumerLogs
	rs.mu.Lock()
	same := maps.EqualFunc(rs.behind, behind, slices.Equal)
	rs.behind = behind
	rs.mu.Unlock()
	if !same {
		rs.reviewAll()
	}
}

// RelayedStats are the traffic and memory use of a node's ConsumerLogs.
type RelayedStats struct {
	// WithinRack and AcrossRacks count the bytes that other nodes have sent. Nodes without a rack are in the same one.
	WithinRack, AcrossRacks uint64
	// Memory is what their chunks take now.
	Memory int64
}

// RelayedStats returns the current stats.
func (r *Router) RelayedStats() RelayedStats {
	rs := r.consumerLogs
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return RelayedStats{WithinRack: rs.withinRack.Load(), AcrossRacks: rs.acrossRacks.Load(), Memory: rs.memory.used}
}

func (rs *consumerLogs) count(node string, bytes int) {
	if view := rs.config.Catalog.View(); rackOf(view, node) == rackOf(view, rs.config.Node) {
		rs.withinRack.Add(uint64(bytes))
	} else {
		rs.acrossRacks.Add(uint64(bytes))
	}
}
