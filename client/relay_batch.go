package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// handle is a relay's BatchHandler. If an input fails, it finishes those before it, so that an operator can skip just that one.
func (r *relay) handle(ctx context.Context, batch []Message) error {
	found, ok := r.activations.Load(batch[0].Stream)
	if !ok {
		return errActivationOver
	}
	t := found.(*relayActivation)
	progress := progressAt(batch[len(batch)-1].Offset+1, false)
	var sends []sentResult
	var failure error
	for i, m := range batch {
		sent, err := r.sendResult(ctx, t, m)
		if err != nil {
			progress = progressAt(m.Offset, true)
			failure = &partialError{done: i, err: err}
			break
		}
		sends = append(sends, sent...)
	}
	for _, sent := range sends {
		if err := sent.Wait(ctx); err != nil {
			return err
		}
		t.last[sent.partition] = max(t.last[sent.partition], sent.id)
	}
	t.reached(progress.next())
	if t.redoUntil > 0 {
		if err := t.noteRedo(ctx, r.record, progress); err != nil {
			t.via.leave(errActivationOver) // the next activation reads the record again
			return err
		}
	}
	return failure
}

// sentResult is a result on its way to one partition.
type sentResult struct {
	*Confirmation
	partition int // an index into the activation's routes
	id        uint64
}

// sendResult calls the relay's function, and sends its result.
func (r *relay) sendResult(ctx context.Context, t *relayActivation, input Message) (sends []sentResult, _ error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	result, err := r.transform(ctx, input.clone()) // a retry must not see what the function has changed
	if err != nil || result == nil {
		return nil, err
	}
	m := *result
	m.PublishingID = input.Offset + 1
	streams, err := t.publisher.route(ctx, t.routes, m.RoutingKey)
	if err != nil {
		return nil, err
	}
	for _, stream := range streams {
		partition := slices.Index(t.routes.Partitions, stream)
		if partition < 0 {
			continue
		}
		sent, err := t.publisher.Send(ctx, stream, m)
		if errors.Is(err, ErrTooLarge) && r.options.Oversized != "" {
			return sends, r.client.DeadLetter(ctx, r.options.Oversized, input, err)
		}
		if err != nil {
			return nil, err
		}
		sends = append(sends, sentResult{Confirmation: sent, partition: partition, id: m.PublishingID})
	}
	if len(sends) == 0 {
		return nil, fmt.Errorf("%w: the key %q is bound to %q, which the output did not have at its first run; choose a new RelayOptions.Prefix", ErrRelayUnsafe, m.RoutingKey, streams[0])
	}
	return sends, nil
}

// clone copies a consumed message.
func (m *Message) clone() Message {
	own := messageOf(m.Stream, Record{Message: m.Raw})
	own.Offset = m.Offset
	own.Timestamp = m.Timestamp
	return own
}
