package node

import (
	"slices"
	"sync"

	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/link"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// transport connects the replicas to the links. Replicas start before the links exist,
// so it remembers the nodes that they ask for and connects to them later.
//
// It implements all of link.Handler except Serve.
type transport struct {
	// replicas and view are set before anything is called.
	replicas *replication.Node
	// view returns what this node knows of a stream and of a sender.
	view func(stream chunk.Incarnation, from protocol.NodeID) link.StreamView

	mu     sync.RWMutex // guards all below
	links  *link.Links
	wanted []protocol.NodeID
}

// open starts passing frames.
func (t *transport) open(links *link.Links) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.links = links
	for _, node := range t.wanted {
		links.Connect(node)
	}
	t.wanted = nil
}

func (t *transport) opened() *link.Links {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.links
}

// Connect implements replication.Transport.
func (t *transport) Connect(to protocol.NodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.links != nil:
		t.links.Connect(to)
	case !slices.Contains(t.wanted, to):
		t.wanted = append(t.wanted, to)
	}
}

// Send implements replication.Transport.
func (t *transport) Send(to protocol.NodeID, f *link.Frame) {
	if links := t.opened(); links != nil {
		links.Send(to, f)
	}
}

func (t *transport) Up(peer protocol.NodeID) { t.replicas.LinkUp(peer) }

func (t *transport) Down(peer protocol.NodeID, _ error) { t.replicas.LinkDown(peer) }

func (t *transport) StreamUp(peer protocol.NodeID, stream chunk.Incarnation) {
	t.replicas.StreamUp(peer, stream)
}

func (t *transport) StreamDown(peer protocol.NodeID, stream chunk.Incarnation) {
	t.replicas.StreamDown(peer, stream)
}

// Admit accepts the frames that the metadata and this node's promises allow.
func (t *transport) Admit(peer protocol.NodeID, f *link.Frame) error {
	return link.Judge(t.view(f.Stream, peer), peer, f)
}

func (t *transport) Buffer(headBytes, dataBytes int) (head, data []byte, held link.Held) {
	return replication.NewBuffer(headBytes, dataBytes)
}

func (t *transport) Deliver(peer protocol.NodeID, f *link.Frame) { t.replicas.Deliver(peer, f) }
