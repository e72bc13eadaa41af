package kafka

import "time"

// fencedTimeMin is Java's default for max.poll.interval.ms, within which an application polls again.
const fencedTimeMin = 5 * time.Minute

// fencedMember is the last member of the consumer protocol that a connection has told of its removal.
//
// That member's positions may be void, as after a restore. A classic client drops them before it joins again. But Java
// now joins in the background, while the application still works on its last records. The application would then commit
// a void position under the new epoch, and the group would skip records.
//
// Java asks for the stored offsets in its next poll, after it has dropped its positions. So none of the member's commits is
// stored until the connection has asked for the group's offsets. The time limit is for an application that seeks by itself.
type fencedMember struct {
	group, nonce string
	until        time.Time
}

func (f *fencedMember) note(c *caller) {
	*f = fencedMember{group: c.ref.Group, nonce: c.nonce, until: time.Now().Add(fencedTimeMin)}
}

// noteJoin learns how long the application may take until its next poll, which a join sends as its rebalance timeout.
func (f *fencedMember) noteJoin(c *caller, pollInterval time.Duration) {
	if until := time.Now().Add(pollInterval); f.is(c) && until.After(f.until) {
		f.until = until
	}
}

func (f *fencedMember) noteOffsetFetch(group string) {
	if group == f.group {
		*f = fencedMember{}
	}
}

func (f *fencedMember) isRemembered() bool { return time.Now().Before(f.until) }

func (f *fencedMember) is(c *caller) bool {
	return f.isRemembered() && f.group == c.ref.Group && f.nonce == c.nonce
}
