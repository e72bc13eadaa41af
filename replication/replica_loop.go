package replication

import (
	"fmt"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/plan"
)

// Iterate runs one iteration of the replica's event loop. It processes everything that has arrived
// since the last iteration, and reports whether more arrived meanwhile. The Scheduler never runs
// two iterations of one replica at once.
//
// The order of the steps batches messages. While a sync is in flight
// (0.5 to 5 ms), new messages collect in the open chunk, and the iteration appends that chunk
// as soon as the sync ends. An idle stream therefore confirms a message after one sync,
// and a busy stream pays one sync for thousands of messages. On a faster disk,
// vfs.Spacer keeps the syncs of a steady flow 0.5 ms apart.
//
// Two invariants hold:
//
//   - A log has at most one sync in flight. The next sync covers chunks that are
//     appended meanwhile. A confirm follows from a finished sync, never from an append.
//   - Only an iteration steps the protocol, and performing an output never steps it again.
//     The protocol therefore sees one input at a time.
//
// A goroutine for each stream would be simpler. But 10,000 streams would need 10,000 stacks
// and as many separate syncs, and sync results, timers and election requests would compete
// for one lock. Here a publisher takes only the inbox lock, for one append to a slice.
func (r *Replica) Iterate() (again bool) {
	r.inbox.swap(&r.work)
	r.counters.iterations.Add(1)
	r.core.readClock()
	r.assembly.checkPeerDisks()

	for i := range r.work.events { // confirms go out before new work begins
		if e := &r.work.events[i]; e.kind == eventSynced && e.run == r.core.run {
			r.core.finishSync(e)
		}
	}
	r.peers.receive(r.work.arrivals)
	r.assembly.takeBatches(r.work.batches)
	for i := range r.work.events {
		r.handle(&r.work.events[i])
	}
	if r.core.closing {
		r.assembly.takeBatches(nil) // refuses the batches that a full disk held back
		r.stores.setGate(gateEnded)
	}
	r.core.tick()
	r.pacing.takeStores()

	r.appendDue()
	r.core.startSync()
	r.peers.serveReads()

	r.lifecycle.checkRun()
	if u := r.core.run; u != nil {
		// The others may commit a chunk before it is durable here (rule B5 in
		// replication/PROTOCOL.md).
		u.log.SetCommit(u.protocol.Persistable())
	}
	r.showCommit()
	r.tombstones.apply()
	r.assembly.forgetUnused()
	if checked := r.retention.apply(); checked {
		r.pacing.observeStart()
		r.pacing.storePastDeleted()
		r.pacing.watchUsage()
		r.pacing.beginUsePoll()
		r.cleaning.check()
	}
	r.lifecycle.checkClosing()
	r.lifecycle.scheduleNextIteration()
	return r.inbox.leave()
}

// handle routes an event to the part that handles it.
func (r *Replica) handle(e *event) {
	c := &r.core
	if e.run != nil && e.run != c.run {
		return
	}
	switch e.kind {
	case eventPersisted:
		if e.err != nil {
			c.fail(e.err)
			return
		}
		c.step(protocol.Input{Kind: protocol.InPersisted, ID: e.id})
	case eventStep:
		r.requests.submit(e)
	case eventForget:
		r.assembly.markUnused(e.reference)
	case eventSequence:
		r.requests.querySequence(e.name, e.sequence)
	case eventOffset:
		e.offset(r.pacing.query(e.name))
	case eventOffsetCommit:
		r.offsetCommits.receive(e.offsetCommit)
	case eventCall:
		e.done(nil)
	case eventSettings:
		r.configure(*e.settings)
	case eventDamage:
		r.damage.assess()
	case eventFailed:
		if c.run != nil {
			c.fail(e.err)
		}
	case eventRetain:
		r.retention.request()
	case eventRetire:
		r.lifecycle.beginRetire(e.done)
	case eventClose, eventRemove:
		r.lifecycle.beginClose(e.kind == eventRemove, e.done)
	}
}

