package node

import (
	"context"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/node/repair"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// damaged says what a log has found; it says so once for each segment.
func (n *Node) damaged(l *segstore.Log, d *segstore.DamageError) {
	n.repairer.Damaged(l.Incarnation())
	n.log.Error("a log is damaged", "stream", l.Incarnation().String(), "error", d, "try", "millrace replica repair STREAM")
}

// serveRepair answers the requests that replicas send each other.
func (n *Node) serveRepair(_ context.Context, _ protocol.NodeID, method uint16, body []byte) (uint16, []byte) {
	switch {
	case method != methodProgress:
		return reply(repair.Serve(n.replicas, method, body))
	case len(body) != 8:
		return statusRefused, []byte("malformed request")
	}
	return n.serveProgress(body)
}

// Repair is admin.Replicas'.
func (f figures) Repair(ctx context.Context, stream chunk.Incarnation) (admin.Repair, error) {
	r, err := f.replica(stream)
	if err != nil {
		return admin.Repair{}, err
	}
	done, err := f.n.repairer.Repair(ctx, r)
	return admin.Repair{Repaired: done.Repaired, Damaged: done.Damaged}, err
}
