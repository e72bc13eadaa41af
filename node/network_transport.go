package node

import (
	"slices"
	"sync"

	"github.com/millrace/millrace/replication/link"
	"github.com/millrace/millrace/replication/protocol"
)

// transport connects the replicas to the links. Replicas start before the links exist,
// so it remembers the nodes that they ask for and connects to them later.
type transport struct {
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