// appendDue appends the leader's messages, stored offsets and snapshots that should
// not wait for a later iteration.
func (r *Replica) appendDue() {
	c := &r.core
	if !c.leads() {
		return
	}
	flush := r.flushWanted || c.closing
	if flush {
		r.pacing.takeAllStores()
		r.pacing.expedite()
	}
	// Asking once serves both alike: after the first one's chunk, the followers would no longer have the whole log.
	waits := r.offsetCommits.waits() || r.assembly.draft.open
	overtaken := waits && c.run.syncing && c.syncIsOvertaken()
	if r.offsetCommits.waits() && (flush || r.offsetCommits.isDue(overtaken)) {
		r.offsetCommits.write()
	}
	r.assembly.finishIfDue(flush, overtaken)
	if !r.offsetCommits.waits() || r.pacing.urgent { // the delta would take the offset commits along, and charge the pacer for them
		r.pacing.writeDelta()
	}
	if r.retention.takeRollCheck() && c.failed == nil {
		switch {
		case r.damage.endsUnit():
			r.pacing.startSegment(plan.RollDamage, nil)
		case r.retention.endsUnit():
			r.pacing.startSegment(plan.RollTrim, nil)
		default:
			r.pacing.rollIdle()
		}
	}
	if r.flushWanted && c.failed == nil {
		r.flushWanted = false
		c.step(protocol.Input{Kind: protocol.InFlushed})
	}
}

// perform carries out one output of the protocol. It never steps the protocol: work
// that needs another step is recorded here and done later in the iteration.
func (r *Replica) perform(out *protocol.Output, p payload) {
	c := &r.core
	switch out.Kind {
	case protocol.OutWrite:
		if c.write(p) && p.received {
			r.pacing.observe(p.chunk)
		}
	case protocol.OutSync:
		c.run.syncWanted = true
		c.run.wantedID = out.ID
	case protocol.OutCommit:
		r.commit(out.LSN)
	case protocol.OutLead:
		c.epoch = out.Epoch
		c.elected = true
		r.counters.setRole(RoleElected, out.Epoch)
	case protocol.OutReady:
		r.counters.setRole(RoleLeading, out.Epoch)
	case protocol.OutDeposed:
		r.stepDown()
	case protocol.OutStopped:
		c.stopped = out.Reason
	case protocol.OutPersist:
		c.persist(out)
	case protocol.OutReport:
		r.requests.report(out)
	case protocol.OutRefuse:
		r.requests.refuse(out)
	case protocol.OutAnswer:
		r.requests.answer(out.ID)
	case protocol.OutFlush:
		r.flushWanted = true
		r.stores.setGate(gatePaused)
	case protocol.OutLogStart:
		r.retention.follow(out.LSN)
	case protocol.OutPropose:
		if propose := c.node.config.Propose; propose != nil {
			propose(c.stream.Incarnation, out.Proposal)
		}
	case protocol.OutConnect:
		c.node.connect(out.Peer, r)
	case protocol.OutSend:
		r.peers.send(out, p.chunk)
	case protocol.OutRead:
		r.peers.queueRead(out)
	case protocol.OutSkipCompacted:
		c.skip(out)
	case protocol.OutTruncate:
		c.truncate(out.LSN)
	case protocol.OutReset:
		c.reset(out.Start)
	case protocol.OutEmpty:
		r.committed.setReadiness(Incomplete)
		c.empty()
	case protocol.OutHold:
		r.pacing.hold(out, p.pending)
	case protocol.OutTransfer:
		r.requests.handedOver(out, nil)
	case protocol.OutTransferFailed:
		r.requests.handedOver(out, ErrHandover)
		r.stores.setGate(gateOpen)
		r.inbox.wake() // for the batches that the handover held back
	default:
		panic(fmt.Sprintf("replication: unknown output %v", out.Kind))
	}
}

// commit passes a new commit point to readers, publishers and operators.
func (r *Replica) commit(lsn chunk.LSN) {
	r.core.run.log.SetCommit(r.core.run.protocol.Persistable())
	r.showCommit()
	r.assembly.committed(lsn)
	r.editor.committed(lsn)
	r.retention.committed(lsn)
	r.lifecycle.committed()
}

// stepDown ends the leadership. It stops accepting publishers and offsets first, and
// then fails everything that waits for a commit.
func (r *Replica) stepDown() {
	r.publishers.end()
	r.pacing.stepDown()
	r.editor.stepDown()
	r.offsetCommits.stepDown()
	r.core.epoch = 0
	r.core.elected = false
	r.flushWanted = false
	r.assembly.stepDown()
	r.requests.stepDown()
	r.peers.dropReads()
	r.counters.setRole(RoleFollowing, 0)
}

// quiet reports whether everything that the replica has accepted is committed.
func (r *Replica) quiet() bool {
	u := r.core.run
	commit, _ := u.protocol.Commit()
	return !u.syncing && !u.syncWanted && !r.core.elected && commit == u.protocol.Tail().LSN &&
		r.assembly.idle() && r.pacing.idle() && r.peers.idle()
}

// releaseBuffers frees the memory that an idle replica does not need.
func (r *Replica) releaseBuffers() {
	r.work.batches = nil
	r.core.outputs = nil
	r.assembly.releaseBuffers()
	r.pacing.releaseBuffers()
}
