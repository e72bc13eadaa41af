package kafka

import (
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
)

// In a led group, the members join together and one of them computes the assignment, as on Kafka. The catalog keeps the
// phases and the bytes (catalog.Led), so the requests of one rebalance may come to different nodes:
//
//	b: JoinGroup     JoinLedGroup, and wait      the group is Joining
//	a: Heartbeat       ┆                         a is told to join again
//	a: JoinGroup     JoinLedGroup                the group is Syncing; both get their answers, a with all metadata
//	b: SyncGroup     wait
//	a: SyncGroup     AssignLedGroup              the group is Stable; both get their assignments

// ledGroup returns a member's group if that is led, or nil.
func ledGroup(view *catalog.State, ref catalog.KafkaMemberRef) *catalog.KafkaGroup {
	if g, exists := view.KafkaGroup(ref.VHost, ref.Group); exists && g.IsLed() {
		return g
	}
	return nil
}

// hasOtherThanConsumers reports whether a group runs under another protocol type. Its members name no topics, so all of
// its offsets count as in use.
func hasOtherThanConsumers(view *catalog.State, vhost, group string) bool {
	g := ledGroup(view, catalog.KafkaMemberRef{VHost: vhost, Group: group})
	return g != nil && g.Led.Type != catalog.ConsumerType
}

// checkLed returns an error if a member may not stay in its group.
func (h *handlers) checkLed(view *catalog.State, g *catalog.KafkaGroup) error {
	if err := h.checkMayLead(g.Name); err != nil {
		return err
	}
	return h.checkSite(view, g.Led.Type)
}

// awaitLed waits until a member's group is ready. The client sends no heartbeat meanwhile, so this node renews its session.
func (h *handlers) awaitLed(c *caller, isReady func(*catalog.KafkaGroup, *catalog.KafkaMember) bool) (*catalog.KafkaGroup, *catalog.KafkaMember, error) {
	directory := h.client.Directory()
	changed := make(chan struct{}, 1)
	defer directory.Subscribe(func([]catalog.Change) { wait.Signal(changed) })()
	renew := time.NewTicker(renewEvery)
	defer renew.Stop()
	for {
		view := directory.View()
		g := ledGroup(view, c.ref)
		if g == nil {
			return nil, nil, errUnknownMember
		}
		m, err := c.findIn(view)
		if err == nil {
			err = h.checkLed(view, g)
		}
		if err != nil || isReady(g, m) {
			return g, m, err
		}
		select {
		case <-changed:
		case <-renew.C:
			if h.isOutOfContact() {
				return nil, nil, errOutOfContact
			}
			h.config.NoteHeartbeat(c.ref, false)
		case <-h.client.Waiter().Stopping:
			return nil, nil, wait.ErrClosed
		}
	}
}

// checkLedHeartbeat is checkHeartbeat for a member that view shows in a led group.
func (h *handlers) checkLedHeartbeat(c *caller, view *catalog.State, m *catalog.KafkaMember, generation int32) (err error) {
	g := ledGroup(view, c.ref)
	if g.Led.Type != catalog.ConsumerType {
		// Such a group elects the one client that may write. A node that has woken from a freeze could otherwise confirm
		// a leader that was replaced meanwhile.
		if view, m, err = c.findNow(); err != nil {
			return err
		}
		if g = ledGroup(view, c.ref); g == nil {
			return errUnknownMember
		}
	}
	if err := h.checkLed(view, g); err != nil {
		c.leaveIfRefused(err)
		return err
	}
	switch {
	case isOtherGeneration(m, generation):
		return errGeneration
	case !h.keepAlive(view, c.ref, m):
		return errRebalancing
	}
	return nil
}

// isOtherGeneration is false for a member that has had no generation of the led group yet. It may know one from before
// a handover, and must then hear errRebalancing, at which it keeps its partitions and commits.
func isOtherGeneration(m *catalog.KafkaMember, generation int32) bool {
	return m.LedGeneration != 0 && m.LedGeneration != generation
}
