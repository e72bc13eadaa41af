package hosting

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/planner"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
)

func (h *Host) fate(i chunk.Incarnation) (planner.Fate, *catalog.Stream) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.roster.Fate(h.view(), i)
}

// retire closes the replica of a deleted stream and leaves its files. The caller holds the
// stream's lock in the queue. A follower first runs on for a moment, so that the
// leader can commit the last stored offsets.
func (h *Host) retire(i chunk.Incarnation) {
	if replica, runs := h.local.Replicas.Replica(i); runs && replica.ElectionState().Leads == 0 {
		h.mu.RLock()
		deleted := h.started.Add(time.Duration(h.roster.DeletedAt(i)) * time.Millisecond)
		h.mu.RUnlock()
		if wait := time.Until(deleted.Add(replication.RetireWithin)); wait > 0 {
			time.AfterFunc(wait, func() { h.queue.add(i) })
			return
		}
	}
	h.close(i)
	h.succeeded(i)
}

// close stops the replica of an acquired stream. A failure costs nothing that was confirmed.
func (h *Host) close(i chunk.Incarnation) {
	if err := h.local.Replicas.Retire(h.ctx, i); err != nil && h.ctx.Err() == nil {
		h.log.Warn("a deleted stream did not close cleanly", "stream", i.String(), "error", err)
	}
}

// misnamed reports whether the stream was undeleted under a name that its folder lacks.
func (h *Host) misnamed(s *catalog.Stream) bool {
	return h.local.Store.Misnamed(LogName(s.VHost, s.Name), s.Incarnation)
}

// ErrUndeleted means that the files of a deleted stream are in use again.
var ErrUndeleted = errors.New("the stream was undeleted")

// Discard removes the files of a deleted stream without asking the metadata. The journal
// remembers the replica, so after an undelete it rejoins as non-voting instead of voting
// with an empty log (rule D1 in replication/PROTOCOL.md).
func (h *Host) Discard(d catalog.Deletion) error {
	h.queue.acquire(d.Stream)
	defer h.queue.release(d.Stream)
	state, _ := h.local.Store.Journal().State(d.Stream)
	if fate, _ := h.fate(d.Stream); fate == planner.Runs || state.Promise > d.Epoch {
		return ErrUndeleted // an election can reach the replica before this node's catalog shows the undelete
	}
	h.close(d.Stream)
	if err := context.Cause(h.ctx); err != nil {
		return err
	}
	return h.local.Store.Discard(d.Stream)
}

// erasePoll is how often Erase looks whether this node has heard of a deletion.
const erasePoll = 10 * time.Millisecond

// Erase returns once no file of this node holds a message of the given streams. The metadata must
// have deleted them for good.
func (h *Host) Erase(ctx context.Context, streams []chunk.Incarnation) error {
	for _, i := range streams {
		for _, s := h.fate(i); s != nil; _, s = h.fate(i) {
			if !wait.Sleep(ctx, erasePoll) {
				return fmt.Errorf("the node has not heard of the deletion: %w", context.Cause(ctx))
			}
		}
		h.queue.acquire(i)
		err := h.removeFiles(ctx, i)
		h.queue.release(i)
		if err != nil {
			return err
		}
	}
	return errors.Join(h.local.Store.PurgeQuarantine(streams...), h.local.Store.Erase(ctx))
}
