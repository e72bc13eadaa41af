package whole

import (
	"errors"
	"time"

	"github.com/millrace/millrace/cluster"
)

// This file checks that M2 holds beside a replaced host that nobody has wiped. That host has a member's name, and
// an address that the member still calls.

// rehost kills a node, and gives it an empty disk and the address of a spare machine. The spare machine stands for the
// former host: it keeps the old disk and the old address, which stays in the node's join list.
func (w *world) rehost(m *machine, spare int) {
	if w.settled < 3 || m.removal != staying || !w.protected() {
		return
	}
	members := numbersOf(w.where(w.serves))
	w.kill(m)
	m.formerHost = &machine{number: spare, namesakeOf: m.number, dir: m.dir, settings: m.settings}
	w.replaceDisk(m, "")
	w.network.swap(m.number, spare, true)
	m.settings.join = append(members, spare)
}

// bootFormerHost kills all nodes. Then a node's former host boots, and after it all members, or the smallest majority
// that includes the node. The other checks don't see the former host.
func (w *world) bootFormerHost(m *machine, all bool) {
	if m.formerHost == nil || w.settled < 3 || m.removal != staying || !w.protected() {
		return
	}
	others := w.where(func(other *machine) bool { return other != m && w.serves(other) })
	w.kill(w.where((*machine).runs)...)
	w.start(m.formerHost)
	if !all {
		others = others[len(others)-w.settled/2:]
	}
	first := others
	second := []*machine{m}
	if isMajority(others, m.membership.voters) { // without the node, they would rightly admit the former host in its place
		first, second = second, first
	}
	for _, wave := range [][]*machine{first, second} {
		for _, next := range wave {
			w.start(next)
		}
		w.sleep(time.Second)
	}
	w.checkQuorum()
	if errors.Is(m.exit(), cluster.ErrTwin) {
		w.fail("M2: the former host of %s has stopped it: %v", m.name(), m.exit())
	}
	w.kill(m.formerHost)
	w.events.add("unwiped hosts", 1)
}
