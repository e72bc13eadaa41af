package replication

import (
	"slices"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

// RetentionQuery asks which messages retention would delete.
type RetentionQuery struct {
	// Bytes and Age, if set, replace the stream's limits in the report. Zero means no limit.
	Bytes *int64
	Age   *time.Duration
	// AtLeast makes Bytes a floor.
	AtLeast bool
	// Promoted reports on a mirror as if it were an ordinary stream.
	Promoted bool
	// Run also applies retention now, always with the stream's own limits.
	Run bool
	// TrimAt, if set, divides the messages in the bucket where a trim would, and not where the limits do.
	TrimAt *retention.Mark

	logOnly bool // the report may lack the messages in tiered storage (History)
	// EndUnit first lets a leader begin a new retention unit, if the newest one has messages. A trim can then
	// delete those (rule E4 in replication/PROTOCOL.md).
	EndUnit bool
}

// RetentionReport answers a RetentionQuery.
type RetentionReport struct {
	Leads   bool // this replica is the leader, so it decides on retention
	Bytes   int64
	AtLeast bool // Bytes is a floor
	Age     time.Duration
	Units   []retention.Unit // the units before the run
	First   chunk.Offset     // the stream's first offset after the run
	Now     time.Time        // the cluster time
	// Doubted means that this machine's clock disagrees with Now, or that the time is
	// still unknown and nothing expires by age.
	Doubted bool
	Next    time.Time // when retention runs next at the latest

	// past describes the messages in tiered storage under the limits that apply now. pastLater
	// describes them under the limits that will apply once hold no longer delays retention.
	past, pastLater *retention.Past
	hold            retention.Hold
}

// retentionQuery is a query that waits for the end of the current iteration of the
// replica's event loop.
type retentionQuery struct {
	query  RetentionQuery
	answer func(*RetentionReport, error)
	report *RetentionReport
}

// Retention reports what retention deletes and keeps. The replica's event loop calls answer, unless
// the stream has messages in tiered storage. Then another goroutine searches the bucket and calls
// answer, so that the loop does not wait.
//
// Errors: ErrNotLeader or ErrUnconfirmed if q.Run is set, segstore.ErrHistory if q.TrimAt is set, ErrUnavailable,
// ErrClosed.
func (r *Replica) Retention(q RetentionQuery, answer func(*RetentionReport, error)) {
	if !q.logOnly {
		answer = withHistory(r.core.history, q.TrimAt, answer)
	}
	r.inbox.call(func(err error) {
		if err != nil {
			answer(nil, err)
			return
		}
		r.retention.queries = append(r.retention.queries, retentionQuery{query: q, answer: answer})
		if (q.Run || q.EndUnit) && r.core.epoch != 0 {
			r.retention.request()
		}
	})
}

// endsUnit reports whether an eviction or a query of this iteration asks for a new unit, and the newest one has messages.
func (r *retainer) endsUnit() bool {
	if _, ended := r.evictionEnd(); ended && !slices.ContainsFunc(r.queries, func(q retentionQuery) bool { return q.query.EndUnit }) {
		return false
	}
	for _, s := range slices.Backward(r.core.run.log.Segments()) {
		if s.Records > 0 || s.UnitStart {
			return s.Records > 0
		}
	}
	return false
}

// describe reports on the log as it is before this iteration deletes anything.
func (r *retainer) describe(q RetentionQuery) *RetentionReport {
	c := r.core
	s := r.core.stream.Settings
	// Another limit may cap a mirror, and deletes at its promotion at the latest.
	if q.Bytes != nil {
		s.BytesCap = s.BytesCap || *q.Bytes != s.RetainBytes
		s.RetainBytes = *q.Bytes
		s.RetainAtLeast = q.AtLeast
	}
	if q.Age != nil {
		s.AgeCap = s.AgeCap || *q.Age != s.RetainAge
		s.RetainAge = *q.Age
	}
	s.Mirror = s.Mirror && !q.Promoted
	_, known := c.node.time.TimeForAge(s.RetainAge, c.now)
	now := time.UnixMilli(int64(c.node.time.Time(c.now)))
	report := &RetentionReport{
		Leads: c.epoch != 0, Bytes: s.RetainBytes, AtLeast: s.RetainAtLeast, Age: s.RetainAge,
		Now: now, Doubted: !known || c.now.Sub(now).Abs() > 2*retention.ClockSlack*time.Millisecond, Next: c.node.nextSweep(),
	}
	r.forecast(s, report)
	return report
}

// forecast reports what the settings delete. It includes the units that only wait for the
// clocks, or for the end of the time for which max-age spares restored messages.
func (r *retainer) forecast(s Settings, report *RetentionReport) {
	c := r.core
	log := r.core.run.log
	now, known := c.node.time.TimeForAge(s.RetainAge, c.now)
	units := log.Retention.Units(r.policyNow(&s))
	hold := retention.HoldUncommitted
	if !known {
		hold = retention.HoldClocks
		now = max(c.node.time.Latest(c.now), chunk.Timestamp(c.now.UnixMilli()))
	}
	if justRestored(&s, now) {
		hold = retention.HoldRestored
	}
	policy := r.policy(&s)
	if r.onlyUncommittedAreYoung(policy, now) {
		policy.Aged = log.Tail().LSN
	}
	for i, u := range log.Retention.Units(policy, now) {
		if u.Goes() && !units[i].Goes() {
			units[i].Verdict = u.Verdict
			units[i].Hold = hold
		}
	}
	report.Units = units
	report.past = c.pastUnder(r.policyNow(&s))
	if hold != retention.HoldUncommitted {
		report.pastLater = c.pastUnder(policy, now)
		report.hold = hold
	}
}

// onlyUncommittedAreYoung reports whether the newest committed message has expired, and uncommitted
// messages follow it. They keep this replica from deleting the newest unit. The next leader may
// lack them, and would then delete it.
func (r *retainer) onlyUncommittedAreYoung(policy retention.Policy, now chunk.Timestamp) bool {
	log := r.core.run.log
	_, next := r.core.run.protocol.Commit()
	if policy.AgeMax == 0 || next <= log.First() || next >= log.Next() {
		return false
	}
	at, _, ok, err := log.TimestampAt(next - 1)
	return ok && err == nil && policy.TooOld(at, now)
}
