package broker

import (
	"maps"
	"math"
	"slices"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// streamUse records how one connection uses one stream: by publishers, by subscriptions, or by
// stored offsets. If the stream is deleted or gets a new leader, the client gets a single
// MetadataUpdate for all of them.
type streamUse struct {
	stream *catalog.Stream // as it was at the first use

	// Guarded by session.mu.
	publishers    int
	subscriptions int
	offsetsEpoch  chunk.Epoch // in which an offset was last stored or queried; 0 if never
	reserved      int         // calls of reserve that await their attach or cancel
	unwatch       func()      // ends the watch on the replica's commit

	// Owned by the writer: the base offset of the last committed chunk, and the offset after it.
	committedBase, committedNext chunk.Offset

	// Guarded by outbox.mu.
	advances uint64          // how often the commit has advanced
	readers  []*subscription // those that get deliveries
}

// streamUses are the streams that a connection uses.
type streamUses struct {
	session  *session
	byStream map[chunk.Incarnation]*streamUse // guarded by session.mu
}

// reserve returns the use of a stream, and keeps it alive until attach or cancel is called.
func (us *streamUses) reserve(name string) (*streamUse, error) {
	s := us.session
	stream, ok := s.broker.directory.View().Stream(s.access.vhost, name)
	if !ok {
		return nil, s.broker.router.Missing()
	}
	s.mu.Lock()
	use := us.byStream[stream.Incarnation]
	if use == nil {
		use = &streamUse{stream: stream}
		us.byStream[stream.Incarnation] = use
		s.broker.users.add(stream.Incarnation, s)
	}
	use.reserved++
	s.mu.Unlock()
	// The stream may have been deleted before the use was registered.
	if _, exists := s.broker.directory.View().Incarnation(stream.Incarnation); !exists {
		us.drop(stream.Incarnation, everything)
		return nil, route.ErrStreamMissing
	}
	return use, nil
}

// attach ends a reservation and calls add under session.mu. If the stream was deleted meanwhile, it
// returns false instead.
func (us *streamUses) attach(use *streamUse, add func()) bool {
	us.session.mu.Lock()
	defer us.session.mu.Unlock()
	use.reserved--
	if us.byStream[use.stream.Incarnation] != use {
		return false
	}
	add()
	return true
}

// cancel ends a reservation without adding anything.
func (us *streamUses) cancel(use *streamUse) { us.attach(use, func() { us.pruneLocked(use) }) }

// pruneLocked ends the watch after the last subscription, and forgets a use that has become empty.
func (us *streamUses) pruneLocked(use *streamUse) {
	if use.subscriptions == 0 && use.unwatch != nil {
		use.unwatch()
		use.unwatch = nil
	}
	if use.publishers == 0 && use.subscriptions == 0 && use.offsetsEpoch == 0 && use.reserved <= 0 {
		delete(us.byStream, use.stream.Incarnation)
		us.session.broker.users.remove(use.stream.Incarnation, us.session)
	}
}

func (us *streamUses) all() []*streamUse {
	us.session.mu.Lock()
	defer us.session.mu.Unlock()
	return slices.Collect(maps.Values(us.byStream))
}

// subscribed reports whether the connection has a subscription on the stream.
func (us *streamUses) subscribed(stream chunk.Incarnation) bool {
	us.session.mu.Lock()
	defer us.session.mu.Unlock()
	use := us.byStream[stream]
	return use != nil && use.subscriptions > 0
}

// usedOffsets records that the connection has stored or queried an offset. The client then gets a
// MetadataUpdate when the stream's leader changes.
func (us *streamUses) usedOffsets(stream *catalog.Stream) {
	us.session.mu.Lock()
	use := us.byStream[stream.Incarnation]
	known := use != nil && use.offsetsEpoch > 0
	if known {
		use.offsetsEpoch = max(use.offsetsEpoch, stream.Epoch)
	}
	us.session.mu.Unlock()
	if known {
		return
	}
	if use, err := us.reserve(stream.Name); err == nil {
		us.attach(use, func() { use.offsetsEpoch = max(use.offsetsEpoch, stream.Epoch) })
	}
}

// selection says what drop removes. A zero field selects nothing.
type selection struct {
	publisher     func(*publisher) bool
	subscription  func(*subscription) bool
	offsetsBefore chunk.Epoch // selects a use of offsets in an earlier epoch
	reservations  bool
}

var (
	// allPublishers is used when a single publisher must be declared again, because clients take
	// a MetadataUpdate to mean all publishers of the stream.
	allPublishers  = selection{publisher: func(*publisher) bool { return true }}
	lostPublishers = selection{publisher: func(p *publisher) bool { return p.leader.Lost() }}
	everything     = selection{allPublishers.publisher, func(*subscription) bool { return true }, math.MaxUint64, true}
)

// drop closes the selected publishers and subscriptions of a stream, and frees their ids. If it
// removed anything, it sends one MetadataUpdate and returns true.
func (us *streamUses) drop(stream chunk.Incarnation, which selection) bool {
	s := us.session
	s.mu.Lock()
	use := us.byStream[stream]
	if use == nil {
		s.mu.Unlock()
		return false
	}
	pubs, subs, notify := us.takeLocked(use, which)
	s.mu.Unlock()
	s.publishers.close(pubs...)
	s.subscriptions.close(subs...)
	if notify {
		us.sendUpdate(use.stream.Name)
	}
	return notify
}

func (us *streamUses) sendUpdate(stream string) {
	us.session.broker.stats.count(wire.CodeStreamNotAvailable)
	us.session.out.notify(&wire.MetadataUpdate{Code: wire.CodeStreamNotAvailable, Stream: stream})
}

// dropAll closes everything when the connection ends. It sends no MetadataUpdate.
func (us *streamUses) dropAll() {
	s := us.session
	var pubs []*publisher
	var subs []*subscription
	s.mu.Lock()
	for _, use := range us.byStream {
		morePubs, moreSubs, _ := us.takeLocked(use, everything)
		pubs, subs = append(pubs, morePubs...), append(subs, moreSubs...)
	}
	s.mu.Unlock()
	s.publishers.close(pubs...)
	s.subscriptions.close(subs...)
}

// takeLocked unregisters what is selected. The caller closes it after releasing the lock.
func (us *streamUses) takeLocked(use *streamUse, which selection) (pubs []*publisher, subs []*subscription, notify bool) {
	pubs = us.session.publishers.takeLocked(use, which.publisher)
	subs = us.session.subscriptions.takeLocked(use, which.subscription)
	if use.offsetsEpoch > 0 && use.offsetsEpoch < which.offsetsBefore {
		use.offsetsEpoch = 0
		// A MetadataUpdate would make the client give up its remaining publishers and subscriptions.
		// If it has any, its offsets just go to the new leader.
		notify = use.publishers == 0 && use.subscriptions == 0
	}
	if which.reservations {
		use.reserved = 0
	}
	us.pruneLocked(use)
	return pubs, subs, notify || len(pubs) > 0 || len(subs) > 0
}

// streamChanged follows a stream's change in the catalog. Publishers and the use of offsets belong
// to one epoch. They are dropped only once the next leader is known, so that the client finds it.
// The change may arrive late, and then spares what already belongs to the new epoch. Subscriptions
// survive an election, because they read the local replica.
func (us *streamUses) streamChanged(before, after *catalog.Stream) {
	// A snapshot can skip a deletion, and show the stream undeleted under another name.
	if after == nil || before != nil && before.Name != after.Name {
		us.drop(before.Incarnation, everything)
		return
	}
	led := chunk.Epoch(0)
	if after.Led() {
		led = after.Epoch
	}
	us.drop(after.Incarnation, selection{
		publisher:     func(p *publisher) bool { return p.epoch < led },
		subscription:  func(*subscription) bool { return !route.HasReplica(after, us.session.config.NodeName) },
		offsetsBefore: led,
	})
}
