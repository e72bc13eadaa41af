package mirror

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// inspection is the step of a promotion in which a mirror's leader collects the states for a streamAudit.
type inspection struct {
	Ask        bool // the source is worth asking
	LiftMaxAge bool
	MayDefer   bool         `json:",omitempty"` // see promotion.mayDefer
	Trimmed    chunk.Offset // the source has trimmed the messages before it
	// Rehearsing asks only for the differences in stored offsets that copying will not end.
	Rehearsing bool `json:",omitempty"`

	// TakesTrims means that the mirror gets the trims of its source.
	TakesTrims bool `json:",omitempty"`
	Findings   findingList
	CaughtUpAt time.Time `json:"LevelAt"`
}

// serveInspection lets all streams of a forced promotion share one wait for the source.
func (s *Service) serveInspection(r *admin.Request) (any, error) {
	hasty, cancel := context.WithTimeout(r.Context(), forcedTimeout)
	defer cancel()
	return s.atLeader(func(w *worker, ctx context.Context, m mirrorState) (mirrorState, error) {
		asking := ctx
		if m.Force {
			asking = hasty
		}
		if m.Inspection == nil {
			return m, fmt.Errorf("%w: it asks for no inspection", admin.ErrBadBody)
		}
		err := w.inspect(ctx, asking, &m)
		return m, err
	})(r)
}

// inspect audits one mirror. It records in m the findings, and whether the promotion lifts max-age. The context
// asking bounds only the requests to the source.
func (w *worker) inspect(ctx, asking context.Context, m *mirrorState) (err error) {
	in := m.Inspection
	a := &streamAudit{stream: w.current(), liftMaxAge: in.LiftMaxAge, asked: in.Ask && w.copies(), fromRabbit: w.source != nil && w.source.rabbit != nil}
	a.trimmed = in.Trimmed
	a.mayDefer = in.MayDefer
	a.rehearsing = in.Rehearsing
	a.noGap = m.NoGap
	if m.Force && a.asked {
		a.asked = w.compare(asking) == nil
	}
	if !a.asked && (m.Force || in.Ask) {
		w.lacks(a)
	}
	if err := w.readOwn(ctx, a); err != nil {
		return err
	}
	if a.asked {
		there, err := w.readSource(asking, a)
		switch {
		case err == nil:
			a.there = there
		case m.Force:
			a.asked = false
			a.add(Noted, KindUnknown, qualifiedNameOf(w.stream), "its start and its stored offsets were not compared: %v", err)
		default:
			return err
		}
	}
	if m.Starts, err = w.planStarts(ctx, a, m); err != nil {
		return err
	}
	in.CaughtUpAt = w.seen().caughtUpAt
	in.Findings, m.Lift = a.run()
	m.Defer = a.defers()
	return nil
}

// lacks says what the last comparison has left uncopied.
func (w *worker) lacks(a *streamAudit) {
	switch m, at := w.status(), qualifiedNameOf(w.stream); {
	case w.stream.Mirror.Demoted && w.stream.Mirror.Switched:
		a.add(Noted, KindUnknown, at, "a switch has handed it to another site, so it lacks the messages which that site has taken")
	case w.stream.Mirror.Demoted:
		a.add(Noted, KindUnknown, at, "it was demoted here, so it continues without an offset gap; if another site has taken messages since, their offsets are used again")
	case m.State == Detached:
		a.add(Noted, KindUnknown, at, "it has no feed, so it was not compared with a source")
	case m.State.stopped():
		a.add(Refuses, KindMessages, at, "it is %s: %s", m.State, m.Reason)
	case m.Behind > 0:
		a.add(Refuses, KindMessages, at, "it lacks at least %s of its source, and its stored offsets may be older", counted(m.Behind, "offset"))
	case m.CaughtUpAt.IsZero():
		a.add(Refuses, KindMessages, at, "its leader has never seen it caught up, so it may lack any later message or stored offset")
	}
}

