package route

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file tells other nodes' Relays about the commits of this node's replicas.

// subscribers has an audience for each node that has watched a stream on its present link.
type subscribers struct {
	mu     sync.Mutex // guards byNode
	byNode map[string]*subscriber
}

// subscriber is one other node, with the streams that it watches. Its goroutine has one methodAdvanced under
// way at a time, so commits that come meanwhile share the next.
type subscriber struct {
	config *Config
	node   string
	wake   chan struct{}
	cancel context.CancelFunc

	mu      sync.Mutex // guards the fields below; the replicas' turns take it
	watches map[chunk.Incarnation]*watch
	due     map[chunk.Incarnation]struct{}
}

// watch is one stream of an audience.
type watch struct {
	replica Replica
	unwatch func()
	// parked has the Readers of earlier reads, by the offset at which the next read will begin. They own no
	// memory, and save the search in a segment's index.
	parked map[chunk.Offset]*sourceReader
}

// parkedMax bounds the Readers of a watch.
const parkedMax = 256

// find returns a node's audience, or nil.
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

// watch carries out methodWatch.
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
func (a *subscriber) change(c watchChange) {
	var w *watch
	if replica, open := a.config.Replicas.Replica(c.stream); c.on && open {
		w = &watch{replica: replica, unwatch: replica.Watch(func() { a.mark(c.stream) })}
	}
	a.mu.Lock()
	old := a.watches[c.stream]
	delete(a.watches, c.stream)
	delete(a.due, c.stream)
	if w != nil {
		a.watches[c.stream] = w
	}
	a.mu.Unlock()
	if old != nil {
		old.unwatch()
	}
	if c.on {
		a.mark(c.stream)
	}
}

func (a *subscriber) mark(stream chunk.Incarnation) {
	a.mu.Lock()
	a.due[stream] = struct{}{}
	a.mu.Unlock()
	wait.Signal(a.wake)
}

func (a *subscriber) all() map[chunk.Incarnation]*watch {
	a.mu.Lock()
	defer a.mu.Unlock()
	return maps.Clone(a.watches)
}

// run announces until the link or the broker ends.
func (a *subscriber) run(ctx, broker context.Context) {
	tick := time.NewTicker(reviewEvery)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case <-a.wake:
			a.announce(ctx)
		case <-tick.C:
			for stream, w := range a.all() {
				if !a.serves(stream, w) {
					a.mark(stream)
				}
			}
		case <-ctx.Done():
		}
	}
	var farewell []byte
	for stream, w := range a.all() {
		w.unwatch()
		farewell = progress{stream: stream}.append(farewell)
	}
	if broker.Err() != nil && farewell != nil { // the link stays for some seconds more
		_ = a.config.Peers.Ask(a.node, methodAdvanced, farewell, time.Now().Add(attemptTimeout), func(Status, []byte, error) {})
	}
}

// serves reports whether a watch is of the stream's present replica.
func (a *subscriber) serves(stream chunk.Incarnation, w *watch) bool {
	replica, open := a.config.Replicas.Replica(stream)
	return open && w != nil && replica == w.replica
}

// announce sends the streams that are due, and waits for the answer. After a failure they stay due.
func (a *subscriber) announce(ctx context.Context) {
	a.mu.Lock()
	due := make(map[chunk.Incarnation]*watch, len(a.due))
	for stream := range a.due {
		due[stream] = a.watches[stream]
	}
	clear(a.due)
	a.mu.Unlock()
	var body []byte
	for stream, w := range due {
		p := progress{stream: stream}
		if a.serves(stream, w) {
			p = progressOf(stream, w.replica)
		}
		body = p.append(body)
	}
	if body == nil || a.send(ctx, body) == nil {
		return
	}
	select {
	case <-time.After(retryPause):
	case <-ctx.Done():
	}
	for stream := range due {
		a.mark(stream)
	}
}

func (a *subscriber) send(ctx context.Context, body []byte) error {
	answer := make(chan error, 1)
	err := a.config.Peers.Ask(a.node, methodAdvanced, body, time.Now().Add(a.config.RequestTimeout), func(_ Status, _ []byte, err error) {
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

// progressOf describes a replica. Damage at its end leaves last at 0, because the chunks before may be of use.
func progressOf(stream chunk.Incarnation, replica Replica) progress {
	last, err := startOffset(replica, segstore.Spec{Kind: segstore.Last})
	_, next := replica.Committed() // read last, so that it covers the chunk found
	if err != nil && !errors.Is(err, segstore.ErrDamaged) {
		return progress{stream: stream}
	}
	return progress{stream: stream, readable: true, last: min(last, next), next: next}
}

// park keeps a Reader for the read that will begin at an offset. The audience may be nil.
func (a *subscriber) park(stream chunk.Incarnation, at chunk.Offset, reader *sourceReader) {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if w := a.watches[stream]; w != nil {
		if w.parked == nil || len(w.parked) >= parkedMax {
			w.parked = map[chunk.Offset]*sourceReader{}
		}
		w.parked[at] = reader
	}
}

// unpark returns a parked Reader, or nil.
func (a *subscriber) unpark(stream chunk.Incarnation, at chunk.Offset) *sourceReader {
	if a == nil {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	w := a.watches[stream]
	if w == nil {
		return nil
	}
	defer delete(w.parked, at)
	return w.parked[at]
}
