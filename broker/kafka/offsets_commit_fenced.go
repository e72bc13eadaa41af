package kafka

import "time"

// fencedTimeMax is Java's default for max.poll.interval.ms, within which an application polls again.
const fencedTimeMax = 5 * time.Minute

// fencedMember is the last member of the consumer protocol that a connection has told of its removal.
//
// That member's positions may be void, as after a restore. A classic client drops them before it joins again. But Java
// now joins in the background, while the application still works on its last records. The application would then commit
// a void position under the new epoch, and the group would skip records.
//
// Java asks for the stored offsets only in poll, after it has dropped its positions. So none of the member's commits is
// stored until the connection has asked for the group's offsets. The time limit is for an application that seeks by itself.
type fencedMember struct {
	group, nonce string
	since        time.Time
}

func (f *fencedMember) note(c *caller) {
	*f = fencedMember{group: c.ref.Group, nonce: c.nonce, since: time.Now()}
}

func (f *fencedMember) noteOffsetFetch(group string) {
	if group == f.group {
		*f = fencedMember{}
	}
}

func (f *fencedMember) isRemembered() bool { return time.Since(f.since) < fencedTimeMax }

func (f *fencedMember) is(c *caller) bool {
	return f.isRemembered() && f.group == c.ref.Group && f.nonce == c.nonce
}
