package node

import (
	"context"
	"encoding/binary"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// placement is where replicas are, as operators see and change it.
type placement struct{ n *Node }

func (p placement) Up(node string) bool { return p.n.cluster.Up(protocol.NodeID(node)) }

func (p placement) Low(node string) bool { return p.n.cluster.Low()[protocol.NodeID(node)] }

func (p placement) AddReplica(ctx context.Context, stream chunk.Incarnation, node string) error {
	return answered(p.n.cluster.AddReplica(ctx, stream, protocol.NodeID(node)))
}

func (p placement) RemoveReplica(ctx context.Context, stream chunk.Incarnation, node string) error {
	return answered(p.n.cluster.RemoveReplica(ctx, stream, protocol.NodeID(node)))
}

func (p placement) MoveReplica(ctx context.Context, stream chunk.Incarnation, from, to string) error {
	return answered(p.n.cluster.MoveReplica(ctx, stream, protocol.NodeID(from), protocol.NodeID(to)))
}

func (p placement) Balance(ctx context.Context, all, dry bool) (admin.Balance, error) {
	view := p.n.cluster.View()
	b, err := p.n.cluster.Balance(ctx, all, dry)
	named := func(moves []catalog.Move) []admin.Move {
		list := []admin.Move{}
		for _, m := range moves {
			if s, ok := view.Incarnation(m.Stream); ok {
				list = append(list, admin.Move{VHost: s.VHost, Stream: s.Name, From: string(m.From), To: string(m.To)})
			}
		}
		return list
	}
	return admin.Balance{DryRun: dry, Leaders: named(b.Leaders), Replicas: named(b.Replicas), Later: b.Later}, answered(err)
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
	f, err := figures{n}.Figures(stream)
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
