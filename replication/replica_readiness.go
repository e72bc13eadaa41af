package replication

import "github.com/millrace/millrace/replication/protocol"

// Readiness says whether a replica should take new readers (rule C8 in replication/PROTOCOL.md). It is Ready
// unless the stream is compacted by key.
type Readiness uint8

const (
	// Ready means that the replica leads, or has its leader's commit.
	Ready Readiness = iota
	// Stale means that a follower does not know how far it is behind. It may hold a value whose tombstone the others
	// have purged, and its reader would then never learn of the deletion. Read it only if no other replica answers.
	Stale
	// Incomplete means that the replica is copying a cleaned log, and may lack keys that nobody deleted. It refuses new readers.
	Incomplete
)

// Readiness does not wait for the event loop.
func (r *Replica) Readiness() Readiness { return r.committed.readiness() }

// readiness judges the run as it is now.
func (c *core) readiness() Readiness {
	p := c.run.protocol
	c.run.mayBeThinned = c.run.mayBeThinned || c.stream.Settings.Log.Cleaning.On
	c.refilling = c.refilling && !p.CaughtUp()
	switch _, next := p.Commit(); {
	case c.refilling:
		return Incomplete
	case !c.run.mayBeThinned, p.CaughtUp(): // after a recovery, even the leader's log may end before its horizon
		return Ready
	case !c.run.log.Cleaned().Consistent(next):
		return Incomplete
	case p.Role() != protocol.Leading:
		return Stale
	}
	return Ready
}

// showCommit passes the commit on to readers. An incomplete replica keeps showing the commit that it had before, because
// its readers would take the new one for the end of the table.
func (r *Replica) showCommit() {
	if r.core.run == nil {
		return
	}
	readiness := r.core.readiness()
	r.committed.setReadiness(readiness)
	if readiness != Incomplete && r.committed.set(r.core.run.protocol.Commit()) {
		r.watchers.notify()
	}
	if !r.ConfirmsAlone() && readiness != Incomplete && answersAlone(r.core.run.protocol) {
		r.epochs.alone.Store(true)
	}
}

// showNewRun is showCommit for a run that has just begun. Its log may have lost what readers were shown.
func (r *Replica) showNewRun() {
	switch u := r.core.run; r.core.readiness() {
	case Incomplete:
		start := u.log.LogStart()
		r.committed.lower(start.LSN-1, start.Offset)
	case Stale:
		r.committed.lower(u.protocol.Commit())
	}
	r.showCommit()
}
