package stream

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
)

// This file handles a lost permission for a library that has givesUp.
//
// Other clients lose their publishers and subscriptions, get a MetadataUpdate, and retry until the permission is back.
// This library tries once, is refused, and closes the producer or consumer for good. Closing its connection would
// end the same way. So the node ends nothing, and pauses instead:
//
//	a subscription  keeps its position, but gets no messages and can't store offsets
//	a group member  also stops as in a rebalance, leaves its group, and joins it again afterwards (member.reconcile)
//	a publisher     gets "access refused" for each message (publish_refuse.go)
//
// Any other MetadataUpdate would be just as fatal, such as the one for a new leader. So a pause postpones
// every drop to its own end, unless the stream is deleted.
//
//	           lost               granted             after resumeDelay
//	permitted ─────→ forbidden ←───────────→ resuming ─────────────────→ permitted
//	                               lost

// resumeDelay is how long a pause outlasts the missing permission. A member that becomes active asks for its
// offset on another connection, which must have the permission or the new token by then. A named publisher gets this time
// to return to its refused ids.
const resumeDelay = 2 * time.Second

type pauseState uint32

const (
	permitted pauseState = iota
	forbidden
	resuming
)

var errPaused = errors.New("the user has lost a permission, so its client is paused until that is granted again")

// pause is the state of one permission for one streamUse. streamUses.mu guards it, but anyone may read state.
type pause struct {
	state    atomic.Uint32
	resumeAt time.Time // in the state resuming
	dropDue  bool      // a drop was postponed
}

func (p *pause) current() pauseState    { return pauseState(p.state.Load()) }
func (p *pause) enter(state pauseState) { p.state.Store(uint32(state)) }
func (p *pause) inEffect() bool         { return p.current() != permitted }
func (p *pause) forbids() bool          { return p.current() == forbidden }

// follow takes the present permission, and whether anything needs it. It reports whether resumeDelay has just begun.
func (p *pause) follow(allowed, needed bool) (resumes bool) {
	switch {
	case !allowed && needed:
		p.enter(forbidden)
	case allowed && p.forbids():
		p.enter(resuming)
		p.resumeAt = time.Now().Add(resumeDelay)
		return true
	}
	return false
}

// end ends the pause if resumeDelay has passed, and then reports whether it had postponed a drop.
func (p *pause) end() (dropDue bool) {
	if p.current() != resuming || time.Now().Before(p.resumeAt) {
		return false
	}
	p.enter(permitted)
	dropDue = p.dropDue
	p.dropDue = false
	return dropDue
}

// pauseForbidden takes the place of dropForbidden.
func (s *session) pauseForbidden() {
	for _, use := range s.uses.all() {
		s.uses.reviewPauses(use)
		if use.reads.forbids() || use.writes.forbids() {
			s.Warn(errPaused, "stream", use.stream.Name)
		}
	}
}

// reviewPauses begins and ends the pauses of a stream's use. Any goroutine may call it.
func (us *streamUses) reviewPauses(use *streamUse) {
	us.mu.Lock()
	if us.byStream[use.stream.Incarnation] != use {
		us.mu.Unlock()
		return
	}
	us.followPermissionsLocked(use)
	var affected []*subscription
	if use.reads.inEffect() {
		affected = us.subscriptionsLocked(use)
	}
	var due selection
	if use.writes.end() {
		due.publisher = allPublishers.publisher
	}
	if use.reads.end() {
		due.subscription = everything.subscription
	}
	removed := us.removeLocked(use, due)
	us.mu.Unlock()
	us.finishRemoval(use, removed)
	for _, sub := range affected { // both calls ignore a subscription that was removed
		if sub.member != nil {
			sub.member.reconcile()
		}
		us.out.resume(sub)
	}
}

// followPermissionsLocked reads the permissions under the lock, so that an older answer never replaces a newer one.
func (us *streamUses) followPermissionsLocked(use *streamUse) {
	readsResume := use.reads.follow(us.client.May(catalog.Read, use.stream.Name), use.subscriptions > 0)
	writesResume := use.writes.follow(us.client.May(catalog.Write, use.stream.Name), use.publishers > 0)
	if readsResume || writesResume {
		time.AfterFunc(resumeDelay, func() { us.reviewPauses(use) })
	}
}

// postponeLocked notes the part of a drop that must wait for the end of a pause, and returns the rest.
func (us *streamUses) postponeLocked(use *streamUse, which selection) (rest selection) {
	us.followPermissionsLocked(use) // the drop may come before RecheckAccess has heard of the loss
	if use.writes.inEffect() && which.publisher != nil {
		for _, p := range us.publishers {
			if p.use == use && which.publisher(p) {
				p.hasGap.Store(true)
				use.writes.dropDue = true
			}
		}
		which.publisher = nil
	}
	if use.reads.inEffect() && which.subscription != nil {
		for _, sub := range us.subscriptionsLocked(use) {
			if which.subscription(sub) {
				us.out.halt(sub)
				use.reads.dropDue = true
			}
		}
		which.subscription = nil
	}
	return which
}

func (us *streamUses) subscriptionsLocked(use *streamUse) (subs []*subscription) {
	for _, sub := range us.subscriptions {
		if sub.use == use {
			subs = append(subs, sub)
		}
	}
	return subs
}
