package broker

import (
	"cmp"
	"context"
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
			b.watchers.notify(change.Before, change.Stream)
		case catalog.GroupChanged:
			if groups := b.groups.Load(); groups != nil {
				groups.Changed(cmp.Or(change.Group, change.GroupBefore))
			}
		case catalog.AccessChanged:
			accessChanged = true
		}
	}
	b.catalogChanged.Announce()
	if b.flow.diskAlarm.Load() {
		b.flow.capacity.Announce() // another node may lead a blocked publisher's stream now
	}
	if accessChanged {
		for _, s := range b.Sessions() {
			s.RecheckAccess()
		}
	}
}

// consumerLogFailed is called when this node finds no replica from which to read a stream. It notifies the stream's
// consumers as if the stream had changed, which makes them check for that failure.
func (b *Broker) consumerLogFailed(stream chunk.Incarnation) {
	if now, exists := b.directory.View().Incarnation(stream); exists { // a deletion comes as a change
		b.watchers.notify(now, now)
	}
}

// streamWatchers finds the functions that OnChange has registered for a stream.
type streamWatchers struct {
	mu       sync.Mutex // guards byStream
	byStream map[chunk.Incarnation]map[*streamWatcher]bool
}

type streamWatcher func(before, after *catalog.Stream)

// OnChange calls changed whenever the catalog changes or deletes a stream, or its ConsumerLog finds no usable replica. after is
// nil for a deletion. Any goroutine may call OnChange and cancel, and any calls changed, which must not block.
func (c *Client) OnChange(stream chunk.Incarnation, changed func(before, after *catalog.Stream)) (cancel func()) {
	w := &c.broker.watchers
	watcher := new(streamWatcher(changed))
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byStream[stream] == nil {
		w.byStream[stream] = map[*streamWatcher]bool{}
	}
	w.byStream[stream][watcher] = true
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.byStream[stream], watcher)
		if len(w.byStream[stream]) == 0 {
			delete(w.byStream, stream)
		}
	}
}

func (w *streamWatchers) notify(before, after *catalog.Stream) {
	w.mu.Lock()
	watchers := slices.Collect(maps.Keys(w.byStream[cmp.Or(after, before).Incarnation]))
	w.mu.Unlock()
	for _, changed := range watchers {
		(*changed)(before, after)
	}
}

// GroupHooks lead to the single active consumers of this node, which the stream port keeps.
type GroupHooks struct {
	Changed      func(*catalog.Group)                              // the catalog has changed or deleted the group
	PostponeZero func(stream chunk.Incarnation, group string) bool // see route.Config
	AwaitLeaves  func(context.Context)                             // Close calls it after all sessions have ended
}

// SetGroupHooks must precede the first connection of the stream port.
func (b *Broker) SetGroupHooks(hooks GroupHooks) { b.groups.Store(&hooks) }

func (b *Broker) postponeZero(stream chunk.Incarnation, group string) bool {
	groups := b.groups.Load()
	return groups != nil && groups.PostponeZero(stream, group)
}
