package catalog

import (
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// PutNode makes a node a member, or tells its new addresses and properties.
type PutNode struct {
	ID        protocol.NodeID `json:"id"`
	Disk      string          `json:"disk"`
	Endpoints Endpoints       `json:"endpoints"`
	Rack      string          `json:"rack,omitempty"`
	Version   string          `json:"version,omitempty"`
	// Replace accepts that the member comes back with another disk: all its replicas become
	// non-voting until they have caught up (rule D1 in replication/PROTOCOL.md). Without it such
	// a node is refused, since it may be a second one under the same name.
	Replace bool `json:"replace,omitempty"`
}

func (*PutNode) kind() string { return "node.put" }

func (c *PutNode) apply(e *edit) []Outcome {
	if r := checkName("node id", string(c.ID)); r != nil {
		return singleResult(r)
	}
	node := Node{
		ID: c.ID, Disk: c.Disk, Endpoints: c.Endpoints, Rack: c.Rack, Version: c.Version, Joined: e.at,
	}
	old, ok := e.nodes.get(c.ID)
	if ok {
		if old.Disk != c.Disk && !c.Replace {
			return singleResult(refuse(ErrNodeExists, "%q is a member with another data directory", c.ID))
		}
		node.Joined = old.Joined
		node.Draining = old.Draining
		node.Leaving = old.Leaving
		node.Stopping = old.Stopping
		if node == *old {
			return singleResult(nil)
		}
	}
	e.nodes = e.nodes.put(c.ID, &node)
	e.nodeChanged(c.ID)
	if ok && old.Disk != c.Disk {
		e.emptied(c.ID)
	}
	return singleResult(nil)
}

// emptied makes all replicas of a node non-voting.
func (e *edit) emptied(id protocol.NodeID) {
	before := e.State
	for _, d := range before.deleted.all() {
		e.loseCopy(*d, id)
	}
	for old := range before.Streams() {
		if at := old.replica(id); at >= 0 {
			s, _ := e.modify(old.Incarnation)
			s.setNonVoting(at)
			if r := &s.Replicas[at]; r.Voter && len(s.Voters()) == 1 && e.Agreed() >= Release04 {
				r.Chosen = false
				r.Replaced = true
			}
			e.putStream(s)
		}
	}
}

// MarkNode sets whether a member is draining or leaving.
type MarkNode struct {
	ID protocol.NodeID `json:"id"`
	// Draining: leaders move away and no new replica comes.
	Draining bool `json:"draining"`
	// Leaving: replicas move away too. It implies Draining.
	Leaving bool `json:"leaving"`
	// ForStop is set by a node that drains itself for a stop, or ends that drain. Such a
	// command never changes an operator's drain.
	ForStop bool `json:"for_stop,omitempty" since:"3"`
}

func (*MarkNode) kind() string { return "node.mark" }

func (c *MarkNode) apply(e *edit) []Outcome {
	old, ok := e.nodes.get(c.ID)
	if !ok {
		return singleResult(refuse(ErrNodeMissing, "%q", c.ID))
	}
	if c.ForStop && old.Draining && !old.Stopping {
		return singleResult(nil)
	}
	if c.Leaving && !old.Leaving && e.Agreed() >= Release07 && !e.staysBeside(c.ID) {
		return singleResult(refuse(ErrUnsafe, "without %q no node would stay", c.ID))
	}
	node := *old
	node.Stopping = c.ForStop && c.Draining
	node.Draining = c.Draining || c.Leaving
	node.Leaving = c.Leaving
	if node != *old {
		e.nodes = e.nodes.put(c.ID, &node)
		e.nodeChanged(c.ID)
	}
	return singleResult(nil)
}

// staysBeside tells whether a member other than id is not leaving.
func (s *State) staysBeside(id protocol.NodeID) bool {
	for n := range s.Nodes() {
		if n.ID != id && !n.Leaving {
			return true
		}
	}
	return false
}

// RemoveNode ends a membership. The node must hold no replica any more.
type RemoveNode struct {
	ID protocol.NodeID `json:"id"`
}

func (*RemoveNode) kind() string { return "node.remove" }

func (c *RemoveNode) apply(e *edit) []Outcome {
	if !e.member(c.ID) {
		return singleResult(refuse(ErrNodeMissing, "%q", c.ID))
	}
	if l := e.Load(c.ID); l.Replicas > 0 {
		return singleResult(refuse(ErrNodeInUse, "%q holds %d replicas; let it leave first", c.ID, l.Replicas))
	}
	e.nodes = e.nodes.remove(c.ID)
	e.dropCopies(c.ID)
	e.nodeChanged(c.ID)
	return singleResult(nil)
}

// Load is what a node carries.
type Load struct {
	Replicas int // voters and learners
	Leaders  int // streams whose newest epoch it leads, or is wanted to
	Learners int // replicas that are to become voters
}

// Load returns what a node carries.
func (s *State) Load(id protocol.NodeID) Load {
	l, _ := s.loads.get(id)
	return l
}

// shift adds a stream to the loads of its nodes, or subtracts it if sign is −1.
func (e *edit) shift(s *Stream, sign int) {
	for _, r := range s.Replicas {
		l := e.Load(r.Node)
		l.Replicas += sign
		if r.Node == s.place() {
			l.Leaders += sign
		}
		if !r.Voter && !r.Leaving {
			l.Learners += sign
		}
		e.loads = e.loads.put(r.Node, l)
	}
}

// place returns the leader's node, or the preferred one during an election.
func (s *Stream) place() protocol.NodeID {
	if s.Led() {
		return s.Leader.Node
	}
	return s.Preferred
}

// GiveUpNodes continues with one node after the majority was lost for good. It drops all
// other nodes, and every stream without a replica on Keep. In the remaining streams that
// replica becomes the only voter, whatever its state. Messages that only the lost nodes
// held are lost, even confirmed ones.
type GiveUpNodes struct {
	Keep protocol.NodeID `json:"keep"`
}

func (*GiveUpNodes) kind() string { return "nodes.give-up" }

func (c *GiveUpNodes) apply(e *edit) []Outcome {
	if !e.member(c.Keep) {
		return singleResult(refuse(ErrNodeMissing, "%q", c.Keep))
	}
	before := e.State
	for old := range before.Streams() {
		kept, ok := old.Replica(c.Keep)
		if !ok {
			e.dropStream(old)
			continue
		}
		chosen := e.Agreed() >= Release04 // even a sole voter may have damage that the catalog does not know
		if len(old.Replicas) == 1 && kept.Voter && !kept.NonVoting && !chosen {
			continue
		}
		s, _ := e.modify(old.Incarnation)
		e.fork(s)
		s.continueWith([]Replica{{Node: c.Keep, Voter: true, Registration: kept.Registration, Chosen: chosen}}, c.Keep)
		e.putStream(s)
	}
	for n := range before.Nodes() {
		if n.ID != c.Keep {
			e.nodes = e.nodes.remove(n.ID)
			e.dropCopies(n.ID)
			e.nodeChanged(n.ID)
		}
	}
	e.haltAfterRecovery(c.Keep)
	return singleResult(nil)
}

// Held returns the streams with a replica on a node, in order.
func (s *State) Held(node protocol.NodeID) []chunk.Incarnation {
	var held []chunk.Incarnation
	for stream := range s.Streams() {
		if stream.replica(node) >= 0 {
			held = append(held, stream.Incarnation)
		}
	}
	return held
}

// Departed returns the members that are to leave and hold nothing any more.
func Departed(s *State) []protocol.NodeID {
	var nodes []protocol.NodeID
	for n := range s.Nodes() {
		if n.Leaving && s.Load(n.ID).Replicas == 0 {
			nodes = append(nodes, n.ID)
		}
	}
	return nodes
}
