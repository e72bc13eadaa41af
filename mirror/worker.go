package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/disks"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

const (
	// caughtUpFor is how long a mirror counts as caught up after a comparison with its source's end. Workers
	// compare at least twice as often.
	caughtUpFor = 20 * time.Second
	// stuckAfter is how long a mirror may make no progress before that is a problem.
	stuckAfter = time.Minute
	// A failed attempt is repeated after retryMin, and then ever later up to retryMax.
	retryMin = 250 * time.Millisecond
	retryMax = 5 * time.Second
	// rememberedMax bounds the source's offsets that a worker remembers.
	rememberedMax = 4 * tracking.OffsetsMaxDefault
)

// worker copies one stream while this node leads its mirror in one epoch.
type worker struct {
	parts  *admin.Parts
	stream *catalog.Stream
	source *source // nil if the mirror is detached from its source
	cancel context.CancelFunc
	hurry  chan struct{} // asks for a comparison now
	// writing is held while the mirror changes. A promotion, which makes the mirror writable, holds it
	// to keep the mirror as it is.
	writing chan struct{}
	// writing also guards rewindPoint, which is nil until it is read from the log.
	rewindPoint *rewindPoint
	settled     atomic.Bool // no watermark can improve the rewind point

	// offsets holds the source's values that were stored last. Only a new value overwrites what a
	// consumer of the mirror has stored. The worker changes it under mu.
	offsets offsetValues
	times   map[string]tracking.TimeOfUse // of the same names
	// Only the worker's own goroutine uses these.
	copied copiedConsumers
	lane   lane

	mu       sync.Mutex // guards progress
	progress progress
}

// progress is what a worker knows about its mirror.
type progress struct {
	started    time.Time
	caughtUpAt time.Time // the mirror has all that the source had at this time
	doubt      error     // why that may be untrue
	newest     time.Time // of the last copied message, or else when the stream became a mirror
	movedAt    time.Time
	copiedAt   time.Time // when the last chunk was handed to the replica
	others     watermark // the last watermark from before a failure; see takeWatermark
	failedAt   time.Time
	failure    error // of the last attempt, until another one gets an answer
	next       chunk.Offset
	readTo     chunk.Offset // how far the source was read
	end        chunk.Offset // of the source at the last comparison
	gaps       chunk.Holes  // the source's offset gaps at the last comparison
	changes    uint64       // counts copied chunks and offsets
	raised     int
}

func newWorker(parts *admin.Parts, stream *catalog.Stream, from *source) *worker {
	return &worker{
		parts: parts, stream: stream, source: from, hurry: make(chan struct{}, 1), writing: make(chan struct{}, 1),
		offsets: offsetValues{}, times: map[string]tracking.TimeOfUse{}, progress: progress{started: time.Now(), gaps: stream.Gaps},
		copied: copiedConsumers{names: map[string]bool{}, recorded: stream.Mirror.ConsumerDigests},
	}
}

func (w *worker) copies() bool { return w.source != nil && !w.stream.Mirror.Halted() }

func (w *worker) note(change func(*progress)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change(&w.progress)
}

func (w *worker) seen() (p progress) {
	w.note(func(now *progress) { p = *now })
	return p
}

// run makes attempts until ctx ends. It halts the mirror (stops it until an operator acts) only if two
// attempts in a row ask for that, because a source can answer wrongly while it changes its leader.
func (w *worker) run(ctx context.Context) {
	log := w.parts.Log.With("stream", w.stream.Name, "vhost", w.stream.VHost, "feed", w.stream.Mirror.Feed)
	var suspected bool
	for pause := retryMin; ; pause = min(2*pause, retryMax) {
		err := w.attempt(ctx)
		if ctx.Err() != nil {
			return
		}
		if stateAfter(err) == Copying {
			w.mu.Lock()
			clear(w.offsets) // the replica may have lost its pending offsets
			w.mu.Unlock()
			if release, err := w.freeze(ctx); err == nil {
				w.forgetRewindPoint()
				release()
			}
		}
		before := w.seen().failure
		if before == nil {
			pause = retryMin
			suspected = false
		}
		w.note(func(p *progress) {
			p.failure = err
			p.failedAt = time.Now()
		})
		halt, halts := errors.AsType[*haltError](err)
		halts = halts && !halt.mayBeRecovering
		if halts && suspected {
			err = w.change(ctx, catalog.ChangeMirror{Step: catalog.MirrorHalt, Halt: halt.Halt})
			log.Error("a mirror stops", "why", halt.Reason, "recorded", err == nil)
		} else if state := stateAfter(err); state != Copying && (before == nil || stateAfter(before) != state) {
			log.Warn("a mirror can't copy", "error", err)
		} else if state == Copying && isNews(err, before) {
			log.Warn("a mirror can't write", "error", err)
		}
		suspected = halts
		if suspected { // a request for a comparison must not hasten the second attempt
			time.Sleep(retryMin)
		}
		if !w.wait(ctx, pause) {
			return
		}
	}
}

