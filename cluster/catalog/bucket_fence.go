package catalog

// This file closes a cluster that has learned of its takeover. mirrors_sites.go has the rules for all replaced sites.

// ErrFenced is the refusal of a cluster that has learned of its takeover. It is an ErrMoved.
var ErrFenced error = fencedRefusal

var fencedRefusal = refuse(ErrMoved, "another cluster has taken over this one's bucket; use that cluster; millrace status says how to reuse this one")

// Fenced reports whether the cluster refuses all publishers, because it has learned of its takeover.
func (s *State) Fenced() bool { return s.bucket != nil && s.bucket.Fenced }

// fenceStreams makes all streams follow Bucket.Fenced. The new epoch ends the publishers' sessions, even on a leader that
// has not seen this command.
func (e *edit) fenceStreams() {
	before := e.State
	for old := range before.Streams() {
		if old.Fenced == e.Fenced() {
			continue
		}
		s := *old
		s.Fenced = e.Fenced()
		if s.Fenced && !s.Mirrored() && !s.Restoring() {
			s.endPublishers()
		}
		e.putStream(&s)
	}
}

// endPublishers starts a new epoch, whose election prefers the present leader's node.
func (s *Stream) endPublishers() {
	s.Preferred = s.place()
	s.Epoch++
	s.Leader = Leader{}
}
