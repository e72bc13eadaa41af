package catalog

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/shell"
	"github.com/millrace/millrace/replication/protocol"
)

// These checks come before an operator's change of replicas or nodes. The replication rules
// keep data safe in any case (rules D2, D3 in replication/PROTOCOL.md). The checks explain in
// advance why a change would stall or cost a majority. up tells which nodes answer. They need
// no request to another node. A change that passes them and drops a voter must also pass
// CanShrink, which needs the nodes' reports of lag and damage.

// CanAdd says why a stream can't get a replica on a node now, or nil.
func (s *State) CanAdd(stream *Stream, node protocol.NodeID, up func(protocol.NodeID) bool) error {
	n, ok := s.Node(node)
	switch {
	case !ok:
		return refuse(ErrNodeMissing, "%q", node)
	case stream.replica(node) >= 0:
		return refuse(ErrReplicaExists, "stream %q on %q", stream.Name, node)
	case n.Leaving || n.Draining:
		return refuse(ErrUnsafe, "node %q is being drained; %s first, or take another node", node, shell.Millrace("node undrain", node))
	case !up(node):
		return refuse(ErrUnsafe, "node %q does not answer; start it, or take another node", node)
	}
	if r := stream.moving(); r != nil {
		return r
	}
	if r := stream.majority(up); r != nil {
		return r
	}
	return nil
}

// CanRemove says why a stream's replica on a node can't be removed, or returns nil.
func (s *State) CanRemove(stream *Stream, node protocol.NodeID, up func(protocol.NodeID) bool) error {
	at := stream.replica(node)
	switch {
	case at < 0:
		return refuse(ErrReplicaMissing, "stream %q has none on %q", stream.Name, node)
	case stream.Replicas[at].Leaving:
		return nil // the request is repeated
	case !stream.Replicas[at].Voter:
		return nil // no majority depends on a learner
	}
	if r := stream.majority(up); r != nil {
		return r
	}
	after := stream.Without(node)
	if !slices.ContainsFunc(after.Replicas, func(r Replica) bool { return r.Voter && !r.Leaving }) {
		return refuse(ErrUnsafe, "stream %q would be left without a replica; add one on another node first", stream.Name)
	}
	return s.CanShrink(after, Survey{Up: up})
}

// CanMove says why a replica can't go from one node to another, or nil.
func (s *State) CanMove(stream *Stream, from, to protocol.NodeID, up func(protocol.NodeID) bool) error {
	switch at := stream.replica(from); {
	case at < 0:
		return refuse(ErrReplicaMissing, "stream %q has none on %q", stream.Name, from)
	case stream.Replicas[at].Leaving:
		return refuse(ErrUnsafe, "the replica of %q on %q is already being removed", stream.Name, from)
	}
	return s.CanAdd(stream, to, up)
}

// moving refuses while a replica is joining or leaving. A stream allows one change at a
// time.
func (s *Stream) moving() error {
	list := shell.Millrace("replica list", s.Name).In(s.VHost)
	for _, r := range s.Replicas {
		switch {
		case r.Leaving:
			return refuse(ErrUnsafe, "the replica of %q on %q is being removed; ask again once it is gone (%s)", s.Name, r.Node, list)
		case r.NonVoting || !r.Voter:
			return refuse(ErrUnsafe, "the replica of %q on %q is still catching up; ask again once it is in sync (%s), or remove it", s.Name, r.Node, list)
		}
	}
	return nil
}

// majority refuses if the stream has no live majority, because no change could commit.
func (s *Stream) majority(up func(protocol.NodeID) bool) error {
	voters := 0
	clean := 0
	var missing []string
	for _, r := range s.Replicas {
		if !r.Voter {
			continue
		}
		voters++
		if r.NonVoting || !up(r.Node) {
			missing = append(missing, string(r.Node))
			continue
		}
		clean++
	}
	if 2*clean <= voters {
		return refuse(ErrUnsafe, "of the %d replicas of %q that vote, %d answer; bring %s back first", voters, s.Name, clean, strings.Join(missing, ", "))
	}
	return nil
}

// LearnersMax learners may be catching up on one node at the same time.
const LearnersMax = 8

// MajorityWithout returns an error if raft's voters would have no live majority without a
// node.
func MajorityWithout(voters []protocol.NodeID, node protocol.NodeID, up func(protocol.NodeID) bool) error {
	left := 0
	there := 0
	var missing []protocol.NodeID
	for _, id := range voters {
		if id == node {
			continue
		}
		left++
		if up(id) {
			there++
		} else {
			missing = append(missing, id)
		}
	}
	switch {
	case left == 0:
		return errors.New("it is the only voter on metadata")
	case 2*there <= left:
		slices.Sort(missing)
		return fmt.Errorf("of the %d voters on metadata that are left, %d are here; %v are missing", left, there, missing)
	}
	return nil
}

// LostWithout returns the names of the streams that would be left without a
// majority if a node went, or without any replica that can move.
func (s *State) LostWithout(node protocol.NodeID, up func(protocol.NodeID) bool) []string {
	var names []string
	for stream := range s.Streams() {
		if stream.replica(node) < 0 {
			continue
		}
		voters := 0
		clean := 0
		spare := 0
		for _, r := range stream.Replicas {
			if r.Voter {
				voters++
				if !r.NonVoting && up(r.Node) {
					clean++
					if r.Node != node {
						spare++
					}
				}
			}
		}
		// Replacing a replica needs a majority of the stream's voters. The leaving node counts
		// towards that majority if it is up. If it is down, the others must form one alone.
		if up(node) && 2*clean > voters || !up(node) && 2*spare > voters {
			continue
		}
		names = append(names, stream.Name)
	}
	return names
}
