package saving

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/topicconfig"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file uploads a cleaned log again, as a new generation of parts. Its rounds take turns with the ordinary ones, which
// go on adding to the present generation. The catalog hears nothing until the new one has a restore point, so a new
// leader simply starts over.
//
// The cleaner goes on meanwhile, because a long upload must not delay erasure on the disk. So the generation checks
// itself like any other copy; see chunk.Cleaned. Only if the cleaner has overtaken it does the next attempt pause that.

// generation is one that is being uploaded.
type generation struct {
	// first is where its parts begin, and last the last one of those that the bucket has without a gap.
	first chunk.Offset
	last  layout.Part
	// cleaned may include chunks that were read, but not uploaded. That only makes its checks stricter.
	cleaned chunk.Cleaned
}

var (
	// errThinned means that the parts can't continue with the log's next chunk. They may hold values whose tombstones
	// have expired in that chunk, and the messages that it has lost would be missing from restores of their time.
	errThinned = errors.New("the cleaner has removed messages that the bucket lacks")
	// errCopying means that the log is a copy that has not reached its horizons yet.
	errCopying = errors.New("the stream is a copy of a compacted one, and lacks keys until it has caught up")
)

// admitPublished accepts the chunks that may be added to the present generation.
func admitPublished(c *Chunk) error {
	if c.Thinned() {
		return errThinned
	}
	return nil
}

func (g *generation) admit(c *Chunk) error {
	if !g.cleaned.Admits(c.Start(), c.Thin.Purge) {
		return fmt.Errorf("offset %d: %w", c.Start(), chunk.ErrTombstonePurged)
	}
	g.cleaned.Add(c.Start(), c.Records, c.Thin)
	return nil
}

// stuck reports whether only a new generation can save the stream.
func (e *epochState) stuck(stored *catalog.Stored) bool {
	metThinned := e.thinnedIn != nil && *e.thinnedIn == stored.Generation
	return metThinned || stored.First < stored.Thinning.Horizon && stored.Next < stored.Thinning.Horizon // after a resume
}

// whyRenew returns why the stream needs rounds for a new generation, or "".
func (e *epochState) whyRenew(c *Config, s *catalog.Stream, log *layout.Cleaning) string {
	view := c.Metadata.View()
	switch {
	case s.Restoring() || view.Bucket() == nil:
		return ""
	case e.stuck(&s.Stored):
		return errThinned.Error()
	case e.next != nil && e.next.last.Generation.Compare(s.Stored.Generation) > 0:
		return "its upload has begun"
	case !log.Thinning.Exceeds(s.Stored.Thinning) && s.Stored.Damaged == nil: // spares most calls the parsing of the configs
		return ""
	}
	hasDeadline := s.Cleaned() && topicconfig.CleaningOf(s.Kafka.Map()).HasDeadline()
	return layout.WhyNewGeneration(view, s, log, hasDeadline, uint64(c.PartBytes/remainderShare))
}

// renew is a round for a new generation. It switches to that if it reaches the end of the log.
func (r *round) renew(ctx context.Context) (err error) {
	stored := &r.stream.Stored
	why := r.whyRenew(r.config, r.stream, new(r.log.Cleaning()))
	switch tiered := r.restorePoint.First > stored.First; {
	case why == "":
		return nil
	case tiered && r.stuck(stored):
		return r.halt(ctx, "the log has compacted messages that can't follow the tiered ones; make a new copy of the stream")
	case tiered:
		r.next = nil
		return errMoved
	}
	if err := r.compare(ctx); err != nil {
		return err
	}
	if r.overtaken {
		resume := r.log.PauseCleaner(ctx)
		// The pause lasts until the next round has its own. It ends by itself, so a failing bucket can't hold the cleaner.
		defer func() {
			if err != nil || r.saved {
				resume()
			} else {
				time.AfterFunc(r.config.Interval, resume)
			}
		}()
	}
	r.beginGeneration(why)
	g := r.next
	var parts catalog.NewParts
	remainder, err := r.putParts(ctx, g.last, &parts)
	if parts.Next != 0 {
		g.last.Next = parts.Next
		g.last.Digest = parts.Digest
		g.last.Totals = parts.Totals
	}
	switch {
	case errors.Is(err, chunk.ErrTombstonePurged):
		r.next = nil
		again := r.overtaken
		r.overtaken = true
		if again {
			return err
		}
		return errAgain
	case err != nil || remainder == nil:
		return err
	case !g.cleaned.Consistent(r.restorePoint.Next):
		return errCopying
	}
	return r.switchGeneration(ctx, remainder)
}

// beginGeneration sets r.next, unless an earlier round has begun one that can go on.
func (r *round) beginGeneration(why string) {
	stored := &r.stream.Stored
	if g := r.next; g != nil && g.last.Generation.Compare(stored.Generation) > 0 && g.last.Next >= stored.First {
		return
	}
	r.clock = max(r.clock+1, r.bucket.ClockMillis)
	id := catalog.Generation{Epoch: r.epoch, ClockMillis: r.clock}
	r.next = &generation{first: stored.First, last: layout.Part{Stream: r.incarnation, Generation: id, Next: stored.First, Epoch: r.epoch}}
	r.config.Logger.Info("a stream is uploaded again, as a new generation", "stream", r.stream.Name, "vhost", r.stream.VHost, "reason", why)
}

// switchGeneration writes the first restore point of the new generation, whose parts have all messages, and records both.
func (r *round) switchGeneration(ctx context.Context, end *file) error {
	g := r.next
	step := catalog.StoreStep{
		Stream: r.incarnation, Epoch: r.epoch, Switch: true, Generation: g.last.Generation, Thinning: layout.ThinningOf(g.cleaned),
		Parts:        catalog.NewParts{From: g.first, Next: g.last.Next, Digest: r.restorePoint.Digest, Totals: g.last.Totals},
		RestorePoint: r.describePoint(),
	}
	step.RestorePoint.From = g.last.Next
	if err := r.putRestorePoint(ctx, end, step.Thinning.Horizon, &step.RestorePoint); err != nil {
		return err
	}
	if err := r.record(ctx, step); err != nil {
		return err
	}
	r.next = nil
	r.overtaken = false
	r.saved = true
	r.mayHaveUnknownPoint = false
	return nil
}
