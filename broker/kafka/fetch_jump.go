package kafka

import (
	"sync/atomic"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// A cursor skips offsets that have no messages. If retention has deleted them, the client must get "out of range", and
// apply its auto.offset.reset. But an offset gap never had messages, and a reset to the latest offset would then skip
// all that follow it. Only the leader knows where the stream begins, tiered storage included.

// jump is the check of one range of offsets without messages.
type jump struct {
	from, to chunk.Offset
	err      error // valid once done is set
	done     atomic.Bool
}

// checkJump says whether the reader may go on at an offset. Until it is checked, the caller must wait to be woken.
func (r *reader) checkJump(to chunk.Offset) (checked bool, err error) {
	if last := r.jump; last != nil {
		if !last.done.Load() {
			return false, nil
		}
		if same := last.from == r.next && last.to == to; same || last.err != nil {
			return true, last.err
		}
	}
	j := &jump{from: r.next, to: to}
	r.jump = j
	r.tasks.Go(func() {
		j.err = (&leaders{client: r.client}).ask(r.stream, func(leader *route.Target) error { return j.check(r.client, r.relay, leader) })
		j.done.Store(true)
		r.cursor.Wake()
	})
	return false, nil
}

func (j *jump) check(c *broker.Client, relay *route.Relay, leader *route.Target) error {
	first, _, err := confirmedRange(leader)
	switch gaps := leader.Stream.Gaps; {
	case err != nil:
		return err
	case tracking.Expired(j.from, first, gaps) > 0:
		return errOutOfRange
	case j.isExpiredHere(relay, gaps):
		return route.ErrUnavailable
	case tracking.Expired(j.from, j.to, gaps) > 0:
		c.Lost("a consumer skips messages that were accepted as lost", "stream", leader.Stream.Name, "from", j.from, "to", j.to)
	}
	return nil
}

// isExpiredHere reports whether the retention of this node's replica is a moment ahead of the leader's.
func (j *jump) isExpiredHere(relay *route.Relay, gaps chunk.Holes) bool {
	start, err := relay.Attach(segstore.Spec{Kind: segstore.First})
	if err != nil {
		return true // in doubt, the client must not skip
	}
	defer start.Close()
	return tracking.Expired(j.from, start.Offset(), gaps) > 0
}
