package catalog

import (
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// A stream's voters are settled once its leader has committed a chunk of its own epoch, and a
// majority of them holds the commit (rule D3 in replication/PROTOCOL.md). An even number of voters
// then confirms with one more copy than an election needs. So one of two can lead after the other
// has lost its data (A8), and a deleted stream can lose a voter although its quorum falls
// (Deleted.without). The catalog does not record that an odd number is settled, because nothing
// would follow from it.

// Settlement names a configuration that its leader has called settled.
type Settlement struct {
	Stream  chunk.Incarnation      `json:"stream"`
	Epoch   chunk.Epoch            `json:"epoch"`
	Version protocol.ConfigVersion `json:"version"`
}

// SettleVoters sets Stream.Settled for many streams independently.
type SettleVoters struct {
	Streams []Settlement `json:"streams"`
}

func (*SettleVoters) kind() string { return "voters.settle" }

func (c *SettleVoters) apply(e *edit) []Outcome {
	out := make([]Outcome, len(c.Streams))
	for i, x := range c.Streams {
		s, r := e.modify(x.Stream)
		switch {
		case r != nil:
			out[i].Refusal = r
		case !s.Settles(x):
			out[i].Refusal = refuse(ErrUnsettled, "stream %q is not led with an even number of voters at version %d in epoch %d", s.Name, x.Version, x.Epoch)
		case !s.Settled:
			s.Settled = true
			e.putStream(s)
		}
	}
	return out
}

// Settles tells whether SettleVoters would accept x.
func (s *Stream) Settles(x Settlement) bool {
	voters, _ := countVoters(s.Replicas)
	return voters%2 == 0 && s.Led() && x.Epoch == s.Epoch && x.Version == s.ConfigVersion
}

// paired tells whether there are two voters, each of which holds every committed chunk unless it is
// marked NonVoting (A8).
func (s *Stream) paired() bool {
	voters, _ := countVoters(s.Replicas)
	return s.Settled && voters == 2
}

// unsettle records that a voter may lack committed chunks. The new version refuses a late
// SettleVoters, and makes the leader say again when its voters are settled.
func (s *Stream) unsettle() {
	s.Settled = false
	s.ConfigVersion++
}
