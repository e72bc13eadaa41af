package broker

import (
	"cmp"
	"time"
	"unsafe"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// emptyReference is the name under which the offset of the reference "" is stored. The protocol
// allows that reference, but the formats on disk and between nodes do not. An ordinary name can be
// read by nodes of every version. It is stored in streams, so it must never change.
const emptyReference = "(empty reference)"

// offsetStore handles StoreOffset. Consumers store often and in the same stream, so it caches the
// permission and the leader of the last stream until the catalog changes.
type offsetStore struct {
	session *session
	command wire.StoreOffset // reused; its strings point into the frame
	view    *catalog.State   // the catalog for which leader is valid; nil if nothing is cached
	leader  route.Target
}

// store never answers. It drops an offset that may not be stored.
func (o *offsetStore) store(payload []byte) error {
	q := &o.command
	// The frame stays unchanged until the next one is read, and no callee keeps these strings.
	text := unsafe.String(unsafe.SliceData(payload), len(payload))
	if err := wire.DecodeStoreOffset(payload, text, q); err != nil {
		return violation{wire.CodeUnknownFrame, err}
	}
	if len(q.Reference) > referenceMax {
		return nil
	}
	q.Reference = cmp.Or(q.Reference, emptyReference)
	if o.view == nil || o.view != o.session.broker.directory.View() || o.leader.Stream.Name != q.Stream {
		o.storeUncached(q)
	} else if o.leader.StoreOffset(q.Reference, chunk.Offset(q.Offset)) != nil {
		o.view = nil
	}
	return nil
}

func (o *offsetStore) storeUncached(q *wire.StoreOffset) {
	s := o.session
	o.view = nil
	view := s.broker.directory.View() // taken first, so that the cached results are at least as new
	leader, err := s.broker.router.Storer(&s.waiter, s.access.vhost, q.Stream)
	allowed := s.access.may(catalog.Read, q.Stream)
	if err != nil || !allowed && !s.uses.subscribed(leader.Stream.Incarnation) {
		return
	}
	if leader.StoreOffset(q.Reference, chunk.Offset(q.Offset)) != nil {
		return
	}
	if leader.Stream.Led() { // else the client needs no notice of the leader that it is about to get
		s.uses.usedOffsets(leader.Stream)
	}
	if allowed { // a permission that comes from a subscription ends with it, so it can't be cached
		o.view, o.leader = view, leader
	}
}

// storesWait bounds the time for which a consumer's successor, or the stop of the node, waits for
// stored offsets that this node holds. It covers an election, and stays below the 5 s for which
// clients wait for the answer to Unsubscribe.
const storesWait = 3 * time.Second

// awaitStores waits for the offsets that this node holds for the streams of single active
// consumers. Call it before they give up their turn: the successor may ask another node where to
// go on. Only the session's own goroutine may call it.
func (s *session) awaitStores(subs ...*subscription) {
	until := time.Now().Add(storesWait)
	for _, sub := range subs {
		if sub != nil && sub.member != nil {
			s.broker.router.AwaitStores(sub.use.stream.Incarnation, time.Until(until))
		}
	}
}
