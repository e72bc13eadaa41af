package replication

import (
	"fmt"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

// This file keeps a leader from deleting by outdated limits (rule E5 in replication/PROTOCOL.md).
//
// A leader that is cut off or frozen keeps its epoch and its settings, while the stream's owner may lengthen the limits.
// What that leader deletes is gone for good, because all replicas adopt its log start once it leads again. So a deletion
// takes three steps:
//
//  1. The leader finds what is due, and notes its limits.
//  2. A majority of the replicas confirms its epoch, and then a majority of the metadata confirms the limits.
//  3. The leader deletes what it found in step 1, and no more.
//
// Asking first and deciding afterwards would not do. The process can freeze after the answer, and would then apply the
// old limits to messages that expired only after the change. The replicas alone can't confirm the limits, because a leader
// may have its majority and yet lag behind the metadata; a single replica always has its majority.
//
// No step writes, so nodes whose disks are all full still free them.

// limits are the settings that decide what a leader deletes.
type limits struct {
	bytes, localBytes int64
	age, localAge     time.Duration
	bytesCap, ageCap  bool
	atLeast           bool
	trim              retention.Trim
	restored          chunk.Timestamp

	restoring, mirror, saved bool
}

func (s *Settings) limits() limits {
	return limits{
		bytes: s.RetainBytes, localBytes: s.LocalBytes, age: s.RetainAge, localAge: s.LocalAge, bytesCap: s.BytesCap, ageCap: s.AgeCap,
		atLeast: s.RetainAtLeast, trim: s.Trim, restored: s.Restored, restoring: s.Restoring, mirror: s.Mirror, saved: s.Floor != nil,
	}
}

// confirmation is a deletion in step 2.
type confirmation struct {
	deletion
	limits limits
	runs   []retentionQuery // they wait for step 3

	answered bool
	current  limits // by the metadata
	err      error
}

// confirm begins step 2. A single replica without metadata has its answer when confirm returns.
func (r *retainer) confirm(d deletion) *confirmation {
	c := r.core
	asked := &confirmation{deletion: d, limits: c.stream.Settings.limits()}
	finish := func(current Settings, err error) {
		asked.answered = true
		asked.current = current.limits()
		if err != nil {
			asked.err = fmt.Errorf("%w: %w", ErrUnconfirmed, err)
		}
	}
	r.confirmEpoch(func(err error) {
		if err != nil {
			finish(Settings{}, err)
			return
		}
		c.currentSettings(finish)
	})
	return asked
}

// currentSettings answers, inside an iteration, with the settings that a quorum of the metadata has. Without metadata, it answers
// at once with the replica's own.
func (c *core) currentSettings(answer func(Settings, error)) {
	ask := c.node.config.CurrentSettings
	if ask == nil {
		answer(c.stream.Settings, nil)
		return
	}
	ask(c.stream.Incarnation, func(s Settings, err error) {
		c.inbox.do(func() { answer(s, err) })
	})
}

// settle does step 3 if the answer has come. It reports whether it has carried the deletion out.
func (r *retainer) settle() (done bool) {
	asked := r.asked
	if asked == nil || !asked.answered {
		return false
	}
	r.asked = nil
	outdated := asked.limits != asked.current || asked.limits != r.core.stream.Settings.limits()
	switch {
	case asked.err != nil:
		r.answer(asked.runs, asked.err)
	case outdated: // the new settings bring another check
		r.runs = append(asked.runs, r.runs...)
	default:
		r.carryOut(asked.deletion)
		r.answer(asked.runs, nil)
		return true
	}
	return false
}

// failRuns answers the queries that wait for a deletion.
func (r *retainer) failRuns(err error) {
	if r.asked != nil {
		r.answer(r.asked.runs, err)
		r.asked.runs = nil
	}
	r.answer(r.runs, err)
	r.runs = nil
}

// failRunsWithoutMajority keeps queries from piling up behind a confirmation that waits for the followers' return.
func (r *retainer) failRunsWithoutMajority() {
	if r.asked == nil || len(r.asked.runs)+len(r.runs) == 0 {
		return
	}
	if leader, leads := r.core.run.protocol.Leading(); leads && !leader.InReach() {
		r.failRuns(fmt.Errorf("%w: most of the stream's replicas don't answer", ErrUnconfirmed))
	}
}
