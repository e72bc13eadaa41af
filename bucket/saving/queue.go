package saving

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// The bucket holds a stream as parts and restore points. A part is an object with a run of messages.
// A restore point holds the stored offsets, the publishers' sequences and the remainder, which is
// the messages after the last part:
//
//	log      ├─────────────┼─────────────┼──────────┤
//	bucket    [   part    ] [   part    ] [remainder, offsets, sequences]
//	                                     ▲          ▲
//	                      job.bytesInParts          Progress.Bytes
//
// A round is one upload pass over one stream. A part is due as soon as the log has enough data for a
// full one. A restore point is due once in each interval, if the stream has changed. Thousands of
// slow streams would then make many requests for little data. So a budget limits the rate of small
// uploads, which are the restore points and the parts below the full size.

const (
	// roundsMax streams are saved at once.
	roundsMax = 8
	// SaveTimeout is how long a trim or a lower limit waits for the messages that it deletes to be saved.
	SaveTimeout = 10 * time.Second
	// expiriesMax bounds the streams whose first offset one metadata command raises.
	expiriesMax = 1000
	// renewalsReported rounds for a new generation must fail in a row before the node reports that.
	renewalsReported = 5
)

// queue decides when each stream that this node leads is saved. Its goroutine owns all jobs.
type queue struct {
	config  *Config
	gate    *gate
	buffers chan struct{}
	flushes chan flush
	report  atomic.Pointer[Report]

	failure, renewalFailure failure

	group    sync.WaitGroup
	jobs     map[chunk.Incarnation]*job
	due      []*job // in the order in which their rounds start
	running  int
	ended    chan finishedRound
	expiring atomic.Bool // a command is on its way
	// budget counts the small uploads that may start. It falls below 0 when a round has made two.
	budget   float64
	refilled time.Time
}

// job is the queue's knowledge of one stream in one epoch.
type job struct {
	*epochState
	stream   *catalog.Stream
	terms    uint64
	progress Progress
	cleaning layout.Cleaning // zero unless the stream's log may be thinned
	seen     bool            // by the present scan

	saved        mark      // what the bucket has
	unsavedSince time.Time // since when the job's mark differs from saved, or zero
	// completeAt is when the bucket last lacked nothing of the stream, or zero if that was before
	// this job. The cluster's lease passes this time on to a restore,
	// which trusts it. So it may be earlier than the truth, but never later.
	completeAt     time.Time
	restorePointAt time.Time // when the round began that last uploaded a restore point
	// bytesInParts estimates the value of Progress.Bytes up to which the data is in parts. From it,
	// plan tells how many full parts wait, without reading the log.
	bytesInParts     int64
	hasBacklog       bool           // the last round may have left full parts
	exemptFromBudget bool           // a full part was uploaded since the last restore point, which exempts the next from the budget
	doomed           time.Time      // since when a new limit waits for a round
	warned           uint64         // a hash of the limits whose deletion of unsaved messages was logged since the last restore point, or 0
	waiters          []chan<- error // calls of Flush that wait for the next round
	running          bool
	backoff

	// The rounds for a new generation back off by themselves, unless the stream is stuck, so that they hold up no others.
	renewedLast bool
	renewal     backoff
}

// backoff delays the next round after a failure.
type backoff struct {
	failures int
	retryAt  time.Time
	err      error
}

func (b *backoff) note(c *Config, err error, now time.Time) {
	if err == nil {
		*b = backoff{}
		return
	}
	*b = backoff{failures: b.failures + 1, retryAt: now.Add(min(c.tick()<<min(b.failures, 8), c.Interval)), err: err}
}

// mark changes whenever a new restore point might differ from the last one.
type mark struct {
	changes, terms uint64
	first          chunk.Offset
}

type flush struct {
	stream chunk.Incarnation
	done   chan<- error
}

// finishedRound is a finished round, with what the job was at its start.
type finishedRound struct {
	job      *job
	round    *round
	began    time.Time
	mark     mark
	bytes    uint64
	budgeted bool
	optional bool
	waiters  []chan<- error
}

func newQueue(c *Config, g *gate) *queue {
	return &queue{
		config: c, gate: g, buffers: make(chan struct{}, max(1, min(c.Buffers, BuffersMax))), flushes: make(chan flush),
		jobs: map[chunk.Incarnation]*job{}, ended: make(chan finishedRound, roundsMax),
	}
}

