package replication

import (
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/plan"
	"github.com/millrace/millrace/segstore/retention"
)

// retainer deletes old messages by moving the log start. It runs after a roll, at an
// interval, when settings change and when the disk is low. The leader decides and tells the
// protocol the new log start. Followers move theirs to it as soon as a committed and durable
// snapshot of the stored offsets and sequences follows it (rule E3 in
// replication/PROTOCOL.md).
type retainer struct {
	core    *core
	limited atomic.Bool                    // the stream has a limit or a trim; any goroutine may read this
	expired atomic.Uint64                  // Progress.Expired; any goroutine may read this
	past    atomic.Pointer[retention.Past] // the messages that only tiered storage has, as of the last check

	due         bool      // check the limits at the end of this turn
	rollCheck   bool      // check whether age or damage calls for a new segment
	leaderStart chunk.LSN // the log start that the protocol asks for, or 0
	snapshot    chunk.LSN // the end of the newest snapshot, until it is committed
	queries     []retentionQuery
	// sourceFirst is where the source of a mirror begins, or 0 until this node has copied from it.
	sourceFirst chunk.Offset
	evictBelow  chunk.Offset  // the highest offset that Evict has asked for in this epoch
	evicting    atomic.Uint64 // Progress.Evicting; any goroutine may read this

	// A node with a wrong clock may have written a timestamp in the future. Timestamps never decrease,
	// so all later messages repeat it until that time comes. Meanwhile these two fields measure age by
	// the monotonic clock.
	sightings retention.Sightings // when the log reached which LSN
	unitBegan chunk.Timestamp     // when the newest retention unit began, or 0 if unknown
}

// request makes this turn check the limits and the age of the open segment.
func (r *retainer) request() {
	r.due = true
	r.rollCheck = true
}

// takeRollCheck returns and clears rollCheck.
func (r *retainer) takeRollCheck() (wanted bool) {
	wanted = r.rollCheck
	r.rollCheck = false
	return wanted
}

// follow makes this turn move the log start towards the leader's.
func (r *retainer) follow(start chunk.LSN) { r.leaderStart = start }

// rolled records that the log now ends with the snapshot of a new segment.
func (r *retainer) rolled(startsUnit bool) {
	r.snapshot = r.core.run.protocol.Tail().LSN
	if startsUnit {
		r.unitBegan = r.core.monotonic
	}
}

// committed makes retention due once the newest snapshot is committed, because the
// segments before it may then be deleted (E3).
func (r *retainer) committed(lsn chunk.LSN) {
	if r.snapshot != 0 && r.snapshot <= lsn {
		r.snapshot = 0
		r.due = true
	}
}

// apply deletes what is due and answers this turn's queries.
func (r *retainer) apply() {
	c := r.core
	queries := r.queries
	due := r.due
	r.queries = nil
	r.due = false
	if c.epoch == 0 {
		storeIfChanged(&r.expired, 0)
		storeIfChanged(&r.evicting, 0)
		r.evictBelow = 0
		r.publishPast(nil)
	}
	if !c.healthy() {
		r.leaderStart = 0
		for _, q := range queries {
			q.answer(nil, ErrUnavailable)
		}
		return
	}
	for i := range queries {
		queries[i].report = r.describe(queries[i].query)
	}
	if due {
		c.run.log.Retention.RetryRemovals()
		if age := c.stream.Settings.RetainAge; age > 0 && r.logInFuture() {
			r.sightings.See(int64(c.monotonic), c.run.log.Commit(), age.Milliseconds())
		}
	}
	if due && c.epoch != 0 {
		r.saveDamaged()
	}
	if due && c.epoch != 0 || r.leaderStart != 0 {
		r.moveStart()
	}
	for _, q := range queries {
		if q.query.Run && c.epoch == 0 {
			q.answer(nil, ErrNotLeader)
			continue
		}
		q.report.First = c.first(c.run.log)
		q.answer(q.report, nil)
	}
}

// moveStart advances the log start as far as the protocol or the limits ask and the
// snapshots allow, and tells the protocol.
func (r *retainer) moveStart() {
	c := r.core
	log := c.run.log
	s := &c.stream.Settings
	before := log.LogStart().LSN
	var err error
	if r.leaderStart != 0 {
		err = log.Retention.RaiseLogStart(r.leaderStart)
		r.leaderStart = 0 // the protocol asks again when a snapshot is committed
	}
	var past *retention.Past
	if err == nil && s.retains() && c.epoch != 0 {
		policy, now := r.policyNow(s)
		_, err = log.Retention.Apply(policy, now)
		if s.Floor != nil {
			r.expired.Store(uint64(log.Retention.Expired(policy, now)))
			past = c.pastUnder(policy, now)
		}
	}
	r.publishPast(past)
	if err == nil && s.boundsLocally() && c.epoch != 0 {
		err = r.boundLocally()
	}
	if err != nil {
		c.counters.fail(err)
	}
	if log.LogStart().LSN != before {
		c.counters.retained.Add(1)
		start := logStart(log)
		c.step(protocol.Input{Kind: protocol.InLogStart, Start: &start})
	}
}

// policyNow returns the limits that apply at this moment, and the time for their age.
func (r *retainer) policyNow(s *Settings) (retention.Policy, chunk.Timestamp) {
	policy := r.policy(s)
	now, known := r.core.node.time.TimeForAge(s.RetainAge, r.core.now)
	if !known || justRestored(s, now) {
		policy.AgeMax = 0
	}
	return policy, now
}

func (r *retainer) policy(s *Settings) retention.Policy {
	age := s.RetainAge.Milliseconds()
	policy := retention.Policy{BytesMax: s.RetainBytes, AgeMax: age, Aged: r.sightings.Older(int64(r.core.monotonic), age), Trim: s.Trim, Floor: s.Floor}
	if s.Mirror {
		policy.Source = &retention.Source{First: r.sourceFirst, BytesCap: s.BytesCap, AgeCap: s.AgeCap}
	}
	return policy
}

// justRestored reports whether max-age is suspended. The messages of an old backup would
// otherwise expire as soon as they are back.
func justRestored(s *Settings, now chunk.Timestamp) bool {
	return s.Restored != 0 && int64(now-s.Restored) <= s.RetainAge.Milliseconds()
}

// logInFuture reports whether the log's newest timestamp is ahead of the cluster time.
func (r *retainer) logInFuture() bool {
	c := r.core
	return c.run.log.LastTimestamp() > c.node.time.Time(c.now)+retention.ClockSlack
}

// rollTime returns the time against which the age of the newest unit is checked. While a restore or
// a mirror appends messages, that is their original timestamp. Against the present time, every old
// message would start a new unit.
func (r *retainer) rollTime(next plan.Appending) time.Time {
	c := r.core
	ageMax := c.stream.Settings.Log.MaxAge
	if ageMax <= 0 {
		return c.now
	}
	if s := &c.stream.Settings; s.Restoring || s.Mirror && next == plan.AppendingUser {
		return time.UnixMilli(int64(c.stamp))
	}
	if !r.logInFuture() {
		now, _ := c.node.time.TimeForAge(ageMax/4, c.now)
		return time.UnixMilli(int64(now))
	}
	if r.unitBegan == 0 {
		r.unitBegan = c.monotonic
	}
	return time.UnixMilli(int64(c.run.log.LastTimestamp() + c.monotonic - r.unitBegan))
}
