package admin

import (
	"fmt"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
)

// SetLatePublishers records the publishers whose messages were dropped because their ids were out of order.
func (h *Health) SetLatePublishers(replicas *replication.Node, view *catalog.State) {
	for _, p := range replicas.LatePublishers() {
		stream, ok := view.Incarnation(p.Stream)
		if !ok {
			continue
		}
		h.LatePublishers++
		if len(h.Late) < namedMax {
			h.Late = append(h.Late, fmt.Sprintf("%q on %q in %q (%s with ids from %d to %d)",
				p.Name, stream.Name, stream.VHost, counted(p.Messages, "message"), p.FirstID, p.LastID))
		}
	}
}
