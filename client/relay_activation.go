package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/wire"
)

// relayActivation is a relay's work on one input partition, from the group's assignment to its end.
type relayActivation struct {
	via       *Consumer
	name      string // of the publisher
	publisher *Client
	routes    *routes
	timelines []int64 // of routes.Partitions

	checkpoint atomic.Pointer[relayCheckpoint] // the next one to be written

	// Only the partition's handler uses these.
	fields    relayFields
	last      []uint64 // the highest id that each of routes.Partitions has reported or confirmed
	redoUntil uint64   // the input's end when the activation began; 0 unless it is a redo
}

// beginActivation implements BatchOptions.beginActivation.
func (r *relay) beginActivation(ctx context.Context, via *Consumer, partition string, stored uint64) (from uint64, err error) {
	t := &relayActivation{via: via, name: r.publisherName(partition)}
	own := r.client.options
	cfg := r.client.cfg
	cfg.shared = &r.shared
	t.publisher = newClient(cfg, Options{Reference: t.name, StableIDs: true, Patience: relayTimeout, Compression: own.Compression, StoreKeys: own.StoreKeys, Log: own.Log})
	t.publisher.streamsOnly = true
	if from, err = r.resume(ctx, t, partition, stored); err == nil {
		r.activations.Store(partition, t)
		return from, nil
	}
	t.close()
	if errors.Is(err, ErrRelayUnsafe) || errors.Is(err, ErrName) || ctx.Err() != nil {
		return 0, &callbackError{err}
	}
	if Code(err) == wire.CodeStreamDoesNotExist {
		return 0, fmt.Errorf("relay to %q: %w; restore or create the stream, and start the relay again", r.output, err)
	}
	own.Log.Warn("the relay can't resume and will try again", "stream", partition, "consumer", r.group, "error", err)
	via.leave(errActivationOver)
	wait.Sleep(ctx, pauseLongest)
	return 0, errActivationOver
}

var errActivationOver = errors.New("the relay has given up the partition")

// resume carries out planActivation.
func (r *relay) resume(ctx context.Context, t *relayActivation, partition string, stored uint64) (from uint64, err error) {
	s := relayState{vhost: r.client.cfg.VirtualHost, partition: partition, group: r.group, acceptEarlierLoss: r.options.AcceptEarlierLoss, stored: stored}
	if err := r.inspectOutput(ctx, t, &s); err != nil {
		return 0, err
	}
	stats, err := t.via.conn.Stats(ctx, partition)
	if err != nil {
		return 0, err
	}
	s.input = timelineIn(stats)
	s.kept = boundsIn(stats)
	s.gapEnd = uint64(stats[wire.StatGapEnd])
	var checkpoint *relayCheckpoint
	if s.mayLackResults() && s.outputContinues() {
		if checkpoint, s.baseline, err = r.checkpoints.newest(ctx, r.record, checkpointKey{publisher: t.name, input: s.record.input}); err != nil {
			return 0, err
		}
		now, err := t.measureBaseline(ctx, s.baseline.names())
		if err != nil {
			return 0, err
		}
		s.earlierLoss = s.baseline.lostSince(now, t.last)
		s.possibleLoss = s.baseline.lostSince(now, make([]uint64, len(t.last)))
	}
	s.complete, s.emptied = checkpoint.compare(t.last)
	s.looksIntact = checkpoint.heldBy(t.last) && s.earlierLoss.empty()
	plan, err := planActivation(s)
	if err != nil {
		return 0, err
	}
	log := r.client.options.Log.With("stream", partition, "consumer", r.group, "offset", plan.from)
	plan.warn(log, &s, t.name)
	t.fields = plan.record
	t.timelines = s.outputs
	if t.fields.firstInput() > 0 { // an earlier prefix may have results
		t.guardFirstResults()
	}
	t.reached(plan.from)
	if plan.needsBaseline(&s) {
		if err := r.writeBaseline(ctx, t, partition); err != nil {
			return 0, err
		}
	}
	if err := r.record.add(ctx, t.checkpoint.Load().encode()); err != nil { // first, because a new fieldInput voids the earlier ones
		return 0, err
	}
	if err := r.record.write(ctx, t.name, s.record, plan.record); err != nil {
		return 0, err
	}
	if plan.from < stored {
		warnUnless(s.looksIntact, log, "the relay goes back, because its output may have lost results")
	}
	if plan.from != stored {
		if _, _, err := t.via.conn.storeAndQuery(ctx, r.group, partition, plan.from); err != nil {
			return 0, err
		}
	}
	if !plan.redo {
		return plan.from, nil
	}
	t.redoUntil = max(s.kept.to, stored, plan.from)
	return plan.from, t.noteRedo(ctx, r.record, progressAt(plan.from, false))
}

