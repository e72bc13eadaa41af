package catalog

import (
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// Pair names a configuration with two voters that its leader has called settled.
type Pair struct {
	Stream  chunk.Incarnation      `json:"stream"`
	Epoch   chunk.Epoch            `json:"epoch"`
	Version protocol.ConfigVersion `json:"version"`
}

// PairVoters sets Stream.Paired for many streams independently. From then on each of the two
// voters holds every committed chunk, so one can lead after the other has lost its data (A8).
type PairVoters struct {
	Streams []Pair `json:"streams"`
}

func (*PairVoters) kind() string { return "voters.pair" }

func (c *PairVoters) apply(e *edit) []Outcome {
	out := make([]Outcome, len(c.Streams))
	for i, p := range c.Streams {
		s, r := e.modify(p.Stream)
		switch {
		case r != nil:
			out[i].Refusal = r
		case !s.pairable(p):
			out[i].Refusal = refuse(ErrUnsettled, "version %d of stream %q in epoch %d is not a current pair", p.Version, s.Name, p.Epoch)
		case !s.Paired:
			s.Paired = true
			e.putStream(s)
		}
	}
	return out
}

func (s *Stream) pairable(p Pair) bool {
	voters, _ := count(s.Replicas)
	return voters == 2 && s.Led() && p.Epoch == s.Epoch && p.Version == s.ConfigVersion
}

// Pairings builds the command that records settled pairs. A leader says only once that its voters
// are settled, so the caller must queue the proposals in asked again if the command fails.
func Pairings(view *State, list []Proposal) (body *PairVoters, asked []Proposal) {
	body = &PairVoters{}
	for _, x := range list {
		p := Pair{x.Stream, x.epoch, x.version}
		if s, ok := view.Incarnation(x.Stream); ok && x.Kind == protocol.ProposeSettled && !s.Paired && s.pairable(p) {
			body.Streams = append(body.Streams, p)
			asked = append(asked, x)
		}
	}
	return body, asked
}
