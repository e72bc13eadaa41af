package catalog

import "slices"

// ResumeTag has the node store the offsets of a user's AMQP consumers that send no arguments.
const ResumeTag = "resume"

// addsResumeTag reports whether a command gives a user that tag. Nodes before Release06 store it, but would let the
// user's consumers skip messages. Only the proposer checks this, because their logs may have the tag already.
func (s *State) addsResumeTag(body Body) bool {
	change, ok := body.(userChange)
	if !ok {
		return false
	}
	name, after := change.user(s)
	before, exists := s.User(name)
	had := exists && slices.Contains(before.Tags, ResumeTag)
	return !had && slices.Contains(after.Tags, ResumeTag)
}
