package catalog

import (
	"iter"

	"github.com/millrace/millrace/replication/protocol"
)

// Leaderships yields each node that leads streams, with their digest. It needs no walk of the streams.
func (s *State) Leaderships() iter.Seq2[protocol.NodeID, protocol.Leaderships] {
	return s.leaderships.all()
}

// Unserved yields the streams that have no leader, or are being restored. It needs no walk of the others.
func (s *State) Unserved() iter.Seq[*Stream] {
	return func(yield func(*Stream) bool) {
		for i := range s.unserved.all() {
			if stream, _ := s.streams.get(i); !yield(stream) {
				return
			}
		}
	}
}

// countLeader adds a stream to leaderships and unserved, or removes it if sign is −1.
func (e *edit) countLeader(s *Stream, sign int) {
	if s.Led() {
		digest, _ := e.leaderships.get(s.Leader.Node)
		if digest = digest.With(s.Incarnation, s.Epoch, sign); digest == 0 {
			e.leaderships = e.leaderships.remove(s.Leader.Node)
		} else {
			e.leaderships = e.leaderships.put(s.Leader.Node, digest)
		}
	}
	switch isServed := s.Led() && !s.Restoring(); {
	case isServed:
	case sign > 0:
		e.unserved = e.unserved.put(s.Incarnation, struct{}{})
	default:
		e.unserved = e.unserved.remove(s.Incarnation)
	}
}
