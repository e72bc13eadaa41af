package gossip

import (
	"context"
	"maps"
	"time"

	"github.com/millrace/millrace/internal/disks"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication/protocol"
)

// announceWait bounds the wait for an announcement to spread. Memberlist keeps sending afterwards,
// and the next change must not wait.
const announceWait = time.Millisecond

// Disks returns the state of each disk that is not healthy, this node's included.
func (g *Gossip) Disks() map[protocol.NodeID]disks.State {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.disks)
}

// SetOwnDisk sets the flags of this node's disk state that mask selects to their values in s, and has
// Run tell the other nodes. It does not block.
func (g *Gossip) SetOwnDisk(mask, s disks.State) (changed bool) {
	changed = g.setDisk(g.local.Node, mask, s) != 0
	if changed {
		wait.Signal(g.ownChanged)
	}
	return changed
}

// setDisk records the state of a node's disk, and returns the flags that have changed.
func (g *Gossip) setDisk(node protocol.NodeID, mask, s disks.State) (changed disks.State) {
	g.mu.Lock()
	defer g.mu.Unlock()
	before := g.disks[node]
	after := before&^mask | s&mask
	g.disks[node] = after
	if after == disks.Sound {
		delete(g.disks, node)
	}
	return before ^ after
}

// observeDisk records the state of another node's disk.
func (g *Gossip) observeDisk(node protocol.NodeID, s disks.State) {
	if changed := g.setDisk(node, ^disks.Sound, s); changed != 0 && g.local.DiskChanged != nil {
		g.local.DiskChanged(changed)
	}
}

// announce sends this node's state after each change. A single goroutine does that, because
// concurrent updates could give an older state the higher number.
func (g *Gossip) announce(ctx context.Context) {
	for {
		select {
		case <-g.ownChanged:
			_ = g.list.UpdateNode(announceWait)
		case <-ctx.Done():
			return
		}
	}
}
