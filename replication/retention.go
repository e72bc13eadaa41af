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
// interval, when settings change and when the disk is low. The leader decides, has a quorum
// confirm that (retention_confirm.go), and tells the protocol the new log start. Followers move theirs to it as soon as a committed and durable
// snapshot of the stored offsets and sequences follows it (rule E3 in
// replication/PROTOCOL.md).
type retainer struct {
	core         *core
	confirmEpoch func(done func(error)) // requests.confirmEpoch

	limited atomic.Bool                    // the stream has a limit or a trim; any goroutine may read this
	expired atomic.Uint64                  // Progress.Expired; any goroutine may read this
	past    atomic.Pointer[retention.Past] // the messages that only tiered storage has, as of the last check

	due         bool      // check the limits at the end of this iteration
	rollCheck   bool      // check whether age or damage calls for a new segment
	leaderStart chunk.LSN // the log start that the protocol asks for, or 0
	snapshot    chunk.LSN // the end of the newest snapshot, until it is committed
	queries     []retentionQuery
	asked       *confirmation    // the deletion that waits for a quorum, or nil
	checkAgain  bool             // a check fell due after that deletion was found
	runs        []retentionQuery // they wait for the next check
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

// request makes this iteration check the limits and the age of the open segment.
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

// follow makes this iteration move the log start towards the leader's.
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

// apply deletes what is due and answers this iteration's queries. It reports whether it has checked the limits.
func (r *retainer) apply() (checked bool) {
	c := r.core
	queries := r.queries
	due := r.due
	r.queries = nil
	r.due = false
	if c.epoch == 0 {
		r.stepDown()
	}
	if !c.healthy() {
		r.leaderStart = 0
		r.failRuns(ErrUnavailable)
		r.answer(queries, ErrUnavailable)
		return due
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
	if start := r.leaderStart; start != 0 {
		r.leaderStart = 0 // the protocol asks again when a snapshot is committed
		r.moveStart(func() error { return c.run.log.Retention.RaiseLogStart(start) })
	}
	for i, q := range queries {
		switch {
		case !q.query.Run:
			r.answer(queries[i:i+1], nil)
		case c.epoch == 0:
			q.answer(nil, ErrNotLeader)
		default:
			r.runs = append(r.runs, q)
		}
	}
	if c.epoch != 0 {
		return r.lead(due) || due
	}
	return due
}

// lead is the leader's part of apply. It reports whether it has carried a deletion out.
func (r *retainer) lead(due bool) (deleted bool) {
	if due {
		r.saveDamaged()
		r.checkAgain = true
	}
	deleted = r.settle()
	if r.checkAgain && r.asked == nil {
		r.checkAgain = false
		r.check()
		deleted = r.settle() || deleted
	}
	r.failRunsWithoutMajority()
	if r.core.ending() {
		r.failRuns(ErrClosed)
	}
	return deleted
}

// check finds what is due. It asks for a confirmation only if messages may go, so most checks send nothing.
func (r *retainer) check() {
	c := r.core
	d := r.findDue()
	runs := r.runs
	r.runs = nil
	fromLog := d.below > c.run.log.First()
	fromBucket := d.expired > chunk.Offset(r.expired.Load()) || r.pastOf(d) != nil
	if fromLog || fromBucket {
		r.asked = r.confirm(d)
		r.asked.runs = runs
		return
	}
	r.carryOut(d)
	r.answer(runs, nil)
}

// stepDown drops what only a leader has.
func (r *retainer) stepDown() {
	r.failRuns(ErrNotLeader)
	r.asked = nil
	r.checkAgain = false
	r.evictBelow = 0
	storeIfChanged(&r.evicting, 0)
	r.withdraw()
}

// withdraw keeps tiered storage from deleting by what earlier checks have found.
func (r *retainer) withdraw() {
	storeIfChanged(&r.expired, 0)
	r.publishPast(nil)
}

func (r *retainer) answer(queries []retentionQuery, err error) {
	for _, q := range queries {
		if err != nil {
			q.answer(nil, err)
			continue
		}
		q.report.First = r.core.first(r.core.run.log)
		q.answer(q.report, nil)
	}
}

// timedPolicy is a policy with the time against which it measures age.
type timedPolicy struct {
	retention.Policy
	now chunk.Timestamp
}

// deletion is what one check has found due.
type deletion struct {
	retained timedPolicy  // the stream's limits and its trim
	expired  chunk.Offset // where they want a saved stream to begin, or 0
	below    chunk.Offset // where they and the local limits want the log to begin, or 0
}

func (r *retainer) findDue() (d deletion) {
	s := &r.core.stream.Settings
	log := r.core.run.log
	d.retained.Policy, d.retained.now = r.policyNow(s)
	if s.retains() && s.Floor != nil {
		unbounded := d.retained.Policy
		unbounded.Floor = nil
		d.expired = log.Retention.Due(unbounded, d.retained.now)
	}
	for _, p := range r.policiesOf(d) {
		d.below = max(d.below, log.Retention.Due(p.Policy, p.now))
	}
	return d
}

// policiesOf returns all policies by which messages leave the log.
func (r *retainer) policiesOf(d deletion) (policies []timedPolicy) {
	s := &r.core.stream.Settings
	if s.retains() {
		policies = append(policies, d.retained)
	}
	if s.boundsLocally() {
		policies = append(policies, r.localPolicies(d.expired)...)
	}
	return policies
}

// pastOf returns the messages that only the bucket has, under the deletion's limits, or nil.
func (r *retainer) pastOf(d deletion) *retention.Past {
	if s := &r.core.stream.Settings; !s.retains() || s.Floor == nil {
		return nil
	}
	return r.core.pastUnder(d.retained.Policy, d.retained.now)
}

// carryOut moves the log start, and lets tiered storage delete its part. The policies apply to the log as it is now, because
// the bucket may have become unfit for an eviction meanwhile. But nothing goes that was not due when d was found.
func (r *retainer) carryOut(d deletion) {
	log := r.core.run.log
	r.moveStart(func() error {
		for _, p := range r.policiesOf(d) {
			floor := d.below
			if p.Floor != nil {
				floor = min(floor, *p.Floor)
			}
			p.Floor = &floor
			if _, err := log.Retention.Apply(p.Policy, p.now); err != nil {
				return err
			}
		}
		return nil
	})
	r.expired.Store(uint64(d.expired))
	r.publishPast(r.pastOf(d))
}

// moveStart runs move, and tells the protocol if that has advanced the log start.
func (r *retainer) moveStart(move func() error) {
	c := r.core
	log := c.run.log
	before := log.LogStart().LSN
	if err := move(); err != nil {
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
	policy := retention.Policy{BytesMax: s.RetainBytes, AtLeast: s.RetainAtLeast, CountsOnlyCleaned: s.Log.Cleaning.On, AgeMax: age, Aged: r.sightings.Older(int64(r.core.monotonic), age), Trim: s.Trim, Floor: s.Floor}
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
		ageMax = durationOf(4 * c.stream.Settings.Log.Cleaning.UnitAge())
	}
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