// readOwn fills in the mirror's side, and the source's offsets that the worker has copied last.
func (w *worker) readOwn(ctx context.Context, a *streamAudit) error {
	release, err := w.freeze(ctx)
	if err != nil {
		return err
	}
	defer release()
	replica, end, err := w.readEnd(ctx)
	if err != nil {
		return err
	}
	tracked, err := await(ctx, replica.BeginTracked)
	if err != nil {
		return err
	}
	a.here = logState{next: end.Next, offsets: storedOffsets{}}
	a.horizon = end.Cleaned.Horizon
	for _, o := range slices.Concat(end.Offsets, tracked.Starts) {
		a.here.offsets[o.Name] = o.Offset
	}
	w.mu.Lock()
	a.copied = w.offsets.withoutMetadata()
	w.mu.Unlock()
	a.there.offsets = a.copied
	now, err := forecast(ctx, replica, a.stream)
	if err != nil {
		return err
	}
	lifted, err := forecast(ctx, replica, a.stream.With(catalog.RetentionChange{MaxAge: new("")}))
	if err != nil {
		return err
	}
	a.here.first = now.First
	a.going = goingOf(now.Units)
	a.goingLifted = goingOf(lifted.Units)
	return nil
}

// forecast asks what a stream's limits delete once it is promoted.
func forecast(ctx context.Context, replica *replication.Replica, s *catalog.Stream) (*replication.RetentionReport, error) {
	limits := s.Retention()
	seconds, _ := catalog.ParseAge(limits.MaxAge) // the catalog has checked it
	age := min(time.Duration(seconds), math.MaxInt64/time.Second) * time.Second
	query := replication.RetentionQuery{Promoted: true, Bytes: &limits.MaxLengthBytes, AtLeast: limits.BytesFloor, Age: &age}
	return await(ctx, func(done func(*replication.RetentionReport, error)) { replica.Retention(query, done) })
}

// await is replication.Await, limited to commitTimeout.
func await[T any](ctx context.Context, begin func(done func(T, error))) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	value, err := replication.Await(ctx, begin)
	if err != nil && errors.Is(err, context.Cause(ctx)) {
		err = fmt.Errorf("wait for the mirror's replicas: %w", ctx.Err())
	}
	return value, err
}

// readSource asks for the source's side. RabbitMQ answers only for the consumer and publisher
// names that the mirror knows.
func (w *worker) readSource(ctx context.Context, a *streamAudit) (there logState, err error) {
	name := w.stream.Name
	if !a.fromRabbit {
		point, err := w.source.restorePointByName(ctx, name)
		if err != nil {
			return there, err
		}
		there = logState{first: point.Description.First, next: point.Description.Next, offsets: storedOffsets{}}
		there.starts = backup.StartsOf(point.Description.Starts)
		for _, o := range point.Offsets {
			there.offsets[o.ConsumerName] = o.Offset
		}
		if a.here.first <= there.first && a.here.next == there.next && a.horizon == 0 { // two cleaners leave different counts
			a.skipped, err = w.countSkipped(ctx, &point.Description.Extent)
		}
		return there, err
	}
	there.next = w.seen().end
	if a.here.first > 0 {
		if there.first, err = w.source.firstOffset(ctx, name); err != nil {
			return there, err
		}
	}
	known := maps.Clone(a.there.offsets)
	maps.Copy(known, a.here.offsets)
	there.offsets, err = w.source.rabbit.storedOffsets(ctx, name, known)
	return there, err
}

func (p *pool) storedOffsets(ctx context.Context, stream string, known storedOffsets) (storedOffsets, error) {
	conn, err := p.leader(ctx, stream)
	if err != nil {
		return nil, err
	}
	defer p.release(conn)
	there := storedOffsets{}
	for consumerName := range known {
		offset, err := whileReceiving(ctx, conn, func(ctx context.Context) (uint64, error) { return conn.QueryOffset(ctx, consumerName, stream) })
		if err == nil {
			there[consumerName] = chunk.Offset(offset)
		} else if client.Code(err) != wire.CodeNoOffset {
			return nil, p.failed(conn, err)
		}
	}
	return there, nil
}
