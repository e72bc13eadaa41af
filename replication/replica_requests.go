package replication

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// requests passes the coordinator's requests and clients' sequence queries to the
// protocol, and matches the protocol's answers to them by ID.
type requests struct {
	core       *core
	assembly   *assembly
	pacing     *pacing
	publishers *publishers

	lastID  uint64
	open    map[uint64]request
	queries map[uint64]sequenceQuery
}

// request is an unanswered request of the coordinator. A fence, which asks the replica to
// promise a new epoch and describe its log, has report; all other requests have done.
type request struct {
	report func(*protocol.Report, error)
	done   func(error)
	// A isHandover stays open until the protocol reports its outcome. Other requests with
	// done succeed unless the protocol refuses them at once.
	isHandover bool
}

func (q request) fail(err error) {
	if q.report != nil {
		q.report(nil, err)
	} else {
		q.done(err)
	}
}

// sequenceQuery holds the sequence that a query found on arrival, until the protocol allows
// the answer (rule F3 in replication/PROTOCOL.md).
type sequenceQuery struct {
	sequence uint64
	ok       bool
	answer   func(uint64, bool, error)
}

// submit steps the protocol with a request. If the request makes this replica the
// leader, publishers are accepted before the caller gets its answer.
func (r *requests) submit(e *event) {
	c := r.core
	if c.run == nil {
		e.refuse(ErrUnavailable)
		return
	}
	r.lastID++
	e.input.ID = r.lastID
	r.open[r.lastID] = request{e.report, e.done, e.input.Kind == protocol.InTransfer}
	if e.input.Kind == protocol.InFence {
		r.pacing.takeAllStores() // the report must include every offset that QueryOffset returned
	}
	if e.input.Kind == protocol.InAssign {
		e.input.Known = c.run.log.Tracking().Known()
	}
	c.step(*e.input)
	if c.elected {
		// A repeated assignment does not get here, so it cannot restore offsets that
		// clients have overwritten since.
		c.elected = false
		r.pacing.inherit(e.input.Inheritance)
		if r.pacing.lead() {
			r.publishers.begin(c.epoch)
		}
	}
	if q, ok := r.open[r.lastID]; ok && q.done != nil && !q.isHandover {
		delete(r.open, r.lastID)
		q.done(nil)
	}
}

// querySequence looks up a publisher's sequence and asks the protocol when it may be
// answered.
func (r *requests) querySequence(name string, answer func(uint64, bool, error)) {
	c := r.core
	if c.run == nil || c.epoch == 0 {
		answer(0, false, ErrNotLeader)
		return
	}
	q := sequenceQuery{answer: answer}
	var lsn chunk.LSN
	if ref := r.publishers.find(name); ref != nil {
		ref.load(c.run.log.Tracking())
		if ref.building && !r.assembly.finishChunk() {
			answer(0, false, ErrUnavailable)
			return
		}
		q.sequence = ref.last
		q.ok = ref.seen
		lsn = ref.lsn
	} else {
		s, ok := c.run.log.Tracking().Sequence([]byte(name))
		q.sequence = s.Last
		q.ok = ok
		lsn = s.LSN
	}
	if log := c.run.log; !q.ok && log.Tracking().Stats().PublishersEvicted+c.counters.publishersForgotten.Load() > 0 {
		lsn = log.Tail().LSN // the chunk that evicted the publisher may not be committed yet
	}
	r.lastID++
	r.queries[r.lastID] = q
	c.step(protocol.Input{Kind: protocol.InQuery, ID: r.lastID, LSN: lsn})
}

// awaitTail calls done when the current tail is committed and a majority has confirmed that
// this replica still leads.
func (r *requests) awaitTail(done func(error)) { r.awaitCommit(r.core.run.log.Tail().LSN, done) }

// awaitCommit is awaitTail for any chunk. It also waits for the epoch's barrier.
func (r *requests) awaitCommit(lsn chunk.LSN, done func(error)) {
	r.await(protocol.Input{Kind: protocol.InQuery, LSN: lsn}, done)
}

// confirmEpoch calls done when a majority has confirmed that this replica still leads.
func (r *requests) confirmEpoch(done func(error)) {
	r.await(protocol.Input{Kind: protocol.InConfirm}, done)
}

func (r *requests) await(query protocol.Input, done func(error)) {
	r.lastID++
	r.queries[r.lastID] = sequenceQuery{answer: func(_ uint64, _ bool, err error) { done(err) }}
	query.ID = r.lastID
	r.core.step(query)
}

// answer completes a sequence query.
func (r *requests) answer(id uint64) {
	if q, ok := remove(r.queries, id); ok {
		q.answer(q.sequence, q.ok, nil)
	}
}

// reportBytesMax bounds the pending offsets in one report.
const reportBytesMax = 1 << 20

// report completes a fence (A3).
func (r *requests) report(out *protocol.Output) {
	out.Report.Pending = tracking.EncodeUpdates(nil, r.pacing.pending.Append(nil), reportBytesMax)
	if q, ok := remove(r.open, out.ID); ok {
		q.report(out.Report, nil)
	}
}

// handedOver completes a handover (D4). A leader that was removed from the stream
// starts one without a request, and Config.Yield gets that result.
func (r *requests) handedOver(out *protocol.Output, err error) {
	if q, ok := remove(r.open, out.ID); ok {
		q.done(err)
	} else if yield := r.core.node.config.Yield; err == nil && yield != nil {
		yield(r.core.stream.Incarnation, out.Epoch, out.Peer)
	}
}

// refuse fails the request or query that the protocol has refused.
func (r *requests) refuse(out *protocol.Output) {
	r.fail(out.ID, &RefusedError{Reason: out.Reason, Promise: out.Epoch})
}

func (r *requests) fail(id uint64, err error) {
	if q, ok := remove(r.queries, id); ok {
		q.answer(0, false, err)
	}
	if q, ok := remove(r.open, id); ok {
		q.fail(err)
	}
}

// stepDown fails the open handovers.
func (r *requests) stepDown() {
	for _, id := range sortedKeys(r.open) {
		if r.open[id].isHandover {
			r.fail(id, ErrHandover)
		}
	}
}

// failAll fails every open request and query.
func (r *requests) failAll(err error) {
	for _, id := range append(sortedKeys(r.open), sortedKeys(r.queries)...) {
		r.fail(id, err)
	}
}

// sortedKeys puts IDs in the order of their requests, so that a simulation can be replayed.
func sortedKeys[V any](m map[uint64]V) []uint64 { return slices.Sorted(maps.Keys(m)) }

func remove[V any](m map[uint64]V, id uint64) (V, bool) {
	v, ok := m[id]
	delete(m, id)
	return v, ok
}