// warn names the inputs whose results the activation may not store exactly once (W3).
func (p relayPlan) warn(log *slog.Logger, s *relayState, publisher string) {
	if !s.record.knowsName() && s.highest > 0 {
		log.Warn("the output has results of the relay's publisher name that the group has no record of; if another group uses that name, results are dropped as duplicates, and if the output has grown, those of repeated inputs may be stored twice", "publisher", publisher)
	}
	if p.record.start != s.record.start {
		log.Warn("the relay's publisher name is new, so it stores no results for the inputs up to the group's stored offset")
	}
	start := s.record.firstInput()
	if p.redo && !s.earlierLoss.empty() {
		log.Warn("the relay goes on without some results of an earlier prefix; to get them back, set the stored offset to before the first of these inputs, and choose a new prefix", "first", s.earlierLoss.first, "last", s.earlierLoss.next-1)
	} else if p.redo && s.lowest < start {
		checked := s.baseline.names()
		warnUnless(s.looksIntact && len(checked) > 0, log, "the relay can check an earlier prefix's results only if its record names that prefix; others are complete unless the output went back to before the change", "prefix_began_at", start, "checked", checked)
	}
	if p.redo && s.possibleLoss != s.earlierLoss {
		log.Warn("the output has no id of an earlier publisher name, so the relay assumes that the name was deleted; if it was not, and a worker of release 0.8 or earlier has run since the recovery, results of these inputs may be lost", "first", s.possibleLoss.first, "last", s.possibleLoss.next-1)
	}
	if s.stored < start {
		log.Warn("the relay skips these inputs, because its prefix began after them; that is expected after a crash or a restore, but a replay needs a new RelayOptions.Prefix", "first", s.stored, "last", start-1)
	}
	if next := max(s.stored, start); next < s.highest { // lost offsets and a deliberate rewind look the same
		warnUnless(s.looksIntact, log, "the output has later results, so it may drop those of these inputs as duplicates; that is expected after a crash or a restore, but a replay needs a new RelayOptions.Prefix", "first", next, "last", s.highest-1)
	}
}

// warnUnless logs a routine event as information. A failover that needs no person would otherwise warn for each partition.
func warnUnless(routine bool, log *slog.Logger, text string, args ...any) {
	if routine {
		log.Info(text, args...)
	} else {
		log.Warn(text, args...)
	}
}

// An activation begins with requests about every output partition, and the broker gives it a minute. If hundreds of activations shared
// a slow broker, all would miss that minute, again and again. So few ask at once, and only while half of it is left.
const (
	inspectionsMax    = 16
	inspectionWaitMax = 30 * time.Second
)

var errActivationsQueued = errors.New("other partitions are still starting")

// inspectOutput asks for the state of the output and the record. From then on, the publisher notices a loss of the ids
// that it has seen. It must not wait for the input's partition, which would hold up the others.
func (r *relay) inspectOutput(ctx context.Context, t *relayActivation, s *relayState) (err error) {
	select {
	case r.inspecting <- struct{}{}:
		defer func() { <-r.inspecting }()
	case <-time.After(inspectionWaitMax):
		return errActivationsQueued
	case <-ctx.Done():
		return ctx.Err()
	}
	if t.routes, err = r.pinnedRoutes(ctx); err != nil {
		return err
	}
	if s.record, err = r.record.read(ctx, t.name); err != nil {
		return err
	}
	c := t.publisher
	if s.outputs, s.outputForked, err = c.timelinesOf(ctx, t.routes.Partitions); err != nil {
		return err
	}
	if t.last, err = c.sequences(ctx, relayTimeout, t.name, t.routes.Partitions); err != nil {
		return err
	}
	if again, _, err := c.timelinesOf(ctx, t.routes.Partitions); err != nil || !slices.Equal(again, s.outputs) {
		return cmp.Or(err, errOutputChanged)
	}
	for i, partition := range t.routes.Partitions {
		c.reported[partition] = t.last[i]
	}
	s.lowest = slices.Min(t.last)
	s.highest = slices.Max(t.last)
	if s.record.knowsName() {
		return nil
	}
	return r.checkRecipe(ctx, s.partition, t.routes.Partitions, s.highest > 0)
}

// noteRedo records the progress of a redo, or its end.
func (t *relayActivation) noteRedo(ctx context.Context, record relayRecord, progress redoProgress) error {
	old := t.fields
	if progress.next() < t.redoUntil {
		t.fields.redo = max(old.redo, progress)
		return record.swap(ctx, t.name+old.redoName(), uint64(old.redo), uint64(t.fields.redo))
	}
	t.redoUntil = 0
	t.fields.output = old.output.with(t.timelines)
	return record.write(ctx, t.name, old, t.fields)
}

func (r *relay) endActivation(partition string) {
	found, ok := r.activations.LoadAndDelete(partition)
	if !ok {
		return
	}
	t := found.(*relayActivation)
	t.close()
	ctx, cancel := context.WithTimeout(context.Background(), lastCheckpointTimeout)
	defer cancel()
	_ = r.record.add(ctx, t.checkpoint.Load().encode()) // the earlier ones stay true
}

// close does not wait for confirms, because the next activation repeats an unfinished batch.
func (t *relayActivation) close() {
	t.publisher.end()
	_ = t.publisher.Close() // the batches have reported their failures
}
