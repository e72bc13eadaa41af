package whole

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster"
)

// This file checks M5: once all staying nodes run and connect, every accepted change finishes and status is healthy.

const (
	settleTimeout = 2 * time.Minute
	// exemptSettleTimeout is how long a cluster gets from which M5 demands nothing.
	exemptSettleTimeout = 15 * time.Second
	// restartEvery is how often a service manager starts a node that has ended.
	restartEvery = 2 * time.Second
	// removedTimeout is how long a removed node may go on serving clients.
	removedTimeout = 15 * time.Second
	votersMax      = 5
)

// settle ends all faults, and does what the manual asks of an operator.
func (w *world) settle() {
	w.network.setCut(nil)
	w.network.setLookups("fast")
	w.recordCalls()
	began := time.Now()
	var seen admin.Cluster
	why := w.eventually(settleTimeout, func() string {
		w.restartAll()
		if w.isSplit() {
			w.exempt("there are two clusters")
		}
		w.checkNobodyFeelsRemoved()
		if !w.protected() && time.Since(began) > exemptSettleTimeout {
			return ""
		}
		return w.unsettled(&seen)
	})
	if !w.protected() {
		w.checkSplit()
		return
	}
	if why != "" {
		w.fail("M5: %s", why)
	}
	for _, m := range w.where(func(*machine) bool { return true }) {
		m.removal = staying
		if !lists(seen, m) {
			m.removal = removed
			w.checkRemoved(m)
		} else if m.node() != nil {
			w.checkAddress(m)
		}
	}
	w.checkReadiness()
	w.settled = len(seen.Members)
}

// restartAll starts the nodes that may still be members.
func (w *world) restartAll() {
	for _, m := range w.where(func(m *machine) bool { return m.removal != removed && !m.lost }) {
		switch exit := m.exit(); {
		case errors.Is(exit, cluster.ErrRemoved) && m.removal == staying && w.protected():
			w.fail("M5: nobody has removed %s, but it has ended with: %v", m.name(), exit)
		case errors.Is(exit, cluster.ErrRemoved):
		case errors.Is(exit, cluster.ErrOldCopy) && m.removal == mustLeave: // it would join as a new node
		case errors.Is(exit, cluster.ErrOldCopy):
			w.emptyOldCopy(m)
		case !m.runs() && time.Since(m.process.started) >= restartEvery:
			w.start(m)
		case m.runs() && m.node() == nil && time.Since(m.process.started) > exemptSettleTimeout:
			w.correctJoinList(m)
		}
	}
}

// emptyOldCopy follows the advice of a node that has stopped.
func (w *world) emptyOldCopy(m *machine) {
	if m.snapshot == "" {
		w.fail("M5: nobody has restored %s, but it has ended with: %v", m.name(), m.exit())
	}
	w.log.say("the operator empties the old copy of " + m.name())
	m.dir = ""
	m.settings.join = numbersOf(w.where(func(other *machine) bool { return other != m }))
	w.start(m)
}

// correctJoinList restarts a new node that has the address of no member.
func (w *world) correctJoinList(m *machine) {
	members := w.where(func(other *machine) bool { return other.node() != nil && !other.node().Health().Removed })
	listed := func(other *machine) bool { return w.hasInJoinList(m, other.number) }
	if m.isMember() || len(members) == 0 || slices.ContainsFunc(members, listed) {
		return
	}
	w.log.say("the operator corrects the join list of " + m.name())
	w.kill(m)
	m.settings.join = numbersOf(members)
	w.start(m)
}

func lists(c admin.Cluster, m *machine) bool {
	return slices.ContainsFunc(c.Members, func(member admin.Member) bool { return member.Node == m.name() })
}

// unsettled returns what is still to happen, or "". It leaves a member's view in seen.
func (w *world) unsettled(seen *admin.Cluster) string {
	ready := w.where(func(m *machine) bool { return m.node() != nil && !m.node().Health().Removed && m.removal != removed })
	if len(ready) == 0 {
		return "no node is ready"
	}
	asked := slices.MinFunc(ready, func(a, b *machine) int { return int(a.removal - b.removal) })
	if why := w.unhealthy(asked, seen); why != "" {
		return why
	}
	for _, m := range w.where(func(*machine) bool { return true }) {
		joins := m.runs() && !m.isMember()
		switch {
		case !lists(*seen, m) && (m.removal == staying || joins && m.removal != removed):
			return fmt.Sprintf("%s is no member (exit: %v)", m.name(), m.exit())
		case !lists(*seen, m):
		case m.removal == mustLeave:
			return m.name() + " is still a member"
		case m.node() == nil || m.process.signaled.Err() != nil:
			return m.name() + " is not ready"
		case m != asked:
			if why := w.unhealthy(m, new(admin.Cluster)); why != "" {
				return why
			}
		}
	}
	return ""
}

// unhealthy asks one node for the cluster's status, and ends the drains that it shows.
func (w *world) unhealthy(m *machine, c *admin.Cluster) string {
	*c = admin.Cluster{}
	if why := w.get(m, "/api/v1/cluster", c); why != "" {
		return why
	}
	voters := 0
	fewest := votersMax
	changing := ""
	for _, member := range c.Members {
		if member.Draining && !member.Leaving && c.Seen {
			w.await(w.request(m, http.MethodDelete, "/api/v1/cluster/members/"+member.Node+"/drain", ""))
		}
		if member.Draining {
			changing = member.Node
		}
		if member.Voter {
			voters++
		}
		if member.Rack != "" { // fewer voters may survive the loss of a rack
			fewest = 3
		}
	}
	switch {
	case len(c.Problems) > 0:
		return fmt.Sprintf("the status of %s has %q", m.name(), c.Problems)
	case changing != "":
		return changing + " is still draining or leaving"
	case c.Moving > 0:
		return "replicas are still moving"
	case voters < min(fewest, len(c.Members)) || voters > votersMax:
		return fmt.Sprintf("%d of %d members vote", voters, len(c.Members))
	}
	return ""
}

// checkRemoved fails if a removed node that still runs keeps taking clients, or fails its liveness probe.
func (w *world) checkRemoved(m *machine) {
	why := w.eventually(removedTimeout, func() string {
		if m.node() == nil || m.process.signaled.Err() != nil {
			return ""
		}
		if w.takesClients(m) {
			return "still takes clients"
		}
		if w.await(w.request(m, http.MethodGet, "/healthz", "")) != http.StatusOK {
			return "fails its liveness probe"
		}
		return ""
	})
	if why != "" {
		w.fail("M5: %s was removed, and %s", m.name(), why)
	}
}
