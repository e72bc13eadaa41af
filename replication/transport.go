package replication

import (
	"slices"

	"github.com/millrace/millrace/replication/link"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// Transport carries frames between nodes. Frames to one node arrive in order, or else the
// link breaks and the Node is told. Replicas rely only on this and on their sessions (rule
// B3 in replication/PROTOCOL.md).
//
// A Transport reports back through the Node's LinkUp, LinkDown, StreamUp, StreamDown and
// Deliver.
type Transport interface {
	// Connect asks for a link to a node, if there is none yet.
	Connect(to protocol.NodeID)
	// Send queues a frame without blocking. If it cannot, it drops the frame and reports
	// LinkDown or StreamDown. The caller reuses the frame, so Send must retain the chunk
	// and copy Pending.
	Send(to protocol.NodeID, f *Frame)
}

// Frame is one message between two replicas of a stream. Replicas and links share the
// type, so a frame needs no conversion. In a delivered frame, Head, Data and Held must
// come from NewBuffer. The receiver owns them and writes its own synced LSN into Head.
type Frame = link.Frame

// NewBuffer returns pooled memory for a chunk that is about to be received. The follower
// appends this same memory to its log, and its consumers are served from it.
func NewBuffer(headBytes, dataBytes int) (head, data []byte, held link.Held) {
	c := segstore.NewChunk(dataBytes)
	c.Head = slices.Grow(c.Head[:0], headBytes)[:headBytes]
	c.Data = slices.Grow(c.Data[:0], dataBytes)[:dataBytes]
	return c.Head, c.Data, c
}

// arrival is a frame or a change of a link. Both share one queue to keep their order.
type arrival struct {
	kind arrivalKind
	peer protocol.NodeID
	Frame
}

type arrivalKind uint8

const (
	arrivalFrame arrivalKind = iota
	arrivalUp                // the link to peer is up
	arrivalDown              // the link to peer broke
)

// Deliver passes a frame from another node to its replica, which takes ownership of the
// chunk and of Pending. It drops frames of streams that have no replica here.
func (n *Node) Deliver(from protocol.NodeID, f *Frame) {
	r, ok := n.Replica(f.Stream)
	if !ok || !r.inbox.postArrival(arrival{arrivalFrame, from, *f}) {
		f.Release()
	}
}

// LinkUp announces that frames to and from a node pass from now on.
func (n *Node) LinkUp(peer protocol.NodeID) { n.link(peer, true) }

// LinkDown announces that the link to a node broke. Its undelivered frames are lost.
func (n *Node) LinkDown(peer protocol.NodeID) { n.link(peer, false) }

// StreamDown announces that one stream's frames to a node are being dropped, because the
// node reads them too slowly. This ends the stream's session with that node.
func (n *Node) StreamDown(peer protocol.NodeID, stream chunk.Incarnation) {
	n.streamLink(peer, stream, arrivalDown)
}

// StreamUp announces that the stream's frames pass again.
func (n *Node) StreamUp(peer protocol.NodeID, stream chunk.Incarnation) {
	n.streamLink(peer, stream, arrivalUp)
}

func (n *Node) streamLink(peer protocol.NodeID, stream chunk.Incarnation, kind arrivalKind) {
	if r, ok := n.Replica(stream); ok {
		r.inbox.postArrival(arrival{kind: kind, peer: peer})
	}
}

// link notifies all replicas. Links change rarely, and replicas ignore nodes that are not
// their peers.
func (n *Node) link(peer protocol.NodeID, up bool) {
	kind := arrivalDown
	n.mu.Lock()
	if up {
		kind = arrivalUp
		n.linked[peer] = true
	} else {
		delete(n.linked, peer)
	}
	n.mu.Unlock()
	n.EachReplica(func(r *Replica) { r.inbox.postArrival(arrival{kind: kind, peer: peer}) })
}

// connect ensures that a replica learns of the link to a node, now or once it is up.
func (n *Node) connect(peer protocol.NodeID, r *Replica) {
	n.mu.RLock()
	up := n.linked[peer]
	n.mu.RUnlock()
	switch {
	case up:
		r.inbox.postArrival(arrival{kind: arrivalUp, peer: peer})
	case n.config.Transport != nil:
		n.config.Transport.Connect(peer)
	}
}
