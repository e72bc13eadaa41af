package catalog

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/replication/protocol"
)

// This file says which copies of a stream are good (voting, in sync and undamaged), and when
// one may go (rule D5 in replication/PROTOCOL.md).
//
// The catalog alone can't say that: a voter may be far behind, or damaged. So each decision
// takes a Survey. Commands and planner.Reconcile ask CanShrink before they mark a replica as leaving.
// That only explains in advance, because a copy can go bad afterwards. The stream's leader
// therefore applies the rule again, before the replica loses its vote and before it loses its files.

// Finding is what the nodes report about one copy. The zero value reports no problem.
type Finding struct {
	Lag     string // why the copy is not known to hold all committed chunks
	Damaged bool
}

// Findings are those of one stream, by node.
type Findings map[protocol.NodeID]Finding

// Lookup returns recent findings about a stream, once its LastCopies are verified. Until then ok
// is false, and the caller asks again later.
type Lookup func(*Stream) (_ Findings, ok bool)

// NoFindings is the Lookup for replicas that report nothing.
func NoFindings(*Stream) (Findings, bool) { return nil, true }

// Survey is what is known about the copies of one stream.
type Survey struct {
	Up       func(protocol.NodeID) bool
	Findings Findings
}

// Flaw says why a copy is not good, or returns "". A good copy counts towards the quorum, holds all
// committed chunks, and has no known damage.
func (v Survey) Flaw(r Replica) string {
	switch found := v.Findings[r.Node]; {
	case r.NonVoting || !r.Voter:
		return "catching up"
	case !v.Up(r.Node):
		return "does not answer"
	case found.Damaged:
		return "damaged"
	default:
		return found.Lag
	}
}

// GoodMajority tells whether most voters among the replicas are good.
func (v Survey) GoodMajority(replicas []Replica) bool {
	voters := 0
	good := 0
	for _, r := range replicas {
		if r.Voter {
			voters++
		}
		if v.Flaw(r) == "" {
			good++
		}
	}
	return 2*good > voters
}

// CanShrink says why a stream can't do without the replicas that are to go, or returns nil. Those
// are its leaving ones, those on leaving nodes, and any beyond its replication factor. A replica
// that is yet to be filled counts as good if a good copy can fill it.
func (s *State) CanShrink(stream *Stream, v Survey) error {
	var flaws []string
	stay := 0
	good := 0
	coming := 0
	source := false
	for _, r := range stream.Replicas {
		flaw := v.Flaw(r)
		source = source || flaw == ""
		switch {
		case r.Leaving:
		case s.Leaving(r.Node):
			if stream.Staying() == 1 || s.hasPlaceFor(stream, v.Up) { // a sole replica waits for a node that can take it
				coming++
			}
		case !r.Voter && v.Up(r.Node):
			coming++
			continue
		case flaw == "":
			stay++
			good++
		default:
			stay++
		}
		if flaw != "" {
			flaws = append(flaws, string(r.Node)+" ("+flaw+")")
		}
	}
	if source {
		good += coming
	}
	if left := min(stay+coming, stream.WantedCopies()); 2*good <= left {
		return refuse(ErrUnsafe, "stream %q would keep %d of its replicas, and too few of them are good: %s; bring these back, repair them, or remove them first",
			stream.Name, left, strings.Join(flaws, ", "))
	}
	return nil
}

// Shrinking applies commands as a dry run. It returns the resulting state, and the streams in it that
// lose a voter.
func (s *State) Shrinking(bodies ...Body) (after *State, streams []*Stream) {
	after = s
	for _, body := range bodies {
		after, _, _ = after.Do(Command{Body: body})
	}
	for stream := range after.Streams() {
		if before, ok := s.Incarnation(stream.Incarnation); ok && after.keeps(stream) < s.keeps(before) {
			streams = append(streams, stream)
		}
	}
	return after, streams
}

// keeps counts the voters that a stream is to keep.
func (s *State) keeps(stream *Stream) (voters int) {
	for _, r := range stream.Replicas {
		if r.Voter && !r.Leaving && !s.Leaving(r.Node) {
			voters++
		}
	}
	return min(voters, stream.WantedCopies())
}

// hasPlaceFor tells whether some node could get another replica of a stream.
func (s *State) hasPlaceFor(stream *Stream, up func(protocol.NodeID) bool) bool {
	for n := range s.Nodes() {
		if !n.Draining && up(n.ID) && stream.replica(n.ID) < 0 {
			return true
		}
	}
	return false
}

// LastCopies returns the voters of which one is to become the stream's only replica. Damage is
// known only once it is read, so these must be verified while others can still repair them.
func (s *State) LastCopies(stream *Stream) []Replica {
	stay := slices.DeleteFunc(slices.Clone(stream.Replicas), func(r Replica) bool { return r.Leaving || s.Leaving(r.Node) })
	if len(stream.Replicas) == 1 || len(stay) > 1 && stream.WantedCopies() > 1 {
		return nil
	}
	return slices.DeleteFunc(stay, func(r Replica) bool { return !r.Voter })
}

// Without returns a copy of the stream whose replica on a node is leaving.
func (s *Stream) Without(node protocol.NodeID) *Stream {
	after := *s
	after.Replicas = slices.Clone(s.Replicas)
	if at := s.replica(node); at >= 0 {
		after.leave(at)
	}
	return &after
}

// KeepsMajority tells whether a majority of the voters is good after a change. The demotion of a
// bad copy passes whenever the stream has such a majority now.
func (s *Stream) KeepsMajority(c *VoterChange, v Survey) bool {
	after := slices.Clone(s.Replicas)
	if at := s.replica(c.Node); at >= 0 {
		after[at].Voter = c.Voter
		after[at].NonVoting = false
	}
	return v.GoodMajority(after)
}
