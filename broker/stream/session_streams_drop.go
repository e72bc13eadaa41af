package stream

import (
	"math"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// selection says what drop removes. A zero field selects nothing.
type selection struct {
	publisher     func(*publisher) bool
	subscription  func(*subscription) bool
	offsetsBefore chunk.Epoch // selects a connection that stored or queried offsets in an earlier epoch
	final         bool        // the stream or the connection is gone, so reservations end too, and no pause postpones it
}

var (
	// allPublishers is used when a single publisher must be declared again, because clients take
	// a MetadataUpdate to mean all publishers of the stream.
	allPublishers  = selection{publisher: func(*publisher) bool { return true }}
	lostPublishers = selection{publisher: func(p *publisher) bool { return p.leader.Lost() }}
	everything     = selection{allPublishers.publisher, func(*subscription) bool { return true }, math.MaxUint64, true}
)

// drop closes the selected publishers and subscriptions of a stream, and frees their ids. If it
// removed anything, it sends one MetadataUpdate and returns true. A pause postpones all that.
func (us *streamUses) drop(stream chunk.Incarnation, which selection) bool {
	us.mu.Lock()
	use := us.byStream[stream]
	if use == nil {
		us.mu.Unlock()
		return false
	}
	if us.library.givesUp && !which.final {
		which = us.postponeLocked(use, which)
	}
	removed := us.removeLocked(use, which)
	us.mu.Unlock()
	us.finishRemoval(use, removed)
	return removed.notify
}

// removal is what a drop has taken out of the table.
type removal struct {
	pubs   []*publisher
	subs   []*subscription
	notify bool
}

// removeLocked is the first half of a drop. finishRemoval must follow without the lock.
//
// A deletion can break a publisher or a subscription before streamChanged hears of it. If the catalog
// shows the deletion, the stream's others are removed too, so that the client is told once.
func (us *streamUses) removeLocked(use *streamUse, which selection) removal {
	stream := use.stream.Incarnation
	pubs, subs, notify := us.takeLocked(use, which)
	if notify && us.byStream[stream] == use && !us.client.exists(stream) {
		morePubs, moreSubs, _ := us.takeLocked(use, everything)
		pubs = append(pubs, morePubs...)
		subs = append(subs, moreSubs...)
	}
	for _, sub := range subs {
		if us.dropped == nil {
			us.dropped = map[uint8]chunk.Incarnation{}
		}
		us.dropped[sub.id] = stream
	}
	return removal{pubs: pubs, subs: subs, notify: notify}
}

func (us *streamUses) finishRemoval(use *streamUse, removed removal) {
	us.close(removed.pubs, removed.subs)
	if removed.notify {
		us.sendUpdate(use.stream.Name)
	}
}

// forgetDropped reports, once, that the node has ended a subscription to a stream that still exists. The JavaScript
// client then unsubscribes, and an error would end its process.
func (us *streamUses) forgetDropped(id uint8) bool {
	us.mu.Lock()
	stream, ok := us.dropped[id]
	delete(us.dropped, id)
	us.mu.Unlock()
	return ok && us.client.exists(stream)
}

func (us *streamUses) sendUpdate(stream string) {
	us.stats.count(wire.CodeStreamNotAvailable)
	us.out.notify(&wire.MetadataUpdate{Code: wire.CodeStreamNotAvailable, Stream: stream})
}

// dropAll closes everything when the connection ends. It sends no MetadataUpdate.
func (us *streamUses) dropAll() {
	var pubs []*publisher
	var subs []*subscription
	us.mu.Lock()
	us.names = accessedNames{}
	for _, use := range us.byStream {
		morePubs, moreSubs, _ := us.takeLocked(use, everything)
		pubs = append(pubs, morePubs...)
		subs = append(subs, moreSubs...)
	}
	us.mu.Unlock()
	us.close(pubs, subs)
}

// takeLocked unregisters what is selected. The caller closes it after releasing the lock.
func (us *streamUses) takeLocked(use *streamUse, which selection) (pubs []*publisher, subs []*subscription, notify bool) {
	pubs = us.takePublishersLocked(use, which.publisher)
	subs = us.takeSubscriptionsLocked(use, which.subscription)
	if use.offsetsEpoch > 0 && use.offsetsEpoch < which.offsetsBefore {
		use.offsetsEpoch = 0
		// A MetadataUpdate would make the client give up its remaining publishers and subscriptions.
		// If it has any, its offsets just go to the new leader.
		notify = use.publishers == 0 && use.subscriptions == 0
	}
	if which.final {
		use.reserved = 0
	}
	us.pruneLocked(use)
	return pubs, subs, notify || len(pubs) > 0 || len(subs) > 0
}

func (us *streamUses) takePublishersLocked(use *streamUse, selected func(*publisher) bool) (taken []*publisher) {
	for id, p := range us.publishers {
		if p.use == use && selected != nil && selected(p) {
			delete(us.publishers, id)
			use.publishers--
			taken = append(taken, p)
		}
	}
	return taken
}

func (us *streamUses) takeSubscriptionsLocked(use *streamUse, selected func(*subscription) bool) (taken []*subscription) {
	for id, sub := range us.subscriptions {
		if sub.use == use && selected != nil && selected(sub) {
			if sub.member != nil {
				sub.member.end() // before the id is free, so that no ConsumerUpdate reaches its next user
			}
			delete(us.subscriptions, id)
			use.subscriptions--
			taken = append(taken, sub)
		}
	}
	return taken
}

// close ends publishers and subscriptions whose ids are free already. Single active consumers leave their groups.
func (us *streamUses) close(pubs []*publisher, subs []*subscription) {
	for _, p := range pubs {
		p.close()
	}
	for _, sub := range subs {
		us.release(sub)
		us.scans.note(sub)
	}
	us.groups.leave(subs)
}

// release ends a subscription's deliveries, and frees what it holds on this node.
func (us *streamUses) release(sub *subscription) {
	if reader := us.out.remove(sub); reader != nil {
		reader.Close()
	}
	sub.slot.free()
	sub.consumerLog.Release()
}

// removePublisher frees a publisher's id and closes it. It returns false if it was removed already.
func (us *streamUses) removePublisher(p *publisher) bool {
	us.mu.Lock()
	taken := us.takePublishersLocked(p.use, func(other *publisher) bool { return other == p }) != nil
	if taken {
		us.pruneLocked(p.use)
	}
	us.mu.Unlock()
	if taken {
		p.close()
	}
	return taken
}

// takeSubscription frees a subscription's id. It returns false if the subscription was removed
// already. Otherwise close or release must follow.
func (us *streamUses) takeSubscription(sub *subscription) bool {
	us.mu.Lock()
	defer us.mu.Unlock()
	if us.takeSubscriptionsLocked(sub.use, sub.is) == nil {
		return false
	}
	us.pruneLocked(sub.use)
	return true
}

func (sub *subscription) is(other *subscription) bool { return sub == other }

// fail drops a subscription that can't go on. The MetadataUpdate makes the client subscribe again.
func (us *streamUses) fail(sub *subscription, cause error) {
	stream := sub.use.stream
	if !us.client.exists(stream.Incarnation) {
		us.drop(stream.Incarnation, everything) // the stream is deleted, so one notice covers all
		return
	}
	us.client.Log().Warn("subscription lost its log", "stream", stream.Name, "error", cause)
	us.drop(stream.Incarnation, selection{subscription: sub.is})
}

// dropForbidden drops the publishers and subscriptions that the user may no longer have.
func (us *streamUses) dropForbidden() {
	for _, use := range us.all() {
		mayWrite := us.client.May(catalog.Write, use.stream.Name)
		mayRead := us.client.May(catalog.Read, use.stream.Name)
		if !mayWrite || !mayRead {
			us.drop(use.stream.Incarnation, selection{
				publisher:    func(*publisher) bool { return !mayWrite },
				subscription: func(*subscription) bool { return !mayRead },
			})
		}
	}
}

// streamChanged follows a stream's change in the catalog. Publishers and the use of offsets belong to one epoch. They
// are dropped only once the next leader is known, so that the client finds it. This call may come after the client
// has declared publishers with the new leader, so it drops only those of older epochs. Subscriptions survive
// elections and moves, and end only if the node finds no replica to read from.
func (us *streamUses) streamChanged(before, after *catalog.Stream) {
	// A snapshot can skip a deletion, and show the stream undeleted under another name.
	if after == nil || before != nil && before.Name != after.Name {
		us.drop(before.Incarnation, everything)
		return
	}
	us.disconnectIfFenced(after.Name)
	led := chunk.Epoch(0)
	if after.Led() {
		led = after.Epoch
	}
	us.drop(after.Incarnation, selection{
		publisher:     func(p *publisher) bool { return p.epoch < led },
		subscription:  func(sub *subscription) bool { return sub.consumerLog.Err() != nil },
		offsetsBefore: led,
	})
}
