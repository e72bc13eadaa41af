package node

import (
	"errors"

	"github.com/millrace/millrace/cluster/planner"
	"github.com/millrace/millrace/internal/disks"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/protocol"
)

// usage tells the coordinator how large this node's replicas are, and how much free space is left.
func (s *storage) usage() (planner.Usage, error) {
	disk := s.diskStatus()
	if disk.Error != "" {
		return planner.Usage{}, errors.New(disk.Error)
	}
	u := planner.Usage{FreeSpace: int64(disk.FreeBytes) - int64(disks.TightBelow(disk.TotalBytes, disk.LowBelowBytes))}
	s.replicas.EachReplica(func(r *replication.Replica) {
		stats := r.Stats()
		u.Replicas = append(u.Replicas, planner.Size{
			Stream: r.Incarnation(), Bytes: uint64(stats.Log.DiskBytes), Damaged: stats.Log.Damaged > 0 || stats.Log.Err != nil || stats.Err != nil,
		})
	})
	return u, nil
}

// balancing returns the settings by which replicas are rebalanced.
func (n *Node) balancing() planner.Balancing {
	return planner.Balancing{
		On: n.config.ReplicasBalance == "on", ByDefault: n.config.ReplicasBalance == "auto",
		Delay: protocol.Tick(n.config.LeadersBalanceDelay.Milliseconds()), Leaders: n.config.BalanceDelay() > 0,
	}
}
