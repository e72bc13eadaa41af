package whole

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
)

// This file lets the cluster give up a member whose process goes on. The member later returns with positions that its
// successors have passed.

// evictMember cuts a member of the mixed group off beyond its session, or lets it hang beyond its rebalance timeout.
// The others must take all its partitions, and it must get its share again when it returns.
func (w *world) evictMember(how string) {
	k := w.kafka
	k.held.Store(true)
	lost, others := w.chooseKafkaMember(k.mixed)
	var recovers func()
	switch how {
	case "cut":
		cut := &split{machines: []int{lost.in.machine}, ended: make(chan struct{})}
		w.network.clientCut.Store(cut)
		recovers = func() { close(cut.ended) }
	case "hang":
		recovers = w.hangUntilRemoved(lost, others)
	default:
		w.fail("the script has an unknown way to evict a member: %s", how)
	}
	w.demand("K7", func() string { return k.mixed.imbalanceWithout(lost.in) })
	w.events.add("evictions by "+how, 1)
	recovers()
	w.demand("K5", k.mixed.imbalance)
	k.held.Store(false)
}

// chooseKafkaMember returns a member on franz-go, and the group's other services. It restarts one if it finds none.
func (w *world) chooseKafkaMember(g *kafkaGroup) (*kafkaMember, services) {
	for {
		w.awaitQuietGroups()
		if m := g.anyKafkaMember(); m != nil {
			return m, slices.DeleteFunc(slices.Clone(g.members), func(s *service) bool { return s.machine == m.in.machine })
		}
		w.pass(g.members[:1].stop)
		g.members[:1].start()
	}
}

// hangUntilRemoved blocks a member's handler, while its heartbeats go on. The others leave meanwhile, because only a
// member whose partitions change must join again.
func (w *world) hangUntilRemoved(m *kafkaMember, others services) (recovers func()) {
	released := make(chan struct{})
	m.hangsUntil.Store(&released)
	w.demand("K5", func() string { return unless(m.hangsUntil.Load() == nil, "a member does not poll") })
	w.pass(others.stop)
	w.sleep(rebalanceTimeout - heartbeatEvery)
	w.demand("K7", func() string {
		groups := slices.Collect(w.catalogView().KafkaGroups())
		stays := slices.ContainsFunc(groups, func(g *catalog.KafkaGroup) bool { return g.Name == m.group.name })
		return unless(!stays, fmt.Sprintf("a hanging member of %s outlasts its rebalance timeout", m.group.name))
	})
	others.start()
	return func() { close(released) }
}
