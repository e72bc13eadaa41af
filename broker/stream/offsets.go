package stream

import (
	"cmp"
	"errors"
	"strings"
	"unsafe"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
	"github.com/millrace/millrace/wire"
)

// emptyConsumerName is the name under which the offset of the empty consumer name is stored. The protocol
// allows that reference, but the formats on disk and between nodes do not. An ordinary name can be read by
// nodes of every version. It is stored in streams, so it must never change.
const emptyConsumerName = "(empty reference)"

// offsetStore handles StoreOffset. Consumers store often and in the same stream, so it caches the
// permission and the leader of the last stream until the catalog changes.
type offsetStore struct {
	client  client
	streams *broker.Locator
	uses    *streamUses
	library *library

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
	if len(q.Reference) > tracking.ReferenceLengthMax {
		return nil
	}
	q.Reference = cmp.Or(q.Reference, emptyConsumerName)
	if q.Offset == 0 && o.library.storesZero && o.withholdsZero(strings.Clone(q.Stream), strings.Clone(q.Reference)) {
		return nil
	}
	if o.view == nil || o.view != o.client.view() || o.leader.Stream.Name != q.Stream {
		o.storeUncached(q)
		return nil
	}
	o.uses.accessed(o.leader.Stream.Incarnation, q.Reference)
	if o.leader.StoreOffset(q.Reference, chunk.Offset(q.Offset)) != nil {
		o.view = nil
	}
	return nil
}

// forget drops the cached permission.
func (o *offsetStore) forget() { o.view = nil }

func (o *offsetStore) storeUncached(q *wire.StoreOffset) {
	o.view = nil
	view := o.client.view() // taken first, so that the cached results are at least as new
	leader, err := o.streams.Router.Storer(o.streams.Waiter, o.client.VHost(), q.Stream)
	allowed := o.client.May(catalog.Read, q.Stream)
	if err != nil || !allowed && !o.uses.subscribed(leader.Stream.Incarnation) {
		return
	}
	if leader.Stream.Timeline().Forked && errors.Is(o.uses.fence(leader.Stream), errTimeline) {
		return // the connection is about to be closed
	}
	o.uses.accessed(leader.Stream.Incarnation, q.Reference)
	if leader.StoreOffset(q.Reference, chunk.Offset(q.Offset)) != nil {
		return
	}
	if leader.Stream.Led() { // else the client needs no notice of the leader that it is about to get
		o.uses.usedOffsets(leader.Stream)
	}
	if allowed { // a permission that comes from a subscription ends with it, so it can't be cached
		o.view = view
		o.leader = leader
	}
}
