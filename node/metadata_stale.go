package node

import (
	"context"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/wait"
)

// watchStale keeps clients away while this node misses the changes of users, permissions and bindings.
// Its replicas go on.
func (n *Node) watchStale(ctx context.Context) {
	n.cluster.WatchStale(ctx, func(stale bool) {
		n.broker.Suspend(broker.StaleMetadata, stale)
		if stale {
			n.log.Warn("this node is stale: it can't reach the metadata's leader, or applies its changes too slowly; it disconnects its clients")
		} else {
			n.log.Info("this node serves clients again")
		}
	})
}

const removalCheckEvery = 250 * time.Millisecond

// watchRemoval sends clients away once this node has left the cluster, because it knows no newer stream, user or leader.
// The process and its HTTP ports stay, so that a liveness probe does not restart it.
func (n *Node) watchRemoval(ctx context.Context) {
	for !n.cluster.Members().Removed() {
		if !wait.Sleep(ctx, removalCheckEvery) {
			return
		}
	}
	n.broker.Suspend(broker.RemovedNode, true)
	n.log.Warn("this node was removed from the cluster: it disconnects its clients, and can be stopped")
}
