package replication

import (
	"errors"
	"fmt"
	"time"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
)

// lifecycle starts a replica's runs, restarts it after a disk failure, lets it go idle and
// closes it. A run lasts from one opening of the log to the next. These steps concern all
// parts, so it alone knows the whole Replica.
type lifecycle struct {
	core    *core
	replica *Replica

	startedAt  time.Time // when the current run began
	lastCommit time.Time
	marked     chunk.LSN // how far the journal knows the log to be durable

	retryAt  time.Time     // between runs: when to start the next one
	retryIn  time.Duration // the last delay between runs
	unclosed *segstore.Log // a failed log that must be closed before the next run

	onClosed   []func(error)
	aloneSince time.Time // while closing: since when no majority is reachable
	closeBy    time.Time // after the stream's deletion: when the leader stops waiting for a commit
}

// startRun opens the log and starts a run with a new ID. The replica is a follower
// until it is assigned an epoch.
func (l *lifecycle) startRun() error {
	c := l.core
	config := &l.core.node.config
	if err := c.node.failures.ended(); err != nil {
		return err
	}
	log, found, err := config.Store.Open(c.stream.Incarnation, c.stream.Settings.Log)
	if err != nil {
		return err
	}
	from := recovered(c.stream.Incarnation, log, config.Store.Journal())
	id := config.RunID()
	p, err := protocol.New(config.ID, id, config.Limits, from)
	if err != nil {
		return fmt.Errorf("start %s: %w", c.stream.Name, errors.Join(err, log.Close()))
	}
	if c.history != nil {
		log.SetHistory(c.history)
	}
	u := &run{log: log, protocol: p, mayBeThinned: log.Cleaned().Horizon > 0}
	u.synced = func(tail chunk.Tail, err error) {
		c.inbox.post(event{kind: eventSynced, run: u, id: u.syncID, tail: tail, err: err})
	}
	c.run = u
	c.failed = nil
	c.stopped = 0
	log.Integrity.OnDamage(func() { c.inbox.post(event{kind: eventDamage, run: u}) })
	c.epochs.run.Store(uint64(id))
	c.epochs.update(p)
	c.stamp = max(c.stamp, log.LastTimestamp())
	l.startedAt = config.Clock.Now()
	l.marked = found.Mark
	l.replica.showNewRun()
	l.replica.log.Store(log)
	c.counters.begin(found)
	l.replica.damage.assessRecovery(found)
	return nil
}

// recovered describes the state on disk for the protocol.
func recovered(inc chunk.Incarnation, log *segstore.Log, j *journal.Journal) protocol.Recovered {
	kept, _ := j.State(inc)
	from := protocol.Recovered{
		Stream: inc,
		Journal: protocol.Journal{
			Promise: kept.Promise, Registration: protocol.Registration(kept.Registration),
			NonVoting: kept.NonVoting != journal.Voting,
		},
		Start: logStart(log),
		Tail:  log.Tail().LSN, Next: log.Next(), Digest: log.Digest(),
		Commit: log.Commit(),
	}
	if kept.NonVoting == journal.NonVotingJournalLost {
		// The replica may have forgotten which epochs it has promised. So the metadata must register
		// it again, as non-voting (rule D1 in replication/PROTOCOL.md).
		from.Journal.Registration = protocol.Unregistered
	}
	if from.Commit < from.Tail {
		if next, err := log.OffsetAfter(from.Commit); err == nil { // on error, a lower offset is safe
			from.CommitOffset = next
		}
	}
	for _, l := range log.Epochs() {
		from.Lines = append(from.Lines, protocol.EpochLine{Epoch: l.Epoch, LSN: l.LSN, Offset: l.Offset})
	}
	return from
}

func logStart(log *segstore.Log) protocol.LogStart {
	start := log.LogStart()
	return protocol.LogStart{
		LSN: start.LSN, Offset: start.Offset, Digest: start.Digest,
		Line: protocol.EpochLine{Epoch: start.Line.Epoch, LSN: start.Line.LSN, Offset: start.Line.Offset},
	}
}

