package membership

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/metaraft"
	"github.com/millrace/millrace/replication/protocol"
)

// Members keep calling every address of their join lists, also after a machine there was removed and put to
// another use. An empty node that called back would join their cluster by accident. It can't ignore such a call
// either: removed founders that return empty would found a second cluster. So it notes the caller's cluster, which
// keeps it from founding one, but calls back only if it is invited (M8).

// invitationTimeout is how long Meet waits for an empty node to join. It also bounds each call, and outlasts a slow lookup.
const invitationTimeout = 8 * time.Second

// mayCallBack tells whether this node may add the asker to the addresses that it calls.
func (l *Local) mayCallBack(q question) bool {
	id := l.Identity.Get()
	memberCallsEmptyNode := q.Me.Cluster != "" && id.Cluster == ""
	invited := q.Missed != "" || q.Invites || id.Pledge == q.Me.support()
	return !memberCallsEmptyNode || invited || len(l.Joins.Addresses) == 0
}

type invitationKey struct{}

// IsInvitation tells a Network that a call accepts whichever node answers, so it must not go to a name's earlier address.
func IsInvitation(ctx context.Context) bool { return ctx.Value(invitationKey{}) != nil }

// AsInvitation marks a context for IsInvitation.
func AsInvitation(ctx context.Context) context.Context {
	return context.WithValue(ctx, invitationKey{}, true)
}

// Meet exchanges addresses with the node at addr. It reconnects two members that have lost each
// other's addresses. It invites an empty node, and waits until that has joined.
func (m *Members) Meet(ctx context.Context, addr string) (protocol.NodeID, error) {
	if m.c.Network == nil {
		return "", fmt.Errorf("%w: this node has no way to talk to others; give it cluster.secret_file or node.tls.cert", catalog.ErrBadArgument)
	}
	cluster := m.c.Identity.Get().Cluster
	for began := time.Now(); ; {
		r, err := m.peers.oneShotWithin(AsInvitation(ctx), invitationTimeout, addr, question{Ask: askHello, Invites: true})
		switch {
		case isPermanent(err):
			return "", err
		case err != nil:
			return "", fmt.Errorf("%w: %s: %w", metaraft.ErrUnavailable, addr, err)
		case r.Me.Cluster == cluster:
			return r.Me.Node, nil
		case r.Me.Cluster != "":
			return "", fmt.Errorf("%w: node %q at %s is of cluster %q, this one of %q", metaraft.ErrOtherCluster, r.Me.Node, addr, r.Me.Cluster, cluster)
		case time.Since(began) >= invitationTimeout || !next(ctx, time.After(searchPause)):
			return "", fmt.Errorf("%w: node %q at %s is invited, but has not joined yet; its log says why", metaraft.ErrUnavailable, r.Me.Node, addr)
		}
	}
}
