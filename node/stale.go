package node

import (
	"context"

	"github.com/millrace/millrace/broker"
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
