package catalog

import "slices"

// This file keeps the Kafka members' entries in the groups of their partitions.
//
// A KafkaGroup lists members with their topics, but roles change in a Group, of which each
// stream has its own. An entry is the Member that stands for a Kafka member there. A join or a leave
// changes only the KafkaGroup, and putKafkaGroup then derives the entries anew.
//
// Invariant: after each command, a partition has entries for its holder and its target, and an entry's Held agrees with
// its member's. A member with neither has an entry in its first partition, so that operators see it. Before Release011
// there are no targets, and each member has an entry in every partition of its topics.

// ledEntryID is the ID of a led group's only entry in a partition, which is always held. The catalog does not know
// which member reads there. No member's ID has a space.
const ledEntryID = "client-led group"

// IsLedGroup reports whether the entry stands for a whole led group.
func (m *Member) IsLedGroup() bool { return m.Kafka && m.Instance.ID == ledEntryID }

// ledEntry returns the index of such an entry, or −1.
func (g *Group) ledEntry() int {
	return slices.IndexFunc(g.Members, func(m Member) bool { return m.IsLedGroup() })
}

func kafkaEntryID(member string) MemberID { return MemberID{Connection: member} }

// putKafkaGroup stores a group, or drops it with its last member, and updates the groups of its partitions.
//
// It must also clear the streams that the group has left. A command may have changed which streams a
// topic means, so it finds those with before, the topics with which the present entries were made.
// A command that changes no topic passes the same value twice.
func (e *edit) putKafkaGroup(g *KafkaGroup, before, now *kafkaTopics) {
	if g.IsLed() {
		e.advance(g)
	}
	g.countSubscriptions(now)
	plan := newKafkaPlan(g, now)
	if e.setsTargets() && !g.IsLed() {
		plan.setTargets(&e.State, g)
	}
	for _, planned := range plan.partitions {
		e.putKafkaEntries(g, plan, planned)
	}
	if old, ok := e.KafkaGroup(g.VHost, g.Name); ok {
		for _, topic := range old.Topics() {
			for _, stream := range before.find(g.VHost, topic).Streams {
				if plan.byStream[stream] == nil {
					e.putKafkaEntries(g, plan, &partitionPlan{stream: stream}) // no Kafka members and no slot; stream consumers stay
				}
			}
		}
	}
	if len(g.Members) == 0 {
		e.kafkaGroups = e.kafkaGroups.remove(key(g.VHost, g.Name))
	} else {
		e.putKafkaRoles(g, plan)
	}
}

// putKafkaEntries makes one stream's group match its plan. The entries that stay keep their roles, new
// ones begin as Waiting, and storeGroup then changes the roles as far as is safe.
func (e *edit) putKafkaEntries(of *KafkaGroup, plan *kafkaPlan, planned *partitionPlan) {
	g, exists := e.Group(of.VHost, planned.stream, of.Name)
	if !exists {
		if _, exists := e.Stream(of.VHost, planned.stream); !exists { // a deleted stream's groups went with it
			return
		}
		g = &Group{VHost: of.VHost, Stream: planned.stream, Name: of.Name, Partition: planned.partition}
	}
	if plan.matches(planned, g) {
		return
	}
	g = g.clone()
	g.Slot = planned.slot
	g.Target = planned.target
	g.Members = slices.DeleteFunc(g.Members, func(m Member) bool { return m.Kafka && plan.entryOf(planned, &m) == noMember })
	present := map[int]bool{}
	for i := range g.Members {
		if m := &g.Members[i]; m.Kafka {
			at := plan.entryOf(planned, m)
			present[at] = true
			m.Held = at == planned.holder
		}
	}
	for _, at := range planned.members {
		if id := plan.ids[at]; !present[at] {
			g.Members = append(g.Members, Member{MemberID: kafkaEntryID(id), Role: Waiting, Instance: Instance{ID: id}, Kafka: true, Held: at == planned.holder})
		}
	}
	g.sortMembers()
	e.storeGroup(g)
}

// entryOf returns the member of an entry that should stay, or noMember.
func (plan *kafkaPlan) entryOf(planned *partitionPlan, entry *Member) int {
	at, known := plan.index[entry.Instance.ID]
	if _, stays := slices.BinarySearch(planned.members, at); known && stays {
		return at
	}
	return noMember
}

// matches spares most partitions a copy, because a join changes few of them.
func (plan *kafkaPlan) matches(planned *partitionPlan, g *Group) bool {
	count := 0
	for i := range g.Members {
		m := &g.Members[i]
		if !m.Kafka {
			continue
		}
		count++
		if at := plan.entryOf(planned, m); at == noMember || m.Held != (at == planned.holder) {
			return false
		}
	}
	return count == len(planned.members) && g.Slot == planned.slot && g.Target == planned.target
}