// Flush saves some streams now, as far as this node leads them. It fails at once if saving is halted, or if
// the cluster has not recently renewed its lease. Errors: ErrStarting, and others.
func (s *Service) Flush(ctx context.Context, streams []chunk.Incarnation) (err error) {
	done := make(chan error, len(streams))
	for _, i := range streams {
		select {
		case s.queue.flushes <- flush{i, done}:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	for range streams {
		select {
		case failed := <-done:
			if failed != nil && !errors.Is(err, ErrStarting) {
				err = failed
			}
		case <-ctx.Done():
			return cmp.Or(err, ctx.Err())
		}
	}
	return err
}

func (q *queue) run(ctx context.Context) {
	defer q.group.Wait()
	q.refilled = time.Now()
	for tick := time.Tick(q.config.tick()); ; {
		select {
		case <-tick:
			q.scan(ctx)
		case f := <-q.flushes:
			q.flush(f)
		case e := <-q.ended:
			q.finish(ctx, &e)
		case <-ctx.Done():
			return
		}
		q.dispatch(ctx)
	}
}

// scan looks at every stream that this node leads. It makes no request.
func (q *queue) scan(ctx context.Context) {
	view := q.config.Metadata.View()
	now := time.Now()
	if view.Bucket() == nil && len(q.jobs) == 0 {
		return
	}
	_, barred := q.gate.fresh()
	q.due = q.due[:0]
	var expiries []expiry
	report := new(Report)
	for s := range view.Streams() {
		j := q.refresh(s, now)
		if j == nil {
			continue
		}
		j.seen = true
		report.SavedBytes += s.Stored.Held().Bytes
		if j.expires(now, barred) && len(expiries) < expiriesMax {
			q.warnOfLoss(j, barred)
			expiries = append(expiries, expiry{stream: s, log: j.log, first: j.progress.Expired})
		} else if evicted := j.evicted(); evicted != s.Stored.Evicted && view.Agreed() >= catalog.Release011 && len(expiries) < expiriesMax {
			expiries = append(expiries, expiry{stream: s, evicted: &evicted})
		}
		if j.renewal.failures >= renewalsReported {
			report.Upkeep = fmt.Errorf("stream %q keeps its replaced messages in the bucket, because uploading it again fails: %w", s.Name, j.renewal.err)
		}
		if !j.unsavedSince.IsZero() {
			report.Unsaved = append(report.Unsaved, Unsaved{s.Incarnation, now.Sub(j.unsavedSince), j.obstacle(barred)})
		}
		if !j.completeAt.IsZero() {
			report.lags = append(report.lags, Lag{Stream: s.Incarnation, Epoch: j.epoch, at: j.completeAt})
		}
		if (barred == nil || len(j.waiters) > 0) && q.plan(j, now).due {
			q.due = append(q.due, j)
		}
	}
	for i, j := range q.jobs {
		if !j.seen {
			j.answer(errMoved)
			delete(q.jobs, i)
		}
		j.seen = false
	}
	slices.SortStableFunc(q.due, func(a, b *job) int { return a.restorePointAt.Compare(b.restorePointAt) })
	// A lease may take three intervals, and each stream before this one up to two uploads.
	report.UnsavedMax = 5*q.config.Interval + time.Duration(2*float64(len(report.Unsaved))/q.config.UploadsPerSecond*float64(time.Second))
	q.report.Store(report)
	if len(expiries) > 0 && q.expiring.CompareAndSwap(false, true) {
		q.group.Go(func() {
			defer q.expiring.Store(false)
			q.expire(ctx, expiries)
		})
	}
}

// expiry is a start in the log to which a stream's limits want to raise Stored.First, its first
// offset in the catalog. If evicted is set, it only corrects Stored.Evicted.
type expiry struct {
	stream  *catalog.Stream
	log     Log
	first   chunk.Offset
	evicted *bool
}

func (q *queue) expire(ctx context.Context, expiries []expiry) {
	steps := make([]catalog.StoreStep, len(expiries))
	for i, e := range expiries {
		steps[i] = catalog.StoreStep{Stream: e.stream.Incarnation, Epoch: e.stream.Epoch, Generation: e.stream.Stored.Generation, First: e.first, Evicted: e.evicted}
		if e.evicted == nil {
			steps[i].Dropped = e.log.Totals(&e.stream.Stored, e.first)
		}
	}
	_ = q.config.do(ctx, &catalog.StoreStreams{Streams: steps}) // the next scan repeats it
}

// refresh returns a stream's job with its present state, or nil if this node does not save the stream.
func (q *queue) refresh(s *catalog.Stream, now time.Time) *job {
	if !s.Saved() || s.Leader.Node != q.config.Metadata.Node() {
		return nil
	}
	log := q.config.Log(s.Incarnation)
	j := q.jobs[s.Incarnation]
	if j != nil && j.epoch != s.Epoch {
		j.answer(errMoved)
		delete(q.jobs, s.Incarnation)
		j = nil
	}
	if log == nil {
		return j
	}
	progress := log.Progress()
	if progress.Epoch != s.Epoch {
		return j
	}
	if j == nil {
		j = &job{epochState: &epochState{incarnation: s.Incarnation, epoch: s.Epoch, log: log}, bytesInParts: int64(progress.Bytes)}
		j.hasBacklog = s.Restoring() // it gets no restore point, whose round would find the parts that the last leader has left
		q.jobs[s.Incarnation] = j
	}
	if j.stream != s {
		j.stream = s
		j.terms = termsOf(q.config, s)
	}
	j.progress = progress
	if s.StaysOnDisk() {
		j.cleaning = log.Cleaning()
	}
	if !j.dirty() {
		j.unsavedSince = time.Time{}
		if !s.Restoring() {
			j.completeAt = now
		}
	} else if j.unsavedSince.IsZero() {
		j.unsavedSince = now
	}
	return j
}

func (j *job) mark() mark { return mark{j.progress.Changes, j.terms, j.stream.Stored.First} }

// evicted reports whether only the bucket has the stream's first messages.
func (j *job) evicted() bool {
	stored := &j.stream.Stored
	return stored.First < min(stored.Next, j.progress.First)
}

// partsUntil returns how far the parts must reach before the cleaner may go on, or 0.
func (j *job) partsUntil() chunk.Offset {
	if s := j.stream; !s.Cleaned() || s.Restoring() || s.Tiered() {
		return 0
	}
	return j.cleaning.UnitStart
}

// dirty reports whether the stream may need a restore point. An incomplete restore gets none.
func (j *job) dirty() bool {
	return (j.mark() != j.saved || j.stream.Stored.RestorePoint.Sum == 0) && !j.stream.Restoring()
}

func (j *job) obstacle(barred error) error {
	switch {
	case barred != nil:
		return barred
	case j.stream.Stored.Halt != "":
		return errors.New(j.stream.Stored.Halt)
	}
	return j.err
}

// expires reports whether the stream's first offset in the catalog should rise now, which deletes messages. A trim or
// a new limit may be a mistake. So if one would delete unsaved messages, expires first gives a round up to
// SaveTimeout to upload them. That time does not run while the process waits for its first lease.
func (j *job) expires(now time.Time, barred error) bool {
	stored := &j.stream.Stored
	unsaved := j.progress.Expired > max(stored.First, stored.RestorePoint.Next) && j.terms != stored.RestorePoint.Terms
	if !unsaved || barred != nil && !errors.Is(barred, errNoLease) || stored.Halt != "" {
		j.doomed = time.Time{}
		return j.progress.Expired > stored.First
	}
	if j.doomed.IsZero() || errors.Is(barred, ErrStarting) {
		j.doomed = now
		j.hurry()
	}
	return now.Sub(j.doomed) >= SaveTimeout
}

// hurry ends the pause after failed rounds, because the bucket may answer again.
func (j *job) hurry() {
	j.retryAt = time.Time{}
	j.failures = 0
}

// warnOfLoss logs that an expiry takes unsaved messages. A limit that outruns the uploads is logged once between
// two restore points.
func (q *queue) warnOfLoss(j *job, barred error) {
	stored := &j.stream.Stored
	lost := layout.Range{First: max(stored.Next, stored.RestorePoint.Next), Next: j.progress.Expired}
	if lost.First < lost.Next && j.warned != j.terms {
		j.warned = j.terms
		q.config.Logger.Warn("retention or a trim deletes messages that the bucket lacks",
			"stream", j.stream.Name, "vhost", j.stream.VHost, "range", lost.String(), "error", cmp.Or(j.obstacle(barred), errBehind))
	}
}

var errBehind = errors.New("the uploads have not reached them")

func (j *job) answer(err error) {
	for _, w := range j.waiters {
		w <- err
	}
	j.waiters = nil
}

// plan is the next round of a job.
type plan struct {
	due, budgeted, withRestorePoint bool
	// renews means that the round is for a new generation, and optional that the present one can still grow.
	renews, optional bool
	partsMax         int
}

// plan lets the rounds for a new generation take turns with the others, so that neither starves.
func (q *queue) plan(j *job, now time.Time) plan {
	if j.running || j.stream.Stored.Halt != "" || now.Before(j.retryAt) {
		return plan{}
	}
	renews := j.whyRenew(q.config, j.stream, &j.cleaning) != ""
	if j.stuck(&j.stream.Stored) {
		return plan{due: renews, renews: true, partsMax: roundPartsMax}
	}
	if !renews {
		j.renewal = backoff{}
	}
	p := q.planSaving(j, now)
	yields := p.due && (j.renewedLast || len(j.waiters) > 0 || !j.doomed.IsZero())
	if !renews || yields || now.Before(j.renewal.retryAt) {
		return p
	}
	return plan{due: true, renews: true, optional: true, partsMax: roundPartsMax}
}

// planSaving returns the next round for the present generation.
func (q *queue) planSaving(j *job, now time.Time) plan {
	cleanerWaits := j.stream.Stored.Next < j.partsUntil()
	full := int(min((int64(j.progress.Bytes)-j.bytesInParts)/int64(q.config.PartBytes), roundPartsMax))
	urgent := j.dirty() && (len(j.waiters) > 0 || !j.doomed.IsZero())
	switch pointDue := j.dirty() && now.Sub(j.restorePointAt) >= q.config.Interval; {
	case pointDue || urgent:
		return plan{due: true, budgeted: !urgent && !cleanerWaits && !j.exemptFromBudget && !j.hasBacklog && full <= 0, withRestorePoint: true, partsMax: roundPartsMax}
	case j.hasBacklog || cleanerWaits:
		return plan{due: true, partsMax: roundPartsMax}
	}
	return plan{due: full > 0, partsMax: full}
}

func (q *queue) flush(f flush) {
	var j *job
	if s, exists := q.config.Metadata.View().Incarnation(f.stream); exists {
		j = q.refresh(s, time.Now())
	}
	_, barred := q.gate.fresh()
	switch {
	case j == nil || !j.dirty():
		f.done <- nil
	case barred != nil && !errors.Is(barred, ErrStarting) || j.stream.Stored.Halt != "":
		f.done <- j.obstacle(barred)
	default: // even without a lease, a round finds out that a stream has not changed since the start
		j.hurry()
		j.waiters = append(j.waiters, f.done)
		q.due = slices.Insert(q.due, 0, j)
	}
}

// dispatch starts due rounds, as far as roundsMax and the upload budget allow.
func (q *queue) dispatch(ctx context.Context) {
	now := time.Now()
	rate := q.config.UploadsPerSecond
	q.budget = min(q.budget+now.Sub(q.refilled).Seconds()*rate, 1+rate*q.config.tick().Seconds())
	q.refilled = now
	if q.running == roundsMax {
		return
	}
	q.due = slices.DeleteFunc(q.due, func(j *job) bool {
		if q.running == roundsMax {
			return false
		}
		p := q.plan(j, now)
		if p.due && p.budgeted && q.budget < 1 {
			return false
		}
		if p.due && q.jobs[j.incarnation] == j {
			q.start(ctx, j, p, now)
		}
		return true
	})
}

func (q *queue) start(ctx context.Context, j *job, p plan, now time.Time) {
	r := &round{
		config: q.config, gate: q.gate, buffers: q.buffers, epochState: j.epochState,
		partsMax: p.partsMax, withRestorePoint: p.withRestorePoint, partsUntil: j.partsUntil(), renews: p.renews,
	}
	e := finishedRound{job: j, round: r, began: now, mark: j.mark(), bytes: j.progress.Bytes, budgeted: p.budgeted, optional: p.optional}
	if !p.optional {
		e.waiters = j.waiters
		j.waiters = nil
	}
	j.renewedLast = p.renews
	j.running = true
	q.running++
	if p.budgeted {
		q.budget--
	}
	q.group.Go(func() {
		r.err = r.run(ctx)
		q.ended <- e
	})
}

// finish takes the outcome of a round, and decides when the stream's next round may start.
func (q *queue) finish(ctx context.Context, e *finishedRound) {
	j := e.job
	r := e.round
	now := time.Now()
	j.running = false
	q.running--
	if e.optional && !r.saved {
		q.finishRenewal(ctx, j, r.err, now)
		return
	}
	if errors.Is(r.err, errAgain) {
		r.err = nil // it has not failed, but has learnt nothing about a backlog either
	} else if r.err == nil {
		// A limit below roundPartsMax was plan's estimate of all full parts, so a round that stops
		// there leaves none behind.
		stoppedEarly := !r.reachedEnd && !r.saved
		j.hasBacklog = stoppedEarly && r.partsMax == roundPartsMax
	}
	if e.budgeted && r.err == nil {
		// start has charged one small upload. The round may have made none, because nothing had
		// changed, or two, because the remainder became a part.
		q.budget += float64(1 - r.smallUploads)
	}
	j.noteParts(e)
	if r.saved {
		j.noteSaved(e)
	}
	j.settleWaiters(e)
	if expected := errors.Is(r.err, errMoved) || errors.Is(r.err, ErrStarting); !expected {
		q.failure.set(ctx, q.config.Logger, "uploading streams", r.err)
	}
	j.err = r.err
	q.reschedule(j, now)
}

// finishRenewal is finish for a round that has left the present generation as it was.
func (q *queue) finishRenewal(ctx context.Context, j *job, err error, now time.Time) {
	if errors.Is(err, errAgain) {
		err = nil
	}
	if expected := errors.Is(err, errMoved) || errors.Is(err, ErrStarting) || errors.Is(err, errCopying); !expected {
		q.renewalFailure.set(ctx, q.config.Logger, "uploading a new generation", err)
	}
	j.renewal.note(q.config, err, now)
	if s, exists := q.config.Metadata.View().Incarnation(j.incarnation); exists && q.refresh(s, now) == j {
		q.due = append(q.due, j)
	}
}

// noteParts moves bytesInParts past the parts of a round.
//
// Adding up the parts is not enough. A new job does not know how much of the log is in parts, and
// assumes that all is. If its rounds then upload older messages, the sum runs ahead of the log, and
// plan would overlook full parts. So a round that has reached the end corrects the estimate: all that
// the log had at the round's start is in parts, except for the remainder.
func (j *job) noteParts(e *finishedRound) {
	r := e.round
	j.bytesInParts += int64(r.addedBytes)
	if r.reachedEnd && r.err == nil {
		j.bytesInParts = int64(e.bytes) - int64(r.remainderBytes)
	}
	if r.fullUploads > 0 && r.addedBytes > 0 {
		j.exemptFromBudget = true
	}
}

// noteSaved records that the bucket has all that the stream had when a round began. It uses the mark
// and the time of that start, because the bucket may lack what has come since. If nothing has, the
// next refresh finds that out.
func (j *job) noteSaved(e *finishedRound) {
	j.saved = e.mark
	j.unsavedSince = e.began
	j.completeAt = e.began
	j.exemptFromBudget = false
	j.warned = 0
	if e.round.smallUploads > 0 { // otherwise the last restore point was still up to date
		j.restorePointAt = e.began
	}
}

// settleWaiters answers the calls of Flush that came before a round began, unless the round has neither
// saved the stream nor failed. Later calls may wait for later changes, so they get a round of their own.
func (j *job) settleWaiters(e *finishedRound) {
	if r := e.round; r.saved || r.err != nil {
		for _, w := range e.waiters {
			w <- r.err
		}
	} else {
		j.waiters = append(j.waiters, e.waiters...)
	}
}

// reschedule backs off after a failed round, unless a call of Flush waits. It makes the next round due
// at once for waiters or a backlog. Any other round is left to scan.
func (q *queue) reschedule(j *job, now time.Time) {
	if j.err != nil && len(j.waiters) == 0 {
		j.note(q.config, j.err, now)
		return
	}
	j.failures = 0
	s, exists := q.config.Metadata.View().Incarnation(j.incarnation)
	switch {
	case !exists || q.refresh(s, now) != j:
		j.answer(errMoved)
	case !j.dirty():
		j.answer(nil)
	case len(j.waiters) > 0 || j.hasBacklog:
		q.due = append(q.due, j)
	}
}
