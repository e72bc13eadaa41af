package catalog

import "github.com/millrace/millrace/replication/protocol"

// MarkOutdated records that a node runs on an earlier copy of its data directory. Its replicas may
// lack what they have acknowledged, so they become non-voting (rule D1 in replication/PROTOCOL.md).
//
// A replica keeps its vote if the stream's other voting replicas are no majority without it. That
// is safe, because every election then needs all of them, so the newest log wins. It also lets a
// cluster start, in any order, after all its nodes were restored from copies.
type MarkOutdated struct {
	ID protocol.NodeID `json:"id"`
}

func (*MarkOutdated) kind() string { return "node.outdated" }

func (c *MarkOutdated) apply(e *edit) []Outcome {
	if !e.member(c.ID) {
		return singleResult(refuse(ErrNodeMissing, "%q", c.ID))
	}
	before := e.State
	for _, d := range before.deleted.all() {
		e.outdateCopy(*d, c.ID)
	}
	for old := range before.Streams() {
		at := old.replica(c.ID)
		if at < 0 {
			continue
		}
		s, _ := e.modify(old.Incarnation)
		if old.needsVote(at) {
			s.unsettle() // this voter must not lead without the others (A8)
		} else {
			s.setNonVoting(at)
		}
		e.putStream(s)
	}
	return singleResult(nil)
}

// outdateCopy applies MarkOutdated to a node's copy of a deleted stream.
func (e *edit) outdateCopy(d Deleted, node protocol.NodeID) {
	switch s := *d.Stream; {
	case len(d.Counting()) > d.Quorum():
		e.loseCopy(d, node)
	case s.replica(node) >= 0:
		s.unsettle()
		d.Stream = &s
		e.putDeleted(&d)
	}
}

// needsVote tells whether a replica is voting, and the other voting replicas are no quorum without it.
func (s *Stream) needsVote(at int) bool {
	counting := 0
	for _, r := range s.Replicas {
		if r.Voter && !r.NonVoting {
			counting++
		}
	}
	r := s.Replicas[at]
	return r.Voter && !r.NonVoting && counting <= s.Configuration().Quorum()
}