// checkRun ends a run that failed or that the protocol stopped. After a disk failure the log is
// truncated to its durable part and opened again, as after a power loss. Any other reason needs an
// operator, unless the follower has emptied its log.
func (l *lifecycle) checkRun() {
	c := l.core
	if c.run == nil {
		l.retry()
		return
	}
	if c.failed != nil && c.stopped == 0 {
		c.step(protocol.Input{Kind: protocol.InFailed})
	}
	reason := c.stopped
	cause := c.failed
	if reason == 0 {
		return
	}
	if reason == protocol.ReasonMissedTombstone {
		c.stopped = 0
		if cause == nil {
			cause = l.refill()
		}
		if cause == nil {
			return
		}
		reason = protocol.ReasonStorage
	}
	if cause == nil {
		cause = fmt.Errorf("%w: %s", ErrUnavailable, reason)
	}
	c.stopped = 0
	c.counters.fail(cause)
	l.replica.requests.failAll(cause)
	if reason != protocol.ReasonStorage {
		c.counters.setRole(RoleStopped, 0)
	} else if l.endRun(cause) {
		// Announce the new run only after the callback below has reported the end of the old one.
		// In the other order, the node would list the new run as stopped.
		defer l.announce(l.restart())
	}
	if lost := c.node.config.Lost; lost != nil {
		lost(c.stream.Incarnation, cause)
	}
}

// refill begins the run in which a follower copies the whole log again (C6). It needs a new one, because its commit has fallen.
func (l *lifecycle) refill() error {
	c := l.core
	if err := c.run.log.Close(); err != nil {
		return err
	}
	c.run = nil
	l.replica.log.Store(nil)
	l.replica.requests.failAll(ErrUnavailable)
	if refill := c.node.config.Refill; refill != nil {
		refill(c.stream.Incarnation)
	}
	l.announce(l.restart())
	return nil
}

// A replica whose disk fails again soon after a restart backs off, so that a full disk
// does not keep the cluster busy with elections.
const (
	retryAfterMin = 100 * time.Millisecond
	retryAfterMax = 5 * time.Second
	healthyAfter  = 10 * time.Second // a run that lasts this long resets the delay
)

// endRun closes the log of a run whose disk failed. It schedules the next run, unless that
// may start at once.
func (l *lifecycle) endRun(cause error) (restartNow bool) {
	c := l.core
	log := l.core.run.log
	c.run = nil
	c.failed = nil
	l.replica.log.Store(nil)
	poisoned := errors.Is(log.Err(), segstore.ErrPoisoned)
	if err := log.Close(); err != nil && poisoned {
		// Close could not record where the log must be truncated. A new run might take unsynced bytes for
		// durable, so Close must succeed first.
		l.unclosed = log
		l.backOff(fmt.Errorf("%w: %w", cause, err))
		return false
	}
	if c.now.Sub(l.startedAt) >= healthyAfter {
		l.retryIn = 0
	}
	if l.retryIn > 0 {
		l.backOff(cause)
		return false
	}
	c.node.failures.stall(&c.stream, cause) // cleared when the next run has lasted a while
	l.retryIn = retryAfterMin
	return true
}

// backOff records why the replica has no run, and sets the time of the next attempt.
func (l *lifecycle) backOff(why error) {
	l.core.counters.stop(why)
	l.core.node.failures.stall(&l.core.stream, why)
	l.retryIn = min(max(2*l.retryIn, retryAfterMin), retryAfterMax)
	l.retryAt = l.core.now.Add(l.retryIn)
}

func (l *lifecycle) retry() {
	if l.core.ending() || l.core.now.Before(l.retryAt) {
		return
	}
	if l.unclosed != nil {
		if err := l.unclosed.Close(); err != nil {
			l.backOff(err)
			return
		}
		l.unclosed = nil
	}
	l.announce(l.restart())
}

func (l *lifecycle) restart() error {
	err := l.startRun()
	if err != nil {
		l.backOff(err)
	}
	return err
}

// announce tells the node the result of a restart.
func (l *lifecycle) announce(err error) {
	config := &l.core.node.config
	stream := l.core.stream.Incarnation
	if errors.Is(err, segstore.ErrMissing) && config.Missing != nil {
		config.Missing(stream)
	} else if err == nil && config.Begun != nil {
		config.Begun(stream)
	}
}

// beginClose starts closing or removing the replica. done gets the result.
func (l *lifecycle) beginClose(remove bool, done func(error)) {
	if remove {
		l.core.removing = true
	} else {
		l.core.closing = true
	}
	l.onClosed = append(l.onClosed, done)
}

