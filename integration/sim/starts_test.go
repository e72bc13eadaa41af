package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// A startOrder is what follows a power cut: the nodes start one by one, and one clock is wrong.
type startOrder struct {
	order []int
	wrong int
	off   time.Duration
	// records means that the streams have messages from before the power cut.
	records bool
	// unseen means that the power fails again before the last node starts. The clock is corrected
	// meanwhile, so no node sees that.
	unseen bool
}

const (
	startsAge   = 5 * 60 * second
	startsApart = 20 * second
)

// orders returns all orders of so many nodes.
func orders(nodes int) (all [][]int) {
	if nodes == 0 {
		return [][]int{nil}
	}
	for _, shorter := range orders(nodes - 1) {
		for at := range nodes {
			all = append(all, slices.Insert(slices.Clone(shorter), at, nodes-1))
		}
	}
	return all
}

// No message goes early in any order of starts, and all go once the clocks agree. Three nodes
// run every combination. Among five, the wrong clock takes every place in the order.
func TestOneWrongClock_anyOrderOfStarts(t *testing.T) {
	var runs []startOrder
	add := func(order []int, choice int) {
		off := []time.Duration{-24 * time.Hour, 24 * time.Hour}[choice%2]
		runs = append(runs, startOrder{order, choice / 8 % len(order), off, choice&2 != 0, choice&4 != 0})
	}
	for _, order := range orders(3) {
		for choice := range 3 * 8 {
			add(order, choice)
		}
	}
	for place := range 5 {
		for choice := range 2 {
			add([]int{0, 1, 2, 3, 4}, 8*place+4*(place%2)+choice)
		}
	}
	for seed, run := range runs {
		t.Run(fmt.Sprintf("%+v", run), func(t *testing.T) {
			t.Parallel()
			if err := run.live(uint64(seed)); err != nil {
				t.Error(err)
			}
		})
	}
}

func (s startOrder) live(seed uint64) error {
	w := s.world(seed)
	cutPower(w)
	w.load.startClients()
	if s.records {
		startInOrder(w, s.order, second)
		w.run(w.now+startsApart, nil)
		cutPower(w)
	}
	w.run(w.now+startsApart, nil)
	w.ages.setClock(w.nodes[s.wrong], s.off)
	last := len(s.order) - 1
	before := w.stats.Confirmed
	startInOrder(w, s.order[:last], startsApart)
	w.run(w.now+10*startsApart, func() bool { return w.stats.Confirmed > before })
	if w.stats.Confirmed == before {
		w.violate("L1", "a majority confirms no message")
	}
	if !s.unseen {
		startInOrder(w, s.order[last:], startsApart)
		w.ages.setClock(w.nodes[s.wrong], 0)
		w.run(w.now+5*second, nil)
	}
	cutPower(w)
	w.ages.setClock(w.nodes[s.wrong], 0)
	reversed := slices.Clone(s.order)
	slices.Reverse(reversed)
	startInOrder(w, reversed, startsApart)
	w.settle()
	if w.failure == nil && w.coverage[markAged] == 0 {
		w.violate("max-age", "no message has gone")
	}
	return w.failure
}

// world returns a run of hours without drawn faults.
func (s startOrder) world(seed uint64) *World {
	w := newWorld(seed, 1)
	w.draw()
	w.drawAges()
	w.ages.limit(startsAge)
	w.ages.anyStamps = true
	w.opts.nodes = len(s.order)
	w.opts.replicas = 3
	w.opts.streams = 2
	w.opts.compactRate = -1
	w.build()
	for _, n := range w.nodes {
		n.skew = 0
	}
	return w
}

// cutPower ends all nodes, and cancels their restarts.
func cutPower(w *World) {
	for _, n := range w.nodes {
		if n.up {
			n.blow()
			n.die()
			n.life++
		}
	}
}

func startInOrder(w *World, order []int, apart int64) {
	for _, i := range order {
		w.nodes[i].start()
		w.run(w.now+apart, nil)
	}
}
