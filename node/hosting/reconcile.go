package hosting

import (
	"context"
	"errors"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/planner"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// opensMax bounds the replicas that are opened at a time. Each waits for the disk, and a
// new one waits several times.
const opensMax = 32

// run reconciles queued streams until the Host stops.
func (h *Host) run() {
	slots := make(chan struct{}, opensMax)
	for {
		select {
		case <-h.queue.wake:
		case <-h.ctx.Done():
			h.removeUnplaced(h.queue.take())
			return
		}
		list := h.queue.take()
		for at, i := range list {
			if !h.queue.tryAcquire(i) {
				continue
			}
			if s := h.stream(i); h.roster.Placed(s) && h.local.Runs(i) && !h.misnamed(s) && !h.diverged(s) && !h.mayBeginTooEarly(s) && !h.isCleanedByLostMessages(s) {
				h.local.Configure(s) // does not wait for the disk, so it needs no slot
				h.queue.release(i)
				continue
			}
			select {
			case slots <- struct{}{}:
			case <-h.ctx.Done():
				h.queue.release(i)
				h.removeUnplaced(append(list[at:], h.queue.take()...))
				return
			}
			h.work.Go(func() {
				h.reconcile(i)
				h.queue.release(i)
				<-slots
			})
		}
	}
}

// removeUnplaced requests the removals that are still queued at Stop. The replicas carry
// them out when they close.
func (h *Host) removeUnplaced(list []chunk.Incarnation) {
	for _, i := range list {
		if fate, _ := h.fate(i); fate == planner.Removed {
			h.remove(i)
		}
	}
}

// reconcile starts, closes or removes a stream's replica. The caller holds the stream's
// lock, which keeps other goroutines from working on it.
func (h *Host) reconcile(i chunk.Incarnation) {
	switch fate, s := h.fate(i); fate {
	case planner.Runs:
		h.startOrRetry(s)
	case planner.Retired:
		h.retire(i)
	case planner.Removed:
		h.remove(i)
	}
}

func (h *Host) startOrRetry(s *catalog.Stream) {
	i := s.Incarnation
	switch err := h.start(s); {
	case err == nil, errors.Is(err, ErrRegistering):
		h.succeeded(i)
	case h.ctx.Err() == nil:
		if errors.Is(err, segstore.ErrReturning) {
			h.queue.resetDelay(i)
		}
		if h.stopped.record(i, LogName(s.VHost, s.Name), err) {
			h.log.Warn("a replica can't start; it is tried again", "stream", s.Name, "vhost", s.VHost, "error", err)
		}
		h.queue.retry(i)
	}
}

// startFenced starts the replica that a fence asks for. It reads the stream's state under its lock, so
// that a replica never gets an older state after a newer one (rule D1 in replication/PROTOCOL.md).
func (h *Host) startFenced(carried *catalog.Stream) error {
	h.queue.acquire(carried.Incarnation)
	defer h.queue.release(carried.Incarnation)
	h.mu.Lock()
	s, err := h.roster.Fenced(h.view(), carried)
	h.mu.Unlock()
	if err != nil {
		return err
	}
	if err = h.start(s); err == nil {
		h.succeeded(s.Incarnation)
	}
	return err
}

// start opens the replica of an acquired stream, if necessary, and configures it.
func (h *Host) start(s *catalog.Stream) error {
	if h.diverged(s) {
		if err := h.keepApart(s); err != nil {
			return err
		}
	}
	if h.misnamed(s) {
		h.close(s.Incarnation)
		if err := h.local.Store.Rename(LogName(s.VHost, s.Name), s.Incarnation); err != nil {
			return err
		}
	}
	if !h.local.Runs(s.Incarnation) {
		_, err := h.local.Open(s)
		if errors.Is(err, ErrRegistering) {
			h.log.Warn("a replica's files are gone; it is entered anew and filled by its leader", "stream", s.Name, "vhost", s.VHost)
		}
		if err != nil {
			return err
		}
	}
	if h.beginsTooEarly(s) || h.isCleanedByLostMessages(s) {
		if err := h.keepApart(s); err != nil {
			return err
		}
		if _, err := h.local.Open(s); err != nil {
			return err
		}
	}
	h.local.Configure(s)
	return nil
}

// remove deletes a replica with its files.
func (h *Host) remove(i chunk.Incarnation) {
	err := h.dispose(i)
	if _, s := h.fate(i); err == nil && s == nil { // the stream is gone for good, and has not just moved
		err = h.local.Store.PurgeQuarantine(i)
	}
	switch {
	case err == nil:
		h.succeeded(i)
	case h.ctx.Err() == nil:
		h.log.Warn("remove a stream's files; it will be tried again", "stream", i.String(), "error", err)
		h.queue.retry(i)
	}
}

func (h *Host) removeFiles(ctx context.Context, i chunk.Incarnation) error {
	h.removing.Lock()
	defer h.removing.Unlock()
	return h.local.Replicas.Remove(ctx, i)
}

func (h *Host) succeeded(i chunk.Incarnation) {
	h.queue.resetDelay(i)
	h.stopped.forget(i)
}
