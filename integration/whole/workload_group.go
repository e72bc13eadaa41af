package whole

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cluster/catalog"
)

// group is a consumer group on Millrace's client.
type group struct {
	progress
	size        int
	activations sync.Map // has the time at which each running activation began
}

// activation is the time for which a member has a partition.
type activation struct {
	member    *instance
	partition string
}

func (g *group) consume(in *instance) error {
	c := in.open("")
	if c == nil {
		return nil
	}
	defer c.Close()
	if !g.flow.super {
		return c.Consume(in.signaled, g.flow.name, g.name, func(_ context.Context, m client.Message) error { return g.handle(in, m) })
	}
	options := client.BatchOptions{Size: 1 + in.random.IntN(burstMax), Rebalanced: func(partition string, assigned bool) {
		if assigned {
			in.events.add("handovers", 1)
			g.begin(activation{in, partition})
		} else {
			g.activations.Delete(activation{in, partition})
		}
	}}
	return c.ConsumeBatch(in.signaled, g.flow.name, g.name, options, func(_ context.Context, batch []client.Message) error {
		for _, m := range batch {
			if err := g.handle(in, m); err != nil {
				return err
			}
		}
		return nil
	})
}

// begin records an activation, and checks that the partition's previous member has stopped. After a fault, the cluster may have
// given up a member that doesn't know it yet. Only checkActivation can judge that case.
func (g *group) begin(next activation) {
	in := next.member
	for key, began := range g.activations.Range {
		previous := key.(activation)
		overlaps := previous.partition == next.partition && previous.member.life.Err() == nil
		if overlaps && in.calm.since(began.(time.Time)) {
			in.fail("M4: without any fault, a member of %s gets %s before the previous one has stopped", g.name, next.partition)
		}
	}
	g.activations.Store(next, time.Now())
}

// watchActivations lets each ready node pass the changes of its groups to checkActivation.
func (w *world) watchActivations() {
	l := w.workload
	if l == nil {
		return
	}
	for _, m := range w.where(func(m *machine) bool { return m.node() != nil && !m.process.groupsWatched }) {
		m.process.groupsWatched = true
		m.node().AdminParts().Cluster.Subscribe(func(changes []catalog.Change) {
			for _, c := range changes {
				if c.Group != nil && c.GroupBefore != nil {
					l.checkActivation(c.GroupBefore, c.Group)
				}
			}
		})
	}
}

// checkActivation fails if the metadata activates a member while another one has neither stopped nor been given up.
func (p *platform) checkActivation(before, after *catalog.Group) {
	mayRead := func(m catalog.Member) bool { return m.Role != catalog.Waiting && m.Reach != catalog.PresumedDown }
	for _, next := range after.Members {
		if was, _ := before.Member(next.MemberID); was.Role == catalog.Active || next.Role != catalog.Active || !mayRead(next) {
			continue
		}
		p.events.add("checked activations", 1)
		for _, other := range after.Members {
			if other.MemberID != next.MemberID && mayRead(other) {
				p.fail("M4: the metadata activates a member of %s on %s while another one is %s", after.Name, after.Stream, other.Role)
			}
		}
	}
}

// imbalance returns "" if each partition has one active member, and no member has more than its share.
func (g *group) imbalance(logs []storedLog) string {
	if !g.flow.super {
		return ""
	}
	active := map[string]int{}
	shares := map[*instance]int{}
	for key := range g.activations.Range {
		if t := key.(activation); t.member.life.Err() == nil {
			active[t.partition]++
			shares[t.member]++
		}
	}
	for _, log := range logs {
		if active[log.stream] != 1 {
			return fmt.Sprintf("%s has %d active members on %s", g.name, active[log.stream], log.stream)
		}
	}
	most := slices.Max(slices.Collect(maps.Values(shares)))
	return unless((most-1)*g.size < len(logs), fmt.Sprintf("one of the %d members of %s has %d of %d partitions", g.size, g.name, most, len(logs)))
}
