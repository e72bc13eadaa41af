package catalog

import (
	"cmp"
	"slices"
)

// A partition's target is the member that should read it. A KafkaGroup chooses the targets of all its partitions, by one
// of two rules:
//
//	sticky       a partition keeps its target as far as the balance allows; see kafka_sticky.go
//	by number    the partition's number or slot, modulo the count of its members; see newKafkaPlan
//
// The second is the rule of Group.elect, which would need an entry of each member in each partition. That is three
// million entries for 3,000 members on 1,000 partitions, so the target is chosen here instead.
//
// Stream consumers subscribe to one partition after the other, and need not have an id that ties those subscriptions
// together. So nobody knows their share, and a group that has one goes by number.

// stickyAssignors make a group sticky, unless another member needs co-partitioning. The first is the consumer protocol's.
var stickyAssignors = []string{"uniform", "sticky", "cooperative-sticky"}

// IsStickyAssignor reports whether an assignor promises to move few partitions.
func IsStickyAssignor(name string) bool { return slices.Contains(stickyAssignors, name) }

// setsTargets is false while a node of an earlier release applies the same commands.
func (s *State) setsTargets() bool { return s.Agreed() >= Release011 }

// setTargets chooses the targets, and leaves each partition only the entries that it needs.
func (plan *kafkaPlan) setTargets(s *State, g *KafkaGroup) {
	present := make([]*Group, len(plan.partitions))
	isSticky := g.usesAssignor(stickyAssignors...) && !g.usesAssignor(rangeAssignor)
	for i, planned := range plan.partitions {
		p, exists := s.Group(g.VHost, planned.stream, g.Name)
		if !exists {
			p = &Group{Partition: planned.partition}
		}
		present[i] = p
		isSticky = isSticky && !slices.ContainsFunc(p.Members, func(m Member) bool { return m.isReachableStreamConsumer() })
	}
	if isSticky {
		for i, member := range stick(plan, present) {
			plan.partitions[i].target = kafkaEntryID(plan.ids[member])
		}
	} else {
		for i, planned := range plan.partitions {
			planned.target = plan.targetByNumber(planned, present[i])
		}
	}
	plan.trimEntries()
}

func (m *Member) isReachableStreamConsumer() bool { return !m.Kafka && m.Reach == Connected }

// subscriberOf returns the Kafka member that an id names, if it subscribes to the partition, or noMember.
func (plan *kafkaPlan) subscriberOf(planned *partitionPlan, id MemberID) int {
	if at, known := plan.index[id.Connection]; known && id.Node == "" && planned.subscribers.has(at) {
		return at
	}
	return noMember
}

// targetByNumber returns what Group.elect would if all subscribers had entries in p.
func (plan *kafkaPlan) targetByNumber(planned *partitionPlan, p *Group) MemberID {
	number := (&Group{Partition: p.Partition, Slot: planned.slot}).number()
	if number == Plain {
		return plan.activeOrOldest(planned, p)
	}
	var streamConsumers []Member
	for i := range p.Members {
		if p.Members[i].isReachableStreamConsumer() {
			streamConsumers = append(streamConsumers, p.Members[i])
		}
	}
	slices.SortStableFunc(streamConsumers, func(a, b Member) int { return cmp.Compare(a.sortKey(), b.sortKey()) })
	kafka := plan.sortedByID(planned.subscribers)

	// Find the member at this position as if both sorted lists were merged. Each stream consumer before it lowers the
	// index into kafka by one.
	position := number % (len(kafka) + len(streamConsumers))
	for _, m := range streamConsumers {
		lower, _ := slices.BinarySearchFunc(kafka, m.sortKey(), func(at int, key string) int { return cmp.Compare(plan.ids[at], key) })
		if lower == position {
			return m.MemberID
		}
		if lower > position {
			break
		}
		position--
	}
	return kafkaEntryID(plan.ids[kafka[position]])
}

func (plan *kafkaPlan) sortedByID(s *subscribers) []int {
	if s.byID == nil {
		s.byID = slices.SortedFunc(slices.Values(s.members), func(a, b int) int { return cmp.Compare(plan.ids[a], plan.ids[b]) })
	}
	return s.byID
}

// activeOrOldest is the rule for a stream that is no partition.
func (plan *kafkaPlan) activeOrOldest(planned *partitionPlan, p *Group) MemberID {
	isFit := func(m Member) bool {
		return m.isReachableStreamConsumer() || plan.subscriberOf(planned, m.MemberID) != noMember
	}
	if at := slices.IndexFunc(p.Members, func(m Member) bool { return m.Role == Active && isFit(m) }); at >= 0 {
		return p.Members[at].MemberID
	}
	if at := slices.IndexFunc(p.Members, isFit); at >= 0 {
		return p.Members[at].MemberID
	}
	return kafkaEntryID(plan.ids[planned.subscribers.members[0]])
}

// trimEntries keeps the entries of the holders and targets, and one for each member that is neither.
func (plan *kafkaPlan) trimEntries() {
	hasEntry := make([]bool, len(plan.ids))
	for _, planned := range plan.partitions {
		planned.members = nil
		for _, at := range []int{planned.holder, plan.subscriberOf(planned, planned.target)} {
			if at != noMember {
				planned.members = append(planned.members, at)
				hasEntry[at] = true
			}
		}
	}
	seen := map[*subscribers]bool{}
	for _, planned := range plan.partitions {
		if !seen[planned.subscribers] {
			seen[planned.subscribers] = true
			for _, at := range planned.subscribers.members {
				if !hasEntry[at] {
					planned.members = append(planned.members, at)
					hasEntry[at] = true
				}
			}
		}
		slices.Sort(planned.members)
		planned.members = slices.Compact(planned.members)
	}
}
