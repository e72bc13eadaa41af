package whole

import (
	"fmt"
	"net/http"
	"slices"
	"time"
)

// This file checks M8: a member's call invites an empty node only if it misses a member at that address.
// It also checks that an empty node with a member's name stops no member (M7).

const (
	// strangersApart outlasts the pause between a member's calls to its join list.
	strangersApart = 8 * time.Second
	// leaderlessTime is long enough for a node to miss its leader, and to ask whether another process has replaced it.
	leaderlessTime = 6 * time.Second
)

// freeMachines returns two machines that are no members of the settled cluster, and stops the removed nodes.
func (w *world) freeMachines() []int {
	w.kill(w.where(func(m *machine) bool { return m.removal == removed })...) // one may have missed a removal
	return slices.DeleteFunc(upTo(nodesMax+2), func(number int) bool { return w.machine(number).runs() })[:2]
}

// startStrangers runs two nodes that are meant for another cluster, with the same secret, on machines that are no members.
// The other checks don't see them.
func (w *world) startStrangers() {
	if w.settled == 0 || !w.protected() {
		return
	}
	free := w.freeMachines()
	members := w.where((*machine).runs)
	called := slices.ContainsFunc(members, func(m *machine) bool { return w.hasInJoinList(m, free[0]) })
	var strangers []*machine
	for _, number := range free {
		x := &machine{number: number, stranger: true, settings: settings{join: free, expect: len(free)}}
		strangers = append(strangers, x)
		w.start(x)
		if number == free[0] {
			w.sleep(strangersApart)
		}
	}
	w.sleep(2 * time.Second)
	for _, x := range strangers {
		switch cluster := x.identity().Cluster; {
		case cluster == members[0].identity().Cluster:
			w.fail("M8: %s has joined the cluster without an invitation", x.name())
		case cluster != "" && called:
			w.fail("M1: %s has founded a cluster, although a member had called %s", x.name(), strangers[0].name())
		}
	}
	w.kill(strangers...)
}

// startNamesake runs an empty node with a member's name, at an address in that member's join list. The empty node lists
// no member, so it keeps waiting. Meanwhile the member is cut off from the others, and then all members restart.
func (w *world) startNamesake() {
	if w.settled == 0 || !w.protected() {
		return
	}
	free := w.freeMachines()
	members := w.where((*machine).runs)
	caller := slices.IndexFunc(members, func(m *machine) bool { return w.hasInJoinList(m, free[0]) })
	if caller < 0 {
		return
	}
	x := &machine{number: free[0], namesakeOf: members[caller].number, settings: settings{join: free, expect: len(free)}}
	checkMembers := func() {
		for _, m := range members {
			w.eventually(quorumTimeout, func() string { return unless(m.node() != nil || !m.runs(), "it starts") })
			if m.node() == nil {
				w.fail("M7: %s is down beside an empty node with the name %s (exit: %v)", m.name(), x.name(), m.exit())
			}
		}
	}
	w.start(x)
	w.network.setCut([]int{x.namesakeOf, x.number})
	w.sleep(leaderlessTime)
	w.network.setCut(nil)
	checkMembers()
	w.restartInTurn()
	checkMembers()
	w.kill(x)
	w.events.add("namesakes", 1)
}

// succeed kills a node, and starts an empty one at its address. If the others have a quorum, that one lists only itself.
func (w *world) succeed(old, successor *machine) {
	if w.settled < 3 || old.removal != staying || !w.protected() {
		w.start(successor)
		return
	}
	w.kill(old)
	w.network.swap(old.number, successor.number, true)
	join := successor.settings.join
	successor.settings.join = []int{successor.number}
	w.start(successor)
	successor.settings.join = join
	if why := w.eventually(quorumTimeout, func() string { return unless(successor.isMember(), "does not join") }); why != "" {
		w.fail("M8: %s has the address of the missing %s, and %s", successor.name(), old.name(), why)
	}
}

// invite is the command cluster join, which must succeed.
func (w *world) invite(m, via *machine) {
	c := w.request(via, http.MethodPost, "/api/v1/cluster/join", fmt.Sprintf(`{"address": %q}`, w.network.nodeAddress(m.number, byName)))
	if !accepted(w.await(c)) || m.identity().Cluster != via.identity().Cluster {
		w.fail("M8: the invited %s has not joined: %d %s", m.name(), c.status, c.body)
	}
}

// hasInJoinList tells whether an address in a running node's join list leads to a machine.
func (w *world) hasInJoinList(m *machine, other int) bool {
	return slices.ContainsFunc(m.process.join, func(addr string) bool { return w.network.leadsTo(addr) == other })
}

// hasInBook tells whether a node has another one in its address book, at an address that leads there.
func (w *world) hasInBook(m, other *machine) bool {
	return w.network.leadsTo(m.addressOf(other)) == other.number
}
