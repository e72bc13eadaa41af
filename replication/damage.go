package replication

import (
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
)

// damage decides what a damaged (corrupt or missing) segment means for the replica (rule A7
// in replication/PROTOCOL.md).
//
// Damage at or below the known commit affects only that segment, and a peer can repair it. Above
// the commit, no other replica need have the same chunks, so this one cannot prove what it has
// acknowledged. It becomes non-voting: it counts towards no majority until a leader has refilled
// its log.
type damage struct {
	core      *core
	retention *retainer

	unproven chunk.Tail // how far the log was durable when the replica became non-voting
	suspect  bool       // segments above the known commit may be damaged
}

// assessRecovery handles the damage that opening the log has found.
func (d *damage) assessRecovery(found segstore.Recovery) {
	u := d.core.run
	d.suspect = false
	if found.NonVoting == journal.NonVotingDamaged {
		d.setNonVoting(chunk.Tail{Epoch: found.Tail.Epoch, LSN: found.Mark})
	} else if u.log.Integrity.DamagedAbove(u.log.Commit()) != nil {
		d.setNonVoting(u.protocol.Durable()) // a sealed file is missing or has the wrong length
	}
}

// assess handles damage that was found during a run, the time from one opening of the log to
// the next. Damage above the commit ends the run, because a leader with such damage could
// neither serve its followers nor commit.
func (d *damage) assess() {
	c := d.core
	if c.failed != nil || c.stopped != 0 || d.suspect {
		return
	}
	if err := c.run.log.Err(); errors.Is(err, segstore.ErrGone) || errors.Is(err, segstore.ErrPoisoned) {
		c.fail(err)
		return
	}
	commit, _ := c.run.protocol.Commit()
	found := c.run.log.Integrity.DamagedAbove(commit)
	if found == nil {
		d.retention.request() // only a sealed segment can be fetched from a peer, or replaced by the bucket's parts
		return
	}
	d.setNonVoting(c.run.protocol.Durable())
	c.fail(fmt.Errorf("%s is quarantined, with damage above its known commit %d: %w", c.stream.Name, commit, found))
}

// endsUnit tells whether a leader should begin a retention unit because the newest one is damaged, and no
// other voter has a copy. An operator's trim is then the only way past the damage, and it never deletes
// the newest unit (E4).
func (d *damage) endsUnit() bool {
	u := d.core.run
	leader, leads := u.protocol.Leading()
	if !leads || slices.ContainsFunc(leader.Peers(), func(p protocol.Progress) bool { return !p.Member.Learner }) {
		return false
	}
	damaged := false
	used := false
	for _, s := range slices.Backward(u.log.Segments()) {
		damaged = damaged || s.Damage != nil
		used = used || s.Records > 0
		if s.UnitStart {
			break
		}
	}
	return damaged && used
}

func (d *damage) setNonVoting(durable chunk.Tail) {
	if d.unproven.Compare(durable) < 0 {
		d.unproven = durable
	}
	d.suspect = true
	d.core.step(protocol.Input{Kind: protocol.InDamaged, Tail: d.unproven})
}

// dropIfLed truncates the log at the damage once a leader has opened a session. A damaged replica
// accepts a session only after the metadata has listed it as non-voting. A majority elected that
// leader without this replica, so the leader has every committed chunk. Until then nothing is
// truncated: a stream's only replica keeps its damage until an operator accepts the loss.
func (d *damage) dropIfLed() {
	if !d.core.healthy() {
		return
	}
	if follower, ok := d.core.run.protocol.Following(); ok && follower.Opened() {
		d.dropEnd()
		d.dropUnproven()
	}
}

// dropEnd truncates the damaged end that recovery has found.
func (d *damage) dropEnd() {
	c := d.core
	if !errors.Is(c.run.log.Err(), segstore.ErrDamaged) {
		return
	}
	found, err := c.run.log.DropDamaged()
	if err == nil && found.Tail != c.run.protocol.Tail() {
		// The previous segment, which recovery had not read, is damaged too.
		// The protocol must not continue from a tail that no longer exists.
		err = fmt.Errorf("%s has lost more than the end of its log: %w", c.stream.Name, segstore.ErrDamaged)
	}
	if err != nil {
		c.fail(err)
	}
}

// dropUnproven truncates the log at damage between the known commit and an intact end. A truncation
// ends the run, because its protocol knows of chunks that are gone.
func (d *damage) dropUnproven() {
	c := d.core
	if !d.suspect || c.failed != nil || c.run.log.Err() != nil {
		return
	}
	commit, _ := c.run.protocol.Commit()
	found, err := c.run.log.Integrity.CheckAbove(commit)
	switch {
	case err != nil:
		c.fail(err)
	case found == nil:
		d.suspect = false
	default:
		if _, err := c.run.log.DropFrom(found); err != nil {
			c.fail(err)
			return
		}
		c.fail(fmt.Errorf("%s dropped its damaged chunks and will get them from its leader: %w", c.stream.Name, found))
	}
}
