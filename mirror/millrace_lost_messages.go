package mirror

import (
	"cmp"
	"context"
	"errors"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// A mirror skips the tiered messages that its source has accepted as lost, and never goes back for them. If the
// objects return to the source's bucket, a promotion would leave those messages behind.

// countSkipped returns how many more messages the source can serve than the mirror holds. The mirror must
// begin at or before the source's extent, and end with it. It reads messages only if the counts differ.
func (w *worker) countSkipped(ctx context.Context, there *archive.Extent) (uint64, error) {
	replica, err := w.replica()
	if err != nil {
		return 0, err
	}
	// Count is too high where tiered messages have offset gaps that the metadata does not list.
	// That can only make the mirror seem to lack messages, and the exact count below then decides.
	earlier := replica.Count(replica.First(), there.First)
	if replica.Stats().Messages >= earlier+there.Messages() {
		return 0, nil
	}
	if earlier, err = countBefore(ctx, replica, there.First); err != nil {
		return 0, err
	}
	missing, err := w.source.countMissing(ctx, w.stream.Name, there)
	wanted := earlier + there.Messages()
	return wanted - min(wanted, replica.Stats().Messages+missing), err
}

// countBefore counts a replica's messages before an offset by reading them.
func countBefore(ctx context.Context, replica *replication.Replica, end chunk.Offset) (count uint64, _ error) {
	reader, err := replica.Attach(segstore.Spec{Kind: segstore.First})
	if err != nil {
		return 0, err
	}
	defer reader.Close()
	reader.KeepPacked() // the headers are enough
	reader.Done = ctx.Done()
	commit, _ := replica.Committed()
	for reader.Offset() < end {
		view, ok, err := reader.Next(commit)
		if err := cmp.Or(err, ctx.Err()); err != nil || !ok {
			return 0, cmp.Or(err, admin.ErrNotLed)
		}
		count += chunk.Holes{{To: end}}.Between(view.Header.BaseOffset, view.Header.Next())
		view.Release()
	}
	return count, nil
}

// countMissing counts the offsets that the source has accepted as lost, and still can't serve. It asks for them,
// because the source notices that objects have returned only at its next check of the bucket.
func (s *source) countMissing(ctx context.Context, name string, e *archive.Extent) (missing uint64, _ error) {
	stream, err := s.lookUp(ctx, name)
	if err != nil {
		return 0, err
	}
	for _, lost := range stream.Lost {
		from := max(lost.From, e.First)
		to := min(lost.To, e.Next)
		missing += chunk.Holes{lost}.Between(from, to) - stream.Gaps.Between(from, to)
		err := s.chunks(ctx, stream.Incarnation, from, to, func(chunks []archive.Chunk) error {
			for i := range chunks {
				missing -= chunk.Holes{{From: from, To: to}}.Between(chunks[i].BaseOffset, chunks[i].Next())
			}
			return nil
		})
		if err != nil && !errors.Is(err, errNoChunks) { // no chunk follows a loss at the stream's end
			return 0, err
		}
	}
	return missing, nil
}
