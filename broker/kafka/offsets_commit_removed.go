package kafka

import (
	"time"

	"github.com/millrace/millrace/cluster/catalog"
)

// fencedTimeMin is Java's default for max.poll.interval.ms, within which an application polls again.
const fencedTimeMin = 5 * time.Minute

// fencedMember is a connection's member of the consumer protocol. It is fenced once it has been told of its removal.
//
// That member's positions may be void, as after a restore. A classic client drops them before it joins again. But Java
// now joins in the background, while the application still works on its last records. The application would then commit
// a void position under the new epoch, and the group would skip records.
//
// Java asks for the stored offsets in its next poll, after it has dropped its positions. Until the connection has done so,
// a commit is stored only if its partition surely has the same log as before the removal. So a plain session timeout
// drops nothing. The time limit is for an application that seeks by itself, and so never asks.
type fencedMember struct {
	group, nonce string
	before       *catalog.State // the view of its last assignment before the removal; nil if this connection told it none
	until        time.Time
}

// noteAssignment takes a view in which the member is in its group.
func (f *fencedMember) noteAssignment(c *caller, view *catalog.State) {
	if !f.isRemembered() {
		*f = fencedMember{group: c.ref.Group, nonce: c.nonce, before: view}
	}
}

func (f *fencedMember) note(c *caller) {
	if f.group != c.ref.Group || f.nonce != c.nonce {
		*f = fencedMember{group: c.ref.Group, nonce: c.nonce}
	}
	f.extend(fencedTimeMin)
}

// noteJoin learns how long the application may take until its next poll, which a join sends as its rebalance timeout.
func (f *fencedMember) noteJoin(c *caller, pollInterval time.Duration) {
	if f.is(c) {
		f.extend(pollInterval)
	}
}

func (f *fencedMember) extend(by time.Duration) {
	if until := time.Now().Add(by); until.After(f.until) {
		f.until = until
	}
}

func (f *fencedMember) noteOffsetFetch(group string) {
	if group == f.group {
		f.until = time.Time{}
	}
}

func (f *fencedMember) isRemembered() bool { return time.Now().Before(f.until) }

func (f *fencedMember) is(c *caller) bool {
	return f.isRemembered() && f.group == c.ref.Group && f.nonce == c.nonce
}

// mayBeVoid reports whether the fenced member's position in a stream can mean other records in this view.
func (f *fencedMember) mayBeVoid(view *catalog.State, vhost, stream string) bool {
	if f.before == nil {
		return true
	}
	then, existed := f.before.Stream(vhost, stream)
	now, exists := view.Stream(vhost, stream)
	return !existed || !exists || !isSameLog(then, now)
}
