package node

import (
	"context"
	"encoding/binary"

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

// methodProgress is how nodes of earlier versions ask how far a replica is:
//
//	request  stream u64
//	answer   committed LSN u64 | next offset u64 | bytes on disk u64 | damaged segments u64
const methodProgress uint16 = groupRepair<<8 + 3

// serveProgress answers another node. A replica that has stopped is none that it could
// count on.
func (n *Node) serveProgress(body []byte) (uint16, []byte) {
	be := binary.BigEndian
	stream := chunk.Incarnation(be.Uint64(body))
	f, err := n.localReplicas().Figures(stream)
	if err == nil {
		err = n.stopped.Reason(stream)
	}
	if err != nil {
		return statusRefused, []byte(err.Error())
	}
	answer := be.AppendUint64(nil, f.CommittedLSN)
	answer = be.AppendUint64(answer, f.NextOffset)
	answer = be.AppendUint64(answer, f.Bytes.Disk)
	return statusDone, be.AppendUint64(answer, uint64(f.DamagedSegments))
}