// isNews reports whether a local error is worth logging. Errors that elections and load cause are not.
func isNews(err, before error) bool {
	usual := errors.Is(err, admin.ErrNotLed) || errors.Is(err, replication.ErrNotLeader) || errors.Is(err, replication.ErrBacklog)
	return !usual && admin.ErrorText(err) != admin.ErrorText(before)
}

// wait returns false if ctx ends. It returns early if somebody asks for a comparison.
func (w *worker) wait(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-w.hurry:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

func (w *worker) change(ctx context.Context, c catalog.ChangeMirror) error {
	c.Stream = w.stream.Incarnation
	c.Epoch = w.stream.Epoch
	return propose(ctx, w.parts, &c)
}

func (w *worker) replica() (*replication.Replica, error) {
	if replica, ok := w.parts.Replicas.Running.Replica(w.stream.Incarnation); ok {
		return replica, nil
	}
	return nil, admin.ErrNotLed
}

// attempt copies until something fails.
func (w *worker) attempt(ctx context.Context) error {
	t, end, err := w.readTail(ctx)
	if err != nil {
		return err
	}
	w.note(func(p *progress) {
		p.next = t.next
		p.readTo = max(t.next, t.position)
		p.newest = w.newest(t)
	})
	t.needsTombstones = t.last != nil && w.current().Cleaned()
	w.copied.recognize(end)
	if w.source.rabbit != nil {
		if err := w.adoptGaps(ctx, w.gaps().Before(t.next), t.next); err != nil { // a stream that was made a mirror may end just before a gap
			return err
		}
		return (&fromRabbit{worker: w, tail: t}).follow(ctx)
	}
	return newFromMillrace(w, t, end.Sequences).follow(ctx)
}

func (w *worker) newest(t *tail) time.Time {
	return time.UnixMilli(int64(cmp.Or(t.newest, w.stream.Mirror.Since)))
}

// findNewest reads from when the lag of a mirror without a feed counts, so that no election resets it. A demoted
// stream was complete until its demotion.
func (w *worker) findNewest(ctx context.Context) {
	if w.stream.Mirror.Demoted {
		w.note(func(p *progress) { p.newest = time.UnixMilli(int64(w.stream.Mirror.Since)) })
		return
	}
	for pause := retryMin; w.wait(ctx, pause); pause = min(2*pause, retryMax) {
		if t, _, err := w.readTail(ctx); err == nil {
			w.note(func(p *progress) { p.newest = latest(p.newest, w.newest(t)) })
			return
		}
	}
}

// freeze keeps the worker from starting a change until release is called. It fails once ctx has ended,
// because the mirror may then be promoted.
func (w *worker) freeze(ctx context.Context) (release func(), _ error) {
	select {
	case w.writing <- struct{}{}:
		if ctx.Err() == nil {
			return func() { <-w.writing }, nil
		}
		<-w.writing
	case <-ctx.Done():
	}
	return nil, ctx.Err()
}

var errDiskAlarm = errors.New("the disk of the mirror's leader is low")

// submit starts to write the chunks that t has collected. It waits for earlier batches only if the
// node is far ahead of their commits. So some batches are appended while others are synced.
func (w *worker) submit(ctx context.Context, t *tail) error {
	release, err := w.freeze(ctx)
	if err != nil {
		return err
	}
	defer release()
	return w.append(ctx, t)
}

// append is submit while the mirror is frozen.
func (w *worker) append(ctx context.Context, t *tail) error {
	bytes := t.batchBytes
	batch := t.take()
	if len(batch.Chunks)+len(batch.Sequences) == 0 {
		return nil
	}
	if disk, _ := w.parts.Replicas.Running.Disk(); len(batch.Chunks) > 0 && disk.Level == disks.LevelAlarm {
		return errDiskAlarm
	}
	if len(batch.Chunks) > 0 {
		w.note(func(p *progress) { p.copiedAt = time.Now() })
	}
	t.committing = append(t.committing, w.apply(batch, bytes))
	t.chunks += len(batch.Chunks)
	return t.committing.awaitCapacity(ctx, w.source.memory)
}

// write commits what the tail has collected, and then stores the source's offsets and the position.
func (w *worker) write(ctx context.Context, t *tail, offsets map[string]replication.TrackingChange, position chunk.Offset) error {
	stores := &replication.MirrorBatch{Epoch: t.batch.Epoch, Next: t.next, Position: position}
	for _, reference := range slices.Sorted(maps.Keys(offsets)) {
		if known, ok := w.offsets[reference]; offsets[reference].Forget || !ok || known != valueOf(offsets[reference]) {
			stores.Offsets = append(stores.Offsets, offsets[reference])
		} else if w.times[reference] != offsets[reference].Use {
			stores.Times = append(stores.Times, offsets[reference])
		}
	}
	w.recordConsumers(ctx, stores.Offsets)
	release, err := w.freeze(ctx)
	if err != nil {
		return err
	}
	defer release()
	if err = w.append(ctx, t); err == nil {
		err = t.committing.awaitAll(ctx)
	}
	if err == nil && (len(stores.Offsets)+len(stores.Times) > 0 || position != 0) {
		err = w.storeOffsets(ctx, stores)
	}
	if err != nil {
		return err
	}
	w.remember(slices.Concat(stores.Offsets, stores.Times))
	w.note(func(p *progress) {
		changes := t.chunks + len(stores.Offsets)
		if changes > 0 || position > p.readTo {
			p.movedAt = time.Now()
			p.failure = nil
		}
		p.next = t.next
		p.readTo = max(p.readTo, t.next, position)
		p.newest = w.newest(t)
		p.changes += uint64(changes)
		p.raised += t.raised
	})
	t.chunks = 0
	t.raised = 0
	t.writtenAt = time.Now()
	return nil
}

// apply hands a batch to the replica.
func (w *worker) apply(b *replication.MirrorBatch, bytes int) *commit {
	c, finish := w.source.memory.beginCommit(bytes)
	if replica, err := w.replica(); err != nil {
		finish(err)
	} else {
		replica.BeginMirror(b, finish)
	}
	return c
}

func (w *worker) remember(changes []replication.TrackingChange) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.offsets) > rememberedMax {
		clear(w.offsets)
		clear(w.times)
	}
	for _, c := range changes {
		w.offsets[c.Reference] = valueOf(c)
		w.times[c.Reference] = c.Use
		if c.Forget {
			delete(w.times, c.Reference)
			delete(w.offsets, c.Reference)
			delete(w.copied.names, c.Reference)
		}
	}
}

