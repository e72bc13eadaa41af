package node

import (
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/link"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// The methods of this file implement link.Handler. They pass what arrives to the replicas, the
// metadata, the broker and the handlers of requests.

func (n *network) Up(peer protocol.NodeID) {
	n.replicas.LinkUp(peer)
	if h := n.host.Load(); h != nil {
		(*h).Linked(peer, true)
	}
}

// Down reports that the link to a peer is lost. It runs before any request arrives on the next link, which the
// broker relies on.
func (n *network) Down(peer protocol.NodeID, _ error) {
	n.replicas.LinkDown(peer)
	if h := n.host.Load(); h != nil {
		(*h).Linked(peer, false)
	}
	if b := n.broker.Load(); b != nil {
		b.PeerGone(string(peer))
	}
}

func (n *network) StreamUp(peer protocol.NodeID, stream chunk.Incarnation) {
	n.replicas.StreamUp(peer, stream)
}

func (n *network) StreamDown(peer protocol.NodeID, stream chunk.Incarnation) {
	n.replicas.StreamDown(peer, stream)
}

// Admit accepts the frames that the metadata and this node's promises allow.
func (n *network) Admit(peer protocol.NodeID, f *link.Frame) error {
	return link.Judge(n.view(f.Stream, peer), peer, f)
}

func (n *network) Buffer(headBytes, dataBytes int) (head, data []byte, held link.Held) {
	return replication.NewBuffer(headBytes, dataBytes)
}

func (n *network) Deliver(peer protocol.NodeID, f *link.Frame) { n.replicas.Deliver(peer, f) }

func (n *network) Serve(peer protocol.NodeID, r *link.Request) { n.requests.serve(peer, r) }