// RetireWithin is how long the leader of a deleted stream tries to commit its last stored offsets.
// The wait needs a limit because the followers may have closed their replicas already. Their nodes
// are then still reachable, but never acknowledge.
const RetireWithin = 2 * time.Second

func (l *lifecycle) beginRetire(done func(error)) {
	l.closeBy = l.core.now.Add(RetireWithin)
	l.beginClose(false, done)
}

// overdue reports whether the leader of a deleted stream has waited long enough.
func (l *lifecycle) overdue() bool {
	c := l.core
	if l.closeBy.IsZero() || c.run.syncing || c.run.syncWanted {
		return false
	}
	c.wakeAt(l.closeBy)
	return !c.now.Before(l.closeBy)
}

// checkClosing removes the replica at once, or closes it when its writes are committed.
func (l *lifecycle) checkClosing() {
	switch c := l.core; {
	case c.removing:
		l.finishClose(c.node.config.Store.Remove(c.stream.Incarnation))
	case !c.closing:
	case c.run == nil:
		l.finishClose(nil)
	case c.epoch == 0 || l.replica.quiet() || l.majorityGone() || l.overdue():
		l.finishClose(c.run.log.Close())
	}
}

// closeAlone is how long a closing leader waits for an unreachable majority. A broken
// link reconnects within that time.
const closeAlone = 500 * time.Millisecond

// majorityGone reports whether a closing leader should stop waiting for a commit. Its
// uncommitted chunks then stay in the log, unconfirmed.
func (l *lifecycle) majorityGone() bool {
	c := l.core
	leader, leads := c.run.protocol.Leading()
	if !leads || leader.InReach() || c.run.syncing || c.run.syncWanted {
		l.aloneSince = time.Time{}
		return false
	}
	if l.aloneSince.IsZero() {
		l.aloneSince = c.now
	}
	until := l.aloneSince.Add(closeAlone)
	c.wakeAt(until)
	return !c.now.Before(until)
}

// finishClose closes the inbox and answers everything that is still open.
func (l *lifecycle) finishClose(err error) {
	c := l.core
	r := l.replica
	c.step(protocol.Input{Kind: protocol.InClosed})
	r.stepDown()
	late := c.inbox.close()
	for _, b := range late.batches {
		r.assembly.fail(b, ErrClosed)
	}
	c.node.timers.Clear(&c.timer)
	r.log.Store(nil)
	c.run = nil
	r.requests.failAll(ErrClosed)
	for i := range late.events {
		late.events[i].refuse(ErrClosed)
	}
	for i := range late.arrivals {
		late.arrivals[i].Release()
	}
	r.peers.dropParked("")
	for _, done := range l.onClosed {
		done(err)
	}
	l.onClosed = nil
}

// idleAfter is the time without a commit after which a replica saves its durable and
// committed positions in the journal and frees its buffers.
const idleAfter = time.Second

// idleStep rounds the moments at which a node's replicas go idle. Those of one step share a
// wake-up and the journal's syncs. Otherwise each message of a slow stream costs a second sync.
const idleStep = 50 * time.Millisecond

// idleAt returns when the replica goes idle unless it commits again.
func (l *lifecycle) idleAt() time.Time {
	due := l.lastCommit.Add(idleAfter)
	return due.Add(idleStep - due.Sub(l.core.node.started)%idleStep)
}

func (l *lifecycle) committed() { l.lastCommit = l.core.now }

// scheduleNextIteration updates the statistics and sets the timer to the earliest deadline.
// An idle replica has no timer.
func (l *lifecycle) scheduleNextIteration() {
	c := l.core
	r := l.replica
	if c.run == nil {
		if !c.inbox.isClosed() {
			c.wakeAt(l.retryAt)
		}
		return
	}
	c.counters.setFollowers(c.run.protocol)
	r.pacing.updateStats()
	r.pacing.scheduleWrite()
	if at, ok := c.run.protocol.Deadline(); ok {
		c.wakeAt(c.node.timeOf(at))
	}
	durable := c.run.protocol.Durable().LSN
	if durable == l.marked || !r.quiet() {
		return // only an event can change that, and it wakes the replica
	}
	if due := l.idleAt(); c.now.Before(due) {
		c.wakeAt(due)
		return
	}
	l.marked = durable
	c.run.log.NoteProgress()
	r.releaseBuffers()
}
