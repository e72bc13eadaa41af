package node

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
)

// sparingMin is the smallest number of voters that keeps a majority without one of them.
const sparingMin = 3

// stopSituation is the cluster as the stopping node sees it.
type stopSituation struct {
	self          protocol.NodeID
	view          *catalog.State
	up            func(protocol.NodeID) bool
	leadsMetadata bool
}

// needed returns why the others can't do without this node yet, or "". It ignores majorities
// that always need this node, because waiting can't help them.
func (s stopSituation) needed(check admin.StopCheck) string {
	if check.Metadata != "" && len(slices.Collect(s.view.Nodes())) >= sparingMin {
		return "metadata: " + check.Metadata
	}
	endangered := len(check.Streams)
	for stream := range s.view.Streams() {
		if voters := stream.Voters(); len(voters) < sparingMin && slices.Contains(voters, s.self) {
			endangered--
		}
	}
	if endangered > 0 {
		return fmt.Sprintf("%d of its streams would lose quorum; millrace check quorum names them", endangered)
	}
	return ""
}

// leading returns what this node still has to hand over, or "". A stream without a leader
// counts too, because its election may need this node's vote.
func (s stopSituation) leading() string {
	for stream := range s.view.Streams() {
		if (!stream.Led() || stream.Leader.Node == s.self) && s.movable(stream) {
			return "streams are changing their leader"
		}
	}
	if s.leadsMetadata && s.hasHeir() {
		return "it leads the metadata"
	}
	return ""
}

// movable reports whether this node can help to elect another leader for a stream.
func (s stopSituation) movable(stream *catalog.Stream) bool {
	var live []protocol.NodeID
	for _, r := range stream.Replicas {
		if r.Voter && !r.NonVoting && s.up(r.Node) {
			live = append(live, r.Node)
		}
	}
	return len(live) >= stream.Configuration().Quorum() && slices.Contains(live, s.self) && slices.ContainsFunc(live, s.isHeir)
}

// isHeir reports whether a node can take over from this one.
func (s stopSituation) isHeir(id protocol.NodeID) bool {
	node, member := s.view.Node(id)
	return member && id != s.self && !node.Draining && s.up(id)
}

func (s stopSituation) hasHeir() bool {
	for node := range s.view.Nodes() {
		if s.isHeir(node.ID) {
			return true
		}
	}
	return false
}
