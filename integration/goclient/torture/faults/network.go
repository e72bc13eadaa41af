//go:build linux

package faults

import (
	"slices"
	"time"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/history"
)

// network carries the traffic between nodes: harness.Wires with root, and harness.Network without.
// Clients reach every node during a cut.
type network interface {
	Cut(from, to *harness.Node)
	Heal()
	Disturbed() int
}

type directions int

const (
	inbound directions = 1 << iota
	outbound
)

const (
	// heldCutLasts is longer than a publisher may wait before status names its stream.
	heldCutLasts = 18 * time.Second
	// longCutLasts is longer than gossip remembers a dead node.
	longCutLasts = 100 * time.Second
)

// disturb calls change for each direction between two members. The fault has taken effect if some
// traffic has met it.
func (f *fault) disturb(change func(from, to *harness.Node)) repair {
	before := f.network.Disturbed()
	for _, from := range f.Cluster.Nodes {
		for _, to := range f.Cluster.Others(from) {
			change(from, to)
		}
	}
	return func() bool {
		f.network.Heal()
		return f.network.Disturbed() > before
	}
}

func (f *fault) cutOff(side []*harness.Node, ways directions) repair {
	return f.disturb(func(from, to *harness.Node) {
		sends := slices.Contains(side, from)
		receives := slices.Contains(side, to)
		if sends && !receives && ways&outbound != 0 || receives && !sends && ways&inbound != 0 {
			f.network.Cut(from, to)
		}
	})
}

// isolate cuts some nodes off from all others.
func isolate(whom target, ways directions) cause {
	return func(f *fault) repair { return f.cutOff(f.hit(history.Impaired, whom(f)), ways) }
}

// separate cuts some nodes off from each other.
func separate(whom target) cause {
	return func(f *fault) repair {
		nodes := f.hit(history.Impaired, whom(f))
		return f.disturb(func(from, to *harness.Node) {
			if slices.Contains(nodes, from) && slices.Contains(nodes, to) {
				f.network.Cut(from, to)
			}
		})
	}
}

// cutLeaderFor cuts a leader off for a fixed time.
func cutLeaderFor(lasts time.Duration) cause {
	return func(f *fault) repair {
		f.until = time.Now().Add(lasts)
		return isolate(leader, inbound|outbound)(f)
	}
}

// flicker repeats short cuts, some of which end in the middle of an election.
func flicker(f *fault) repair {
	side := f.hit(history.Impaired, leader(f))
	tookEffect := false
	for time.Now().Before(f.until) {
		heal := f.cutOff(side, inbound|outbound)
		f.sleep(f.between(poll, 2*time.Second))
		tookEffect = heal() || tookEffect
		f.sleep(f.between(poll, time.Second))
	}
	return done(tookEffect)
}

// unplug takes a leader's interface down, so its sockets report errors at once.
func unplug(f *fault) repair {
	f.wires.Unplug(f.hit(history.Impaired, leader(f))[0])
	return func() bool {
		f.wires.Heal()
		return true
	}
}

// shape changes how packets travel to some nodes.
func shape(whom target, as harness.Behaviour) cause {
	return func(f *fault) repair {
		nodes := f.hit(history.Impaired, whom(f))
		return f.disturb(func(from, to *harness.Node) {
			if slices.Contains(nodes, to) {
				f.wires.Shape(from, to, as)
			}
		})
	}
}
