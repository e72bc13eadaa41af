package admin

import (
	"slices"

	"github.com/millrace/millrace/internal/disks"
	"github.com/millrace/millrace/replication/protocol"
)

// Values of Health.DiskPace.
const (
	paceSlow       = "slow"
	paceStalled    = "stalled"
	paceRecovering = "recovering"
)

// SetDisk fills in DiskPace and Withdrawn. A node withdraws (closes its connections) when its disk stalls.
func (h *Health) SetDisk(s disks.State) {
	h.DiskPace = paceOf(s)
	h.Withdrawn = s.Is(disks.Withdrawn)
}

func paceOf(s disks.State) string {
	switch {
	case s.Is(disks.Stalled):
		return paceStalled
	case s.Is(disks.Recovering):
		return paceRecovering
	}
	return when(s.Is(disks.Slow), paceSlow)
}

// stalledDisk returns why a disk with this Health.DiskPace can't be relied on, or "".
func stalledDisk(pace string) string {
	if pace == paceRecovering {
		return "its disk has stalled, and has only just begun to answer again"
	}
	return when(pace == paceStalled, "its disk has stalled: a write or sync does not end")
}

// addGossipedDisks adds what gossip says about the disks of nodes that have not reported. A withdrawn
// node has no link, so it can't be asked.
func (s *Seen) addGossipedDisks(states map[protocol.NodeID]disks.State) {
	for _, m := range s.Cluster.Members {
		state := states[protocol.NodeID(m.Node)]
		switch at := slices.IndexFunc(s.Nodes, func(h Health) bool { return h.Node == m.Node }); {
		case at >= 0 && s.Nodes[at].Silent != "":
			s.Nodes[at].SetDisk(state)
		case at < 0 && paceOf(state) != "":
			h := Health{Node: m.Node}
			h.SetDisk(state)
			s.Nodes = append(s.Nodes, h)
		}
	}
}

// cutOff tells whether the collecting node has left its cluster, because it was removed or its
// disk has stalled. Its knowledge of the other nodes is then out of date.
func (s *Seen) cutOff() bool { return s.Cluster.Removed || len(s.Nodes) > 0 && s.Nodes[0].Withdrawn }
