package cluster

import (
	"github.com/millrace/millrace/internal/disks"
	"github.com/millrace/millrace/replication/protocol"
)

// Holdings says what depends on this node. It asks gossip who is there, because a node whose disk
// hangs may have cut its links. It waits for neither the disk nor raft.
func (c *Cluster) Holdings() disks.Holdings {
	view := c.View()
	states := c.Disks()
	works := func(n protocol.NodeID) bool {
		return n != c.node && !states[n].Is(disks.Stalled|disks.Withdrawn|disks.Unknown)
	}
	return disks.Holdings{Streams: view.Load(c.node).Replicas, Stranded: len(view.LostWithout(c.node, works)), LeadsMetadata: c.raft.Leads()}
}
