package catalog

import (
	"cmp"
	"slices"
)

// Each heartbeat asks what its member should read. The entries know that, but finding a member's entries means a walk of
// all partitions of its topics. So each member has a copy of its roles, which no snapshot contains.

// KafkaRole is a member's part in a partition that it reads, or is to read.
type KafkaRole struct {
	Topic     string
	Partition int32
	Role      Role
	IsTarget  bool // it is active, or will be once another member has stopped
}

// Roles returns the member's roles by topic and partition. A stream that is in two of its topics appears only for the
// first, because it has only one offset. The members of a led group have none.
func (m *KafkaMember) Roles() []KafkaRole { return m.roles }

// putKafkaRoles stores a group with the roles that its entries have now. g must be a copy.
func (e *edit) putKafkaRoles(g *KafkaGroup, plan *kafkaPlan) {
	for i := range g.Members {
		g.Members[i].roles = nil
	}
	for _, planned := range plan.partitions {
		if p, exists := e.Group(g.VHost, planned.stream, g.Name); exists && !g.IsLed() {
			plan.copyRoles(p, planned, g.Members)
		}
	}
	for i := range g.Members {
		slices.SortFunc(g.Members[i].roles, func(a, b KafkaRole) int {
			return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
		})
	}
	e.kafkaGroups = e.kafkaGroups.put(key(g.VHost, g.Name), g)
}

// copyRoles gives the members their roles in one partition.
func (plan *kafkaPlan) copyRoles(p *Group, planned *partitionPlan, members []KafkaMember) {
	next := -1
	if p.awaitsMember() {
		next = p.elect(-1)
	}
	for i := range p.Members {
		entry := &p.Members[i]
		hasRole := entry.Role != Waiting || i == next
		if !entry.Kafka || !hasRole {
			continue
		}
		at, known := plan.index[entry.Instance.ID]
		if source, subscribes := planned.sourceFor(at); known && subscribes {
			role := KafkaRole{Topic: source.topic, Partition: source.partition, Role: entry.Role, IsTarget: entry.Role == Active || i == next}
			members[at].roles = append(members[at].roles, role)
		}
	}
}

// active returns the partitions of some sorted topics in which the member is active, as far as they pass a test.
func (m *KafkaMember) active(topics []string, passes func(topic string, partition int32) bool) KafkaPartitions {
	partitions := KafkaPartitions{}
	for _, r := range m.roles {
		if _, listed := slices.BinarySearch(topics, r.Topic); listed && r.Role == Active && passes(r.Topic, r.Partition) {
			partitions[r.Topic] = append(partitions[r.Topic], r.Partition)
		}
	}
	return partitions
}

// Assigned returns the partitions of some sorted topics that the member holds and may keep.
func (m *KafkaMember) Assigned(topics []string) KafkaPartitions { return m.active(topics, m.Held.Has) }

// available returns the partitions of some sorted topics that the member can take, apart from the withheld ones.
func (m *KafkaMember) available(topics []string, withheld ...KafkaPartitions) KafkaPartitions {
	return m.active(topics, func(topic string, partition int32) bool {
		isWithheld := slices.ContainsFunc(withheld, func(p KafkaPartitions) bool { return p.Has(topic, partition) })
		return !isWithheld && !m.Held.Has(topic, partition)
	})
}

// KafkaAssignment returns the partitions that a classic member holds and may keep. settled is false if it must join
// again, to give up others or to get more. It need not join for the withheld ones.
func (s *State) KafkaAssignment(ref KafkaMemberRef, withheld KafkaPartitions) (assigned KafkaPartitions, settled bool) {
	m, ok := s.KafkaMember(ref)
	if !ok {
		return nil, false
	}
	assigned = m.Assigned(m.Topics)
	return assigned, !m.Joining && assigned.Count() == m.Held.Count() && len(m.available(m.Topics, withheld)) == 0
}

// KafkaJoinMayWait reports whether a member will get more partitions once others have stopped. It is false
// while the member must give up one itself, because two members could otherwise wait for each other.
func (s *State) KafkaJoinMayWait(ref KafkaMemberRef) bool {
	m, ok := s.KafkaMember(ref)
	has := func(role Role) bool {
		return slices.ContainsFunc(m.roles, func(r KafkaRole) bool { return r.Role == role })
	}
	return ok && has(Waiting) && !has(Stopping)
}
