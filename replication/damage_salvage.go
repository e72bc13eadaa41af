package replication

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// An operator may continue a stream from a damaged replica (rule A9 in replication/PROTOCOL.md). Remains
// shows what that would keep, and the election's request with Salvage does it. Only the log's damaged end
// is truncated. A damaged segment in the middle stays, because truncating there would lose all the good
// ones after it.

// Remains returns what a recovery could keep of the replica. It changes nothing.
//
// Errors: ErrUnavailable; ErrTrackingUnknown, with Next and Horizon set; ErrClosed; the context's error.
func (r *Replica) Remains(ctx context.Context) (protocol.Remains, error) {
	return Await(ctx, func(done func(protocol.Remains, error)) {
		r.inbox.call(func(err error) {
			var remains protocol.Remains
			if err == nil {
				remains, err = r.damage.remains()
			}
			done(remains, err)
		})
	})
}

func (d *damage) remains() (protocol.Remains, error) {
	c := d.core
	if !c.healthy() || c.run.protocol.Role() == protocol.Stopped {
		return protocol.Remains{}, ErrUnavailable
	}
	out := protocol.Remains{Report: c.run.protocol.Describe(), Next: c.run.log.Next(), Leads: c.epoch}
	switch base := d.damagedBase(); {
	case base != nil:
		out.Tail = tailAt(c.run.log, base.FirstLSN-1)
		out.Next = base.BaseOffset
	case !c.run.log.Tracking().Known():
		return protocol.Remains{Next: out.Next, Horizon: c.run.log.Cleaned().Horizon}, ErrTrackingUnknown
	}
	for _, s := range c.run.log.Segments() {
		if s.Damage != nil && s.FirstLSN <= out.Tail.LSN {
			out.DamagedSegments++
		}
		if s.FirstLSN <= out.Tail.LSN {
			out.Horizon = max(out.Horizon, s.Thinned.Horizon)
		}
	}
	return out, nil
}

func tailAt(log *segstore.Log, n chunk.LSN) chunk.Tail {
	tail := chunk.Tail{LSN: n}
	for _, line := range log.Epochs() {
		if line.LSN <= n {
			tail.Epoch = line.Epoch
		}
	}
	return tail
}

// damagedBase returns the damaged segment that keeps the stored offsets and sequences from being
// rebuilt up to the tail, or nil. A leader needs them (A6), so the damaged segments at the end of such
// a log must go too.
func (d *damage) damagedBase() (first *segstore.SegmentInfo) {
	log := d.core.run.log
	if state := log.Tracking(); state.Known() && state.Last().LSN == log.Tail().LSN {
		return nil
	}
	for _, s := range log.Segments() {
		switch {
		case s.Damage == nil && s.Snapshot.Last.LSN != 0:
			first = nil
		case s.Damage != nil && first == nil:
			first = &s
		}
	}
	return first
}

// salvageAndFence fails the fence if the truncation restarts the replica. The coordinator then asks
// again.
func (n *Node) salvageAndFence(r *Replica, q FenceRequest, answer func(FenceResult)) {
	r.inbox.call(func(err error) {
		if err == nil {
			err = r.damage.salvage(q.Epoch)
		}
		if err != nil {
			answer(FenceResult{Err: err})
			return
		}
		n.BeginFence(FenceRequest{Stream: q.Stream, Epoch: q.Epoch}, answer)
	})
}

// salvage truncates the damaged end, and keeps a copy of its file in quarantine. It does nothing
// for a delayed request from an outdated epoch, because the damage may have appeared after the
// operator agreed to the loss.
func (d *damage) salvage(epoch chunk.Epoch) error {
	c := d.core
	if !c.healthy() {
		return ErrUnavailable
	}
	if p := c.run.protocol; !d.suspect || epoch < p.Promise() || epoch <= p.Tail().Epoch {
		return nil
	}
	d.dropEnd()
	if base := d.damagedBase(); c.failed == nil && base != nil {
		if _, err := c.run.log.DropFrom(base.Damage); err != nil {
			c.fail(err)
		}
		c.fail(fmt.Errorf("%s dropped its damaged chunks for a recovery: %w", c.stream.Name, base.Damage))
	}
	if c.failed != nil {
		return c.failed
	}
	d.suspect = false
	d.unproven = chunk.Tail{}
	d.retention.rollCheck = true // only a sealed segment can be repaired
	c.step(protocol.Input{Kind: protocol.InSalvaged})
	return nil
}