// markCaughtUp records that the mirror has all that the source had at a time.
func (w *worker) markCaughtUp(at time.Time) { w.markCaughtUpWith(at, nil) }

// markCaughtUpWith is markCaughtUp for a source that may be a lagging replica.
func (w *worker) markCaughtUpWith(at time.Time, doubt error) {
	w.note(func(p *progress) {
		p.caughtUpAt = at
		p.doubt = doubt
		p.failure = nil
		p.readTo = max(p.readTo, p.end)
	})
}

// sourceBegins tells retention which messages the source no longer has.
func (w *worker) sourceBegins(first chunk.Offset) {
	if replica, err := w.replica(); err == nil {
		replica.SetSourceFirst(first)
	}
}

// compareTimeout bounds the wait for a mirror to catch up.
const compareTimeout = 15 * time.Second

// compare waits until the mirror has all that the source has now.
func (w *worker) compare(ctx context.Context) error {
	if !w.copies() {
		m := w.status()
		return fmt.Errorf("it is %s: %s", m.State, m.Reason)
	}
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, compareTimeout)
	defer cancel()
	wait.Signal(w.hurry)
	for tick := time.Tick(20 * time.Millisecond); ; {
		switch p := w.seen(); {
		case p.caughtUpAt.After(began):
			return p.doubt
		case p.failedAt.After(began) && p.failure != nil:
			return p.failure
		case ctx.Err() != nil:
			return fmt.Errorf("it is still %d offsets behind its source", p.behind())
		}
		<-tick
	}
}

func (p *progress) behind() uint64 {
	return uint64(p.end-min(p.readTo, p.end)) - p.gaps.Between(p.readTo, p.end)
}

// status describes the mirror.
func (w *worker) status() Mirror {
	m := describe(w.stream, w.source != nil)
	p := w.seen()
	m.CaughtUpAt = p.caughtUpAt.UTC()
	m.Behind = p.behind()
	m.RaisedTimestamps = p.raised
	if replica, err := w.replica(); err == nil {
		_, next := replica.Committed()
		m.Next = uint64(max(next, p.next))
	}
	m.Skipped = p.gaps.Between(chunk.Offset(m.First), chunk.Offset(m.Next))
	m.LagSeconds = max(time.Since(cmp.Or(p.caughtUpAt, p.newest, p.started)), 0).Seconds()
	switch {
	case !w.copies():
		return m
	case p.failure != nil:
		m.State = stateAfter(p.failure)
		m.Reason = p.failure.Error()
	case time.Since(p.caughtUpAt) < caughtUpFor:
		m.State = CaughtUp
		m.Reason = admin.ErrorText(p.doubt)
	default:
		m.State = Copying
	}
	m.Stuck = !m.State.stopped() && time.Since(latest(p.started, p.caughtUpAt, p.movedAt)) > stuckAfter
	return m
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// stateAfter returns the state of a mirror whose last attempt has failed with err.
func stateAfter(err error) State {
	if halt, ok := errors.AsType[*haltError](err); ok {
		return haltedState(halt.Halt)
	}
	switch {
	case errors.Is(err, errMissing):
		return Missing
	case errors.Is(err, errHugeChunk):
		return Refused
	case errors.Is(err, admin.ErrSource):
		return Unreachable
	}
	return Copying // the trouble is on this side
}
