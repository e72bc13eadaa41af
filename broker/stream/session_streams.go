package stream

import (
	"maps"
	"slices"
	"sync"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// streamUse records how one connection uses one stream: by publishers, by subscriptions, or by
// stored offsets. If the stream is deleted or gets a new leader, the client gets a single
// MetadataUpdate for all of them.
type streamUse struct {
	stream *catalog.Stream // as it was at the first use

	// Guarded by streamUses.mu.
	publishers    int
	subscriptions int
	offsetsEpoch  chunk.Epoch // in which an offset was last stored or queried; 0 if never
	hiddenStart   string      // see noteHiddenStart
	reserved      int         // calls of reserve that await their attach or cancel
	unwatch       func()      // ends the wake-ups for the stream's commits
	unfollow      func()      // ends the calls of streamChanged

	reads, writes pause // of the subscriptions and of the publishers

	last route.LastChunk // owned by the writer

	// Guarded by outbox.mu.
	advances uint64          // how often the commit has advanced
	readers  []*subscription // those that get deliveries
}

// streamUses is the table of one connection's publishers and subscriptions, and of the streams
// that it uses. It has one lock, because a change in the catalog removes from all three at once.
// It closes what it removes. Any goroutine may use it.
type streamUses struct {
	client  client
	groups  *groups
	out     *outbox
	stats   *counters
	scans   *endedScans
	library *library

	disconnectIfFenced func(stream string)

	mu            sync.Mutex // guards the fields below
	byStream      map[chunk.Incarnation]*streamUse
	publishers    map[uint8]*publisher
	subscriptions map[uint8]*subscription
	names         accessedNames
	dropped       map[uint8]chunk.Incarnation // the subscriptions that the node has ended, with their streams
}

// The memory that each entry of the table counts as.
const (
	useBytes          = 256
	publisherBytes    = 512
	subscriptionBytes = 1 << 10
)

func (us *streamUses) chargeLocked() {
	bytes := useBytes*len(us.byStream) + publisherBytes*len(us.publishers) + us.names.bytes
	for _, sub := range us.subscriptions {
		bytes += sub.bytes
	}
	for _, p := range us.publishers {
		if p.refused != nil {
			bytes += refusedIDsBytes
		}
	}
	us.client.Account().Hold(admission.Declared, bytes)
}

// publisher returns the publisher with an id, or nil.
func (us *streamUses) publisher(id uint8) *publisher {
	us.mu.Lock()
	defer us.mu.Unlock()
	return us.publishers[id]
}

// publishersLike counts all publishers, and reports whether one has the id, or the deduplication
// name on the stream.
func (us *streamUses) publishersLike(id uint8, publisherName, stream string) (count int, idInUse, nameInUse bool) {
	us.mu.Lock()
	defer us.mu.Unlock()
	for _, p := range us.publishers {
		nameInUse = nameInUse || p.publisherName == publisherName && p.use.stream.Name == stream
	}
	return len(us.publishers), us.publishers[id] != nil, nameInUse
}

// subscription returns the subscription with an id, or nil.
func (us *streamUses) subscription(id uint8) *subscription {
	us.mu.Lock()
	defer us.mu.Unlock()
	return us.subscriptions[id]
}

func (us *streamUses) allSubscriptions() []*subscription {
	us.mu.Lock()
	defer us.mu.Unlock()
	return slices.Collect(maps.Values(us.subscriptions))
}

// readTo returns the offset up to which the connection's slowest subscription has read a stream, or -1 if there is no
// subscription. Clients get it as the statistic read_to.
func (us *streamUses) readTo(stream chunk.Incarnation) int64 {
	lowest := int64(-1)
	for _, sub := range us.allSubscriptions() {
		if at := sub.readTo.Load(); sub.use.stream.Incarnation == stream && (lowest < 0 || at < lowest) {
			lowest = at
		}
	}
	return lowest
}

func (us *streamUses) subscriptionCount() int {
	us.mu.Lock()
	defer us.mu.Unlock()
	return len(us.subscriptions)
}

// reserve returns the use of a stream, and keeps it alive until attach or cancel is called.
func (us *streamUses) reserve(name string) (*streamUse, error) {
	stream, ok := us.client.stream(name)
	if !ok {
		return nil, us.client.Streams().Router.Missing()
	}
	us.mu.Lock()
	use := us.byStream[stream.Incarnation]
	if use == nil {
		use = &streamUse{stream: stream}
		us.byStream[stream.Incarnation] = use
		use.unfollow = us.client.OnChange(stream.Incarnation, us.streamChanged)
	}
	use.reserved++
	us.mu.Unlock()
	// The stream may have been deleted before the use was registered.
	if !us.client.exists(stream.Incarnation) {
		us.drop(stream.Incarnation, everything)
		return nil, route.ErrStreamMissing
	}
	return use, nil
}

// attach ends a reservation and calls add under the lock. If the stream was deleted meanwhile, it
// returns false instead.
func (us *streamUses) attach(use *streamUse, add func()) bool {
	us.mu.Lock()
	defer us.mu.Unlock()
	use.reserved--
	if us.byStream[use.stream.Incarnation] != use {
		return false
	}
	add()
	us.chargeLocked()
	return true
}

// addPublisher is attach for a publisher.
func (us *streamUses) addPublisher(p *publisher) bool {
	return us.attach(p.use, func() {
		us.publishers[p.id] = p
		p.use.publishers++
	})
}

// addSubscription is attach for a subscription. The first one of a stream starts to watch its commit.
func (us *streamUses) addSubscription(sub *subscription) bool {
	use := sub.use
	return us.attach(use, func() {
		us.subscriptions[sub.id] = sub
		use.subscriptions++
		if use.unwatch == nil {
			use.unwatch = us.client.OnAdvance(use.stream.Incarnation, sub.consumerLog, func() { us.out.advanced(use) })
		}
	})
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
		use.unfollow()
	}
	us.chargeLocked()
}

func (us *streamUses) all() []*streamUse {
	us.mu.Lock()
	defer us.mu.Unlock()
	return slices.Collect(maps.Values(us.byStream))
}

// subscribed reports whether the connection has a subscription on the stream that is not paused.
func (us *streamUses) subscribed(stream chunk.Incarnation) bool {
	us.mu.Lock()
	defer us.mu.Unlock()
	use := us.byStream[stream]
	return use != nil && use.subscriptions > 0 && !use.reads.inEffect()
}

// usedOffsets records that the connection has stored or queried an offset. The client then gets a
// MetadataUpdate when the stream's leader changes.
func (us *streamUses) usedOffsets(stream *catalog.Stream) {
	us.mu.Lock()
	use := us.byStream[stream.Incarnation]
	known := use != nil && use.offsetsEpoch > 0
	if known {
		use.offsetsEpoch = max(use.offsetsEpoch, stream.Epoch)
	}
	us.mu.Unlock()
	if known {
		return
	}
	if use, err := us.reserve(stream.Name); err == nil {
		us.attach(use, func() { use.offsetsEpoch = max(use.offsetsEpoch, stream.Epoch) })
	}
}
