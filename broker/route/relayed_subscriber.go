package route

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file tells other nodes' ConsumerLogs about the commits of this node's replicas. A ConsumerLog reads a
// stream for its node's consumers, and so learns when to fetch more.

// subscribers has one subscriber for each node that has watched a stream on its present link.
type subscribers struct {
	mu     sync.Mutex // guards byNode
	byNode map[string]*subscriber
}

// subscriber is one other node, with the streams that it watches. Its goroutine has one notification under way at a
// time, so the commits that happen meanwhile are reported together in the next one.
type subscriber struct {
	config *Config
	node   string
	wake   chan struct{}
	cancel context.CancelFunc

	mu      sync.Mutex // guards the fields below; the replicas' event loops take it
	watches map[chunk.Incarnation]*watch
	due     map[chunk.Incarnation]struct{}
}

// watch is one stream that a subscriber watches.
type watch struct {
	replica Replica
	unwatch func()
	// parked has the Readers of earlier reads, by the offset at which the next read will begin. They own no
	// memory, and save the search in a segment's index.
	parked map[chunk.Offset]*sourceReader
	ends   map[uint64]readEnd // of pipelined reads, by their ids
}

// parkedMax bounds the Readers of a watch.
const parkedMax = 256

// find returns a node's subscriber, or nil.
func (all *subscribers) find(node string) *subscriber {
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.byNode[node]
}

func (all *subscribers) remove(node string) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if a := all.byNode[node]; a != nil {
		a.cancel()
		delete(all.byNode, node)
	}
}

// watch handles another node's request to subscribe to the commits of some streams, or to unsubscribe.
func (s *Server) watch(node string, body []byte) error {
	list, err := decodeWatches(body)
	if err != nil || s.router.config.Peers == nil {
		return errMalformedRequest
	}
	all := &s.subscribers
	all.mu.Lock()
	defer all.mu.Unlock()
	a := all.byNode[node]
	if a == nil {
		ctx, cancel := context.WithCancel(s.router.context)
		a = &subscriber{
			config: &s.router.config, node: node, wake: make(chan struct{}, 1), cancel: cancel,
			watches: map[chunk.Incarnation]*watch{}, due: map[chunk.Incarnation]struct{}{},
		}
		all.byNode[node] = a
		go a.run(ctx, s.router.context)
	}
	for _, change := range list {
		a.change(change)
	}
	return nil
}

// change replaces a stream's watch. A stream without a replica gets none, and is announced as unreadable.
func (sub *subscriber) change(c watchChange) {
	var w *watch
	if replica, open := sub.config.Replicas.Replica(c.stream); c.on && open {
		w = &watch{replica: replica, unwatch: replica.Watch(func() { sub.mark(c.stream) })}
	}
	sub.mu.Lock()
	old := sub.watches[c.stream]
	delete(sub.watches, c.stream)
	delete(sub.due, c.stream)
	if w != nil {
		sub.watches[c.stream] = w
	}
	sub.mu.Unlock()
	if old != nil {
		old.unwatch()
	}
	if c.on {
		sub.mark(c.stream)
	}
}

func (sub *subscriber) mark(stream chunk.Incarnation) {
	sub.mu.Lock()
	sub.due[stream] = struct{}{}
	sub.mu.Unlock()
	wait.Signal(sub.wake)
}

func (sub *subscriber) all() map[chunk.Incarnation]*watch {
	sub.mu.Lock()
	defer sub.mu.Unlock()
	return maps.Clone(sub.watches)
}

// run announces commits until the link or the broker ends.
func (sub *subscriber) run(ctx, broker context.Context) {
	tick := time.NewTicker(reviewEvery)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case <-sub.wake:
			sub.announce(ctx)
		case <-tick.C:
			for stream, w := range sub.all() {
				if !sub.serves(stream, w) {
					sub.mark(stream)
				}
			}
		case <-ctx.Done():
		}
	}
	var farewell []byte
	for stream, w := range sub.all() {
		w.unwatch()
		farewell = progress{stream: stream}.append(farewell)
	}
	if broker.Err() != nil && farewell != nil { // the link stays for some seconds more
		_ = sub.config.Peers.Ask(sub.node, methodAdvanced, farewell, time.Now().Add(attemptTimeout), func(Status, []byte, error) {})
	}
}

// serves reports whether a watch is of the stream's present replica, and that takes readers.
func (sub *subscriber) serves(stream chunk.Incarnation, w *watch) bool {
	replica, open := sub.config.Replicas.Replica(stream)
	return open && w != nil && replica == w.replica && replica.Readiness() != replication.Incomplete
}

// announce sends the streams that are due, and waits for the answer. After a failure they stay due.
func (sub *subscriber) announce(ctx context.Context) {
	sub.mu.Lock()
	due := make(map[chunk.Incarnation]*watch, len(sub.due))
	for stream := range sub.due {
		due[stream] = sub.watches[stream]
	}
	clear(sub.due)
	sub.mu.Unlock()
	var body []byte
	for stream, w := range due {
		p := progress{stream: stream}
		if sub.serves(stream, w) {
			p = progressOf(stream, w.replica)
		}
		body = p.append(body)
	}
	if body == nil || sub.send(ctx, body) == nil {
		return
	}
	select {
	case <-time.After(retryPause):
	case <-ctx.Done():
	}
	for stream := range due {
		sub.mark(stream)
	}
}

func (sub *subscriber) send(ctx context.Context, body []byte) error {
	answer := make(chan error, 1)
	err := sub.config.Peers.Ask(sub.node, methodAdvanced, body, time.Now().Add(sub.config.RequestTimeout), func(_ Status, _ []byte, err error) {
		answer <- err
	})
	if err != nil {
		return err
	}
	select {
	case err = <-answer:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// progressOf returns how far a replica has committed. If a corrupt chunk keeps it from finding the last chunk, it
// reports last as 0. The replica still counts as readable, because other nodes can use the chunks before the damage.
func progressOf(stream chunk.Incarnation, replica Replica) progress {
	last, err := startOffset(replica, segstore.Spec{Kind: segstore.Last})
	_, next := replica.Committed() // read last, so that it covers the chunk found
	if err != nil && !errors.Is(err, segstore.ErrDamaged) {
		return progress{stream: stream}
	}
	return progress{stream: stream, readable: true, stale: replica.Readiness() != replication.Ready, last: min(last, next), next: next}
}

// follows reports whether the node watches a stream. The subscriber may be nil.
func (sub *subscriber) follows(stream chunk.Incarnation) bool {
	if sub == nil {
		return false
	}
	sub.mu.Lock()
	defer sub.mu.Unlock()
	return sub.watches[stream] != nil
}

// park keeps a Reader for the read that will begin at an offset. The subscriber may be nil.
func (sub *subscriber) park(stream chunk.Incarnation, at chunk.Offset, reader *sourceReader) {
	if sub == nil {
		return
	}
	sub.mu.Lock()
	defer sub.mu.Unlock()
	if w := sub.watches[stream]; w != nil {
		if w.parked == nil || len(w.parked) >= parkedMax {
			w.parked = map[chunk.Offset]*sourceReader{}
		}
		w.parked[at] = reader
	}
}

// unpark returns a parked Reader, or nil.
func (sub *subscriber) unpark(stream chunk.Incarnation, at chunk.Offset) *sourceReader {
	if sub == nil {
		return nil
	}
	sub.mu.Lock()
	defer sub.mu.Unlock()
	w := sub.watches[stream]
	if w == nil {
		return nil
	}
	defer delete(w.parked, at)
	return w.parked[at]
}
