package kafka

import (
	"sync/atomic"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// A cursor skips offsets that have no messages in the replica that it reads. The cause of such a
// jump decides what the reader tells the client:
//
//	retention has deleted the messages on the leader     "out of range"
//	retention has deleted them only in this replica      a temporary error
//	an operator has accepted them as lost                nothing, but the node logs it
//	it is an offset gap that no chunk shows              nothing
//
// An offset gap is a range that the stream has skipped on purpose, as after a restore, a recovery
// or a forced promotion. Usually it causes no jump, because the next chunk starts where the gap
// begins (Header.Start). The catalog lists these gaps too, so that a check does not count their
// offsets as messages.
//
// "Out of range" makes the client apply its auto.offset.reset, as it expects after retention. But
// for the other causes, a reset to the latest offset would skip all records that follow the jump.
// Only the leader knows where the stream begins, tiered storage included, so each jump asks it.

// jump is the check of one range of offsets without messages.
type jump struct {
	from, to chunk.Offset // the reader is at from, and would go on at to
	err      error        // valid once done is set
	done     atomic.Bool
}

// checkJump says whether the reader may go on at an offset. It never waits: the first call for a
// range starts the check in the background, and checked is false until that has ended. The caller
// must stay where it is, and call again once the cursor is woken. If checked is true, a nil error
// lets it pass, and any other ends the reader.
//
// A reader runs one check at a time. The end of its range can move meanwhile, as when retention
// deletes more. A check that has passed says nothing about the added offsets, so it is repeated.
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
		j.err = (&leaders{client: r.client}).ask(r.stream, func(leader *route.Target) error { return j.check(r.client, r.consumerLog, leader) })
		j.done.Store(true)
		r.cursor.Wake()
	})
	return false, nil
}

// check finds the cause, in the order of the table above, because one jump may have several.
// tracking.Expired counts the offsets between two positions that are not in a gap.
func (j *jump) check(c *broker.Client, consumerLog *route.ConsumerLog, leader *route.Target) error {
	first, _, err := confirmedRange(leader)
	switch gaps := leader.Stream.Gaps; {
	case err != nil:
		return err
	case tracking.Expired(j.from, first, gaps) > 0:
		return errOutOfRange
	case j.isExpiredHere(consumerLog, gaps):
		return route.ErrUnavailable
	case tracking.Expired(j.from, j.to, gaps) > 0:
		c.Lost("a consumer skips messages that were accepted as lost", "stream", leader.Stream.Name, "from", j.from, "to", j.to)
	}
	return nil
}

// isExpiredHere reports whether retention is a moment ahead of the leader's in the replica that
// this node reads. The records still exist then, so the client must neither skip them nor reset its
// offset. It tries again, until it gets them or the leader has deleted them too.
func (j *jump) isExpiredHere(consumerLog *route.ConsumerLog, gaps chunk.Holes) bool {
	start, err := consumerLog.Attach(segstore.Spec{Kind: segstore.First})
	if err != nil {
		return true // in doubt, the client must not skip
	}
	defer start.Close()
	return tracking.Expired(j.from, start.Offset(), gaps) > 0
}
