package broker

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
)

// changeQueue buffers the catalog's changes, because Directory.Subscribe must not be blocked.
type changeQueue struct {
	mu      sync.Mutex // guards waiting
	waiting []catalog.Change
	wake    chan struct{}
}

func (q *changeQueue) put(changes []catalog.Change) {
	q.mu.Lock()
	q.waiting = append(q.waiting, changes...)
	q.mu.Unlock()
	wait.Signal(q.wake)
}

func (q *changeQueue) take() (changes []catalog.Change) {
	q.mu.Lock()
	defer q.mu.Unlock()
	changes = q.waiting
	q.waiting = nil
	return changes
}

// followCatalog applies the catalog's changes until the broker closes.
func (b *Broker) followCatalog() {
	for g := range b.directory.View().Groups() { // may have members from this node's previous run
		b.groups.changed(g)
	}
	for b.context.Err() == nil {
		b.apply(b.changes.take())
		select {
		case <-b.changes.wake:
		case <-b.context.Done():
		}
	}
}

// apply passes changes on to the sessions that they affect.
func (b *Broker) apply(changes []catalog.Change) {
	accessChanged := false
	for _, change := range changes {
		switch change.Kind {
		case catalog.StreamChanged:
			b.router.StreamChanged(change.Before, change.Stream)
			if change.Stream == nil {
				b.stats.byStream.forget(change.Before.Incarnation)
			}
			for _, uses := range b.users.of(cmp.Or(change.Stream, change.Before).Incarnation) {
				uses.streamChanged(change.Before, change.Stream)
			}
		case catalog.GroupChanged:
			b.groups.changed(cmp.Or(change.Group, change.GroupBefore))
		case catalog.AccessChanged:
			accessChanged = true
		}
	}
	b.catalogChanged.Announce()
	if b.flow.diskAlarm.Load() {
		b.flow.capacity.Announce() // another node may lead a blocked publisher's stream now
	}
	if accessChanged {
		for _, s := range b.openSessions() {
			s.RecheckAccess()
		}
	}
}

// relayFailed is called when this node finds no replica from which to read a stream. It notifies the stream's
// consumers as if the stream had changed, which makes them check for that failure.
func (b *Broker) relayFailed(stream chunk.Incarnation) {
	if now, exists := b.directory.View().Incarnation(stream); exists { // a deletion comes as a change
		for _, uses := range b.users.of(stream) {
			uses.streamChanged(now, now)
		}
	}
}

// streamUser is notified when a stream changes. It is either a connection's table of publishers and subscriptions
// (streamUses), or a consumer of another protocol (ConsumerHooks).
type streamUser interface {
	streamChanged(before, after *catalog.Stream)
}

// streamUsers finds the connections that use a stream.
type streamUsers struct {
	mu   sync.Mutex // guards uses
	uses multimap[chunk.Incarnation, streamUser]
}

func (x *streamUsers) add(stream chunk.Incarnation, us streamUser) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.uses.add(stream, us)
}

func (x *streamUsers) remove(stream chunk.Incarnation, us streamUser) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.uses.remove(stream, us)
}

func (x *streamUsers) of(stream chunk.Incarnation) []streamUser {
	x.mu.Lock()
	defer x.mu.Unlock()
	return slices.Collect(maps.Keys(x.uses[stream]))
}

// multimap has a non-empty set of values for each key. The zero value is ready to use.
type multimap[K, V comparable] map[K]map[V]struct{}

func (m *multimap[K, V]) add(key K, value V) {
	if *m == nil {
		*m = multimap[K, V]{}
	}
	if (*m)[key] == nil {
		(*m)[key] = map[V]struct{}{}
	}
	(*m)[key][value] = struct{}{}
}

func (m *multimap[K, V]) remove(key K, value V) {
	delete((*m)[key], value)
	if len((*m)[key]) == 0 {
		delete(*m, key)
	}
}
