package replication

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// offsetIndex finds the streams in which a consumer name has an offset, among those that the node leads (rule F14 in
// replication/PROTOCOL.md). Without it, a search for a group's offsets would have to ask every stream.
//
// A name enters before anybody can see its offset. A deleted one stays until a later snapshot, so the index may name
// too many streams, but never too few.
type offsetIndex struct {
	mu      sync.Mutex // guards the fields below; a holder may have stores.mu, but never takes it
	streams map[string]map[chunk.Incarnation]struct{}
	led     map[chunk.Incarnation]*indexedStream
	covers  protocol.Leaderships // the digest of led
}

type indexedStream struct {
	epoch chunk.Epoch
	names []string
}

// StreamsWithOffset returns the streams in which a consumer may have an offset or a remembered start. covers says which
// streams that answer is for. A stream may appear twice.
func (n *Node) StreamsWithOffset(consumerName string) (streams []chunk.Incarnation, covers protocol.Leaderships) {
	x := &n.offsets
	x.mu.Lock()
	defer x.mu.Unlock()
	streams = slices.Collect(maps.Keys(x.streams[consumerName]))
	return slices.AppendSeq(streams, maps.Keys(x.streams[tracking.StartName(consumerName)])), x.covers
}

// add ignores a stream that the index does not cover.
func (x *offsetIndex) add(stream chunk.Incarnation, name string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.led[stream] != nil {
		x.addLocked(stream, name)
	}
}

func (x *offsetIndex) addLocked(stream chunk.Incarnation, name string) {
	if _, has := x.streams[name][stream]; has {
		return
	}
	name = strings.Clone(name) // it may alias a frame
	if x.streams[name] == nil {
		x.streams[name] = map[chunk.Incarnation]struct{}{}
	}
	x.streams[name][stream] = struct{}{}
	x.led[stream].names = append(x.led[stream].names, name)
}

// replace makes the index cover a stream, with these names.
func (x *offsetIndex) replace(stream chunk.Incarnation, epoch chunk.Epoch, names []string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.led == nil {
		x.led = map[chunk.Incarnation]*indexedStream{}
		x.streams = map[string]map[chunk.Incarnation]struct{}{}
	}
	x.removeLocked(stream)
	x.led[stream] = &indexedStream{epoch: epoch}
	x.covers = x.covers.With(stream, epoch, +1)
	for _, name := range names {
		x.addLocked(stream, name)
	}
}

func (x *offsetIndex) remove(stream chunk.Incarnation) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.removeLocked(stream)
}

func (x *offsetIndex) removeLocked(stream chunk.Incarnation) {
	s := x.led[stream]
	if s == nil {
		return
	}
	for _, name := range s.names {
		delete(x.streams[name], stream)
		if len(x.streams[name]) == 0 {
			delete(x.streams, name)
		}
	}
	delete(x.led, stream)
	x.covers = x.covers.With(stream, s.epoch, -1)
}

// isCurrent reports whether the index covers a stream in an epoch, with at most so many names.
func (x *offsetIndex) isCurrent(stream chunk.Incarnation, epoch chunk.Epoch, namesMax int) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	s := x.led[stream]
	return s != nil && s.epoch == epoch && len(s.names) <= namesMax
}

// indexNames enters a new leader's names, or enters them anew once half of them are deleted. The log must have all
// pending offsets, as after a barrier or a snapshot.
func (p *pacing) indexNames() {
	c := p.core
	state := c.run.log.Tracking()
	if !c.leads() || !state.Known() || c.node.offsets.isCurrent(c.stream.Incarnation, c.epoch, 2*state.Stats().Offsets) {
		return
	}
	var names []string
	for name := range state.Offsets() {
		names = append(names, name)
	}
	p.stores.withUntaken(func(untaken []*latestStore) { // a store between the two steps would be left out
		for _, e := range untaken {
			names = append(names, string(e.consumerName))
		}
		c.node.offsets.replace(c.stream.Incarnation, c.epoch, names)
	})
}
