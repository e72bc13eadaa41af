package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/wire"
)

// relayTurn is a relay's work on one input partition, from the group's assignment to its end.
type relayTurn struct {
	via       *Consumer
	name      string // of the publisher
	publisher *Client
	routes    *routes
	timelines []int64 // of routes.Partitions

	// Only the partition's handler uses these.
	fields    relayFields
	unused    unusedPartitions
	redoUntil uint64 // the input's end when the turn began; 0 unless it is a redo
}

// beginTurn implements BatchOptions.beginTurn.
func (r *relay) beginTurn(ctx context.Context, via *Consumer, partition string, stored uint64) (from uint64, err error) {
	t := &relayTurn{via: via, name: r.publisherName(partition)}
	own := r.client.options
	t.publisher, err = Open(ctx, r.client.Config(), Options{Reference: t.name, StableIDs: true, Patience: relayTimeout, Compression: own.Compression, Log: own.Log})
	if err == nil {
		if from, err = r.resume(ctx, t, partition, stored); err == nil {
			r.turns.Store(partition, t)
			return from, nil
		}
		t.close()
	}
	if errors.Is(err, ErrRelayUnsafe) || errors.Is(err, ErrName) || ctx.Err() != nil {
		return 0, &callbackError{err}
	}
	if Code(err) == wire.CodeStreamDoesNotExist {
		return 0, fmt.Errorf("relay to %q: %w; restore or create the stream, and start the relay again", r.output, err)
	}
	own.Log.Warn("the relay can't resume and will try again", "stream", partition, "consumer", r.group, "error", err)
	via.leave(errTurnOver)
	pause(ctx, pauseLongest)
	return 0, errTurnOver
}

var errTurnOver = errors.New("the relay has given up the partition")

// resume carries out planTurn.
func (r *relay) resume(ctx context.Context, t *relayTurn, partition string, stored uint64) (from uint64, err error) {
	s := relayState{partition: partition, group: r.group, acceptEarlierLoss: r.options.AcceptEarlierLoss, stored: stored}
	if t.routes, err = r.pinnedRoutes(ctx); err != nil {
		return 0, err
	}
	if s.record, err = r.record.read(ctx, t.name); err != nil {
		return 0, err
	}
	if err := t.inspect(ctx, &s); err != nil {
		return 0, err
	}
	if !s.record.knowsName() {
		if err := r.checkRecipe(ctx, partition, t.routes.Partitions, s.highest > 0); err != nil {
			return 0, err
		}
	}
	t.unused = unusedAmong(t.publisher.reported)
	if err := t.findComplete(ctx, r.record, &s); err != nil {
		return 0, err
	}
	plan, err := planTurn(s)
	if err != nil {
		return 0, err
	}
	log := r.client.options.Log.With("stream", partition, "consumer", r.group, "offset", plan.from)
	if !s.record.knowsName() && s.highest > 0 {
		log.Warn("the output has results of the relay's publisher name that the group has no record of; if another group uses that name, results are dropped as duplicates", "publisher", t.name)
	}
	if err := r.record.write(ctx, t.name, s.record, plan.record); err != nil {
		return 0, err
	}
	t.fields = plan.record
	t.timelines = s.outputs
	if plan.record.start != s.record.start {
		log.Warn("the relay's publisher name is new, so it stores no results for the inputs up to the group's stored offset")
	}
	if plan.from < stored {
		log.Warn("the relay goes back, because its output may have lost results")
		if _, _, err := t.via.conn.storeAndQuery(ctx, r.group, partition, plan.from); err != nil {
			return 0, err
		}
	}
	if !plan.redo {
		return plan.from, nil
	}
	t.redoUntil = max(s.kept.to, stored)
	return plan.from, t.noteRedo(ctx, r.record, progressAt(plan.from, false))
}

// inspect asks for the state of both ends. From then on, the publisher notices a loss of the ids that it has seen.
func (t *relayTurn) inspect(ctx context.Context, s *relayState) (err error) {
	c := t.publisher
	if s.outputs, s.outputForked, err = c.timelinesOf(ctx, t.routes.Partitions); err != nil {
		return err
	}
	if c.reported, err = c.lastIDs(ctx, t.routes); err != nil {
		return err
	}
	if again, _, err := c.timelinesOf(ctx, t.routes.Partitions); err != nil || !slices.Equal(again, s.outputs) {
		return cmp.Or(err, errOutputChanged)
	}
	ids := slices.Collect(maps.Values(c.reported))
	s.lowest = slices.Min(ids)
	s.highest = slices.Max(ids)
	stats, err := t.via.conn.Stats(ctx, s.partition)
	s.input = timelineIn(stats)
	s.kept = boundsIn(stats)
	s.gapEnd = uint64(stats[wire.StatGapEnd])
	return err
}

// noteRedo records the progress of a redo, or its end.
func (t *relayTurn) noteRedo(ctx context.Context, record relayRecord, progress redoProgress) error {
	old := t.fields
	if progress.next() < t.redoUntil {
		t.fields.redo = max(old.redo, progress)
		return record.swap(ctx, t.name+old.redoName(), uint64(old.redo), uint64(t.fields.redo))
	}
	t.redoUntil = 0
	t.fields.output = old.output.with(t.timelines)
	return record.write(ctx, t.name, old, t.fields)
}

func (r *relay) endTurn(partition string) {
	if t, found := r.turns.LoadAndDelete(partition); found {
		t.(*relayTurn).close()
	}
}

// close does not wait for confirms, because the next turn repeats an unfinished batch.
func (t *relayTurn) close() {
	t.publisher.end()
	_ = t.publisher.Close() // the batches have reported their failures
}
