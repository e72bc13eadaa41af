package whole

import (
	"context"
	"net/http"
	"time"

	"github.com/millrace/millrace/client"
)

// This file checks M6, that a node which refuses clients is not ready, and M7, that a member's address changes nothing.

// readinessTimeout lets a suspension pass that begins or ends between two probes.
const readinessTimeout = 3 * time.Second

func (w *world) takesClients(m *machine) (takes bool) {
	dial := sockets{&w.network, 0, context.Background()}.DialContext
	w.pass(func() {
		if c, err := client.Dial(context.Background(), client.Config{Addr: address(m.number, streamPort), Dial: dial}); err == nil {
			c.Abort()
			takes = true
		}
	})
	return takes
}

// checkReadiness applies at any time, also during faults.
func (w *world) checkReadiness() {
	for _, m := range w.where(func(m *machine) bool { return m.node() != nil && m.process.signaled.Err() == nil }) {
		why := w.eventually(readinessTimeout, func() string {
			ready := w.await(w.request(m, http.MethodGet, "/readyz", "")) == http.StatusOK
			return unless(!ready || w.takesClients(m), "is ready, and refuses clients")
		})
		if why != "" {
			w.fail("M6: %s %s", m.name(), why)
		}
	}
}

// checkNobodyFeelsRemoved fails if a node takes itself for removed although no call has asked for that.
func (w *world) checkNobodyFeelsRemoved() {
	for _, m := range w.where(func(m *machine) bool { return m.node() != nil && m.removal == staying }) {
		if w.protected() && m.node().Health().Removed {
			w.fail("M7: nobody has removed %s, but it says so", m.name())
		}
	}
}

// checkAddress fails unless a settled member is on record at the address that it advertises.
func (w *world) checkAddress(m *machine) {
	c := m.node().AdminParts().Cluster
	if n, member := c.View().Node(c.Node()); member && w.network.leadsTo(n.Endpoints.Node) != m.number {
		w.fail("M7: the metadata has %s at %s, which does not lead to it", m.name(), n.Endpoints.Node)
	}
}

// restartInTurn stops and starts each running node, and gives up at one that does not come back soon.
func (w *world) restartInTurn() {
	for _, m := range w.where((*machine).runs) {
		w.noteMemberships()
		m.process.signal()
		w.pass(func() { <-m.process.life.Done() })
		w.start(m)
		if w.eventually(awaitTimeout, func() string { return unless(m.node() != nil || !m.runs(), "it starts") }) != "" {
			return
		}
	}
}
