package membership

import (
	"context"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/replication/protocol"
)

// A node accepts connections only from members, and learns of members from the leader. If the leader
// joined while this node was down or cut off, another member has to introduce it.

const newcomersEvery = time.Second

// WatchNewcomers asks the linked members for their members while this node knows no leader. It returns
// when ctx ends.
func (l *Local) WatchNewcomers(ctx context.Context) {
	for tick := time.Tick(newcomersEvery); next(ctx, tick); {
		for _, node := range l.Addresses.Others(l.Node) {
			if _, led := l.Raft.Leader(); led || !l.Presence.Linked(node) {
				continue
			}
			if s, err := l.peers.status(ctx, node); err == nil {
				l.addNewcomers(s.Members)
			}
		}
	}
}

// addNewcomers accepts the unknown nodes in another member's list. It skips entries that are not newer
// than this node's catalog, because those nodes have been removed.
func (l *Local) addNewcomers(members map[protocol.NodeID]identity.Peer) {
	for node, p := range members {
		if node != l.Node && p.Address != "" && l.Addresses.Address(node) == "" && p.Version > l.Raft.View().Version() {
			l.Addresses.Put(node, p)
			l.Connect(node)
		}
	}
}

// forgetRemoved drops the nodes that an earlier catalog listed and the view does not. A snapshot may
// skip both the join and the removal of a newcomer, so that no change ever names it. This runs on raft's
// goroutine, because the node could otherwise join again between the check and the drop.
func (l *Local) forgetRemoved(view *catalog.State) {
	for node, p := range l.Addresses.Peers() {
		if _, member := view.Node(node); !member && node != l.Node && p.Version > 0 && p.Version <= view.Version() {
			l.forget(node)
		}
	}
}
