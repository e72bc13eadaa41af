package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/wire"
)

// Checkpoint is a position that an application keeps in its own database; see BatchOptions.Resume. The
// zero value means that it has none, so BatchOptions.Start applies.
type Checkpoint struct {
	// Next is the Offset of the last finished message, plus one.
	Next uint64
	// Timestamp is that message's. Without it, ErrCheckpoint covers only a position beyond the stream's end.
	Timestamp time.Time
}

var errCheckpointBehind = errors.New("the application has lost results, as after a restore of its database")

// Unsaved returns the messages of a batch that the checkpoint does not cover. Call it with the handler's context, in the
// transaction that has locked and read the checkpoint. The handler must save a checkpoint for every batch.
//
// It fails if the checkpoint has gone back, because saving the batch would skip the messages in between. Return
// that error from the handler. With BatchOptions.Retry, the consumer then calls Resume again.
func (c Checkpoint) Unsaved(ctx context.Context, batch []Message) ([]Message, error) {
	switch call := runningCall(ctx); {
	case call == nil:
		return nil, errors.New("Checkpoint.Unsaved needs the context of a running handler")
	case c.Next < call.checkpoint:
		return nil, fmt.Errorf("the checkpoint has gone back from offset %d to %d: %w", call.checkpoint, c.Next, errCheckpointBehind)
	}
	return slices.DeleteFunc(slices.Clone(batch), func(m Message) bool { return m.Offset < c.Next }), nil
}

// ErrCheckpoint means that a Checkpoint would skip new messages, because the stream reuses its offsets.
var ErrCheckpoint = errors.New("the stream was created again, or restored without an offset gap")

// timestampSlack exceeds the span of the chunks that a broker delivers under one timestamp.
const timestampSlack = time.Second

// verifyCheckpoint fails if the stream ends before the checkpoint, or has newer messages before it. It relies on
// timestamps that never fall, which only Millrace promises.
func (c *Conn) verifyCheckpoint(ctx context.Context, stream string, saved Checkpoint) error {
	if saved.Next == 0 || !c.Server.extended() {
		return nil
	}
	switch stats, err := c.Stats(ctx, stream); {
	case err != nil:
		return err
	case stats[wire.StatMirror] == 1: // it may still catch up
		return nil
	case saved.Next <= uint64(stats[wire.StatGapEnd]): // the new messages follow the gap
		return nil
	}
	newer := wire.OffsetSpec{Type: wire.OffsetNext}
	if !saved.Timestamp.IsZero() {
		newer = wire.FromTimestamp(saved.Timestamp.Add(timestampSlack).UnixMilli())
	}
	switch unseen, err := c.ResolveOffset(ctx, stream, newer); {
	case Code(err) == wire.CodeNoOffset:
		return nil
	case err != nil:
		return err
	case unseen < saved.Next:
		return fmt.Errorf("the checkpoint of %q is at offset %d, but new messages begin at %d or earlier: %w; delete the checkpoint, or move it back", stream, saved.Next, unseen, ErrCheckpoint)
	}
	return nil
}
