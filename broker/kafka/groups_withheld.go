package kafka

import (
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
)

// Kafka keeps a group's offsets apart from its partitions, but here each partition's leader has them. Clients don't
// expect that one offset is unavailable while the others are there:
//
//   - They read none of their new partitions until they have the offsets of all. Java and librdkafka retry the whole
//     OffsetFetch after any error, and "no offset" would make them skip. So a join withholds a partition that has no
//     quorum, and the member is asked to join again once it has one.
//   - Java retries its commit before a join until the rebalance timeout, and an eager member reads nothing meanwhile. So
//     that commit fails with errRebalancing, after which Java goes on.
//
// An election is too short for either, and requests wait for it. A client that leads a group withholds nothing.

// withoutQuorum returns the partitions of some topics for which askLeader would return errNoQuorum.
func (h *handlers) withoutQuorum(view *catalog.State, topics []string) catalog.KafkaPartitions {
	partitions := catalog.KafkaPartitions{}
	if h.client.Broker().Obstacles().None() {
		return partitions
	}
	for _, topic := range topics {
		for i, name := range view.KafkaTopic(h.client.VHost(), topic).Streams {
			if stream, exists := view.Stream(h.client.VHost(), name); exists {
				if _, service := h.client.Service(stream.Incarnation); service.Refuses {
					partitions[topic] = append(partitions[topic], int32(i))
				}
			}
		}
	}
	return partitions
}

// withheld returns the partitions that a join must not add to those that its member holds. atJoin is the view in
// which the join began. The member's heartbeat asks for another join once it may have them. They are of three kinds:
//
//   - Partitions without a quorum, for the reasons above.
//   - Partitions that the member claims to own; see catalog.AssignKafkaMember.
//   - Partitions that were added to a topic while the join waited. An eager member on sarama has refreshed its metadata
//     before the join, and would not read a newer partition until its next refresh, ten minutes later. A whole new topic
//     is not withheld, because it has no remembered start, so a member at latest would skip records meanwhile.
func (h *handlers) withheld(s subscription, atJoin *catalog.State) catalog.KafkaPartitions {
	view := h.client.Directory().View()
	partitions := h.withoutQuorum(view, s.topics)
	for _, topic := range s.topics {
		if view.SameTopicsAndPermissions(atJoin) {
			break
		}
		known := len(atJoin.KafkaTopic(h.client.VHost(), topic).Streams)
		if known == 0 {
			continue
		}
		count := len(view.KafkaTopic(h.client.VHost(), topic).Streams)
		for partition := known; partition < count; partition++ {
			partitions[topic] = append(partitions[topic], int32(partition))
		}
	}
	for topic, owned := range s.owned {
		partitions[topic] = append(partitions[topic], owned...)
	}
	for _, numbers := range partitions {
		slices.Sort(numbers)
	}
	return partitions
}

// isSettled reports whether a join would change nothing for a member.
func (h *handlers) isSettled(view *catalog.State, ref catalog.KafkaMemberRef, m *catalog.KafkaMember) bool {
	if g := ledGroup(view, ref); g != nil {
		return g.Led.Phase != catalog.LedJoining
	}
	if view.KafkaNeedsLeader(ref.VHost, ref.Group, &m.KafkaConsumer) { // the last obstacle to a handover has left
		return false
	}
	_, settled := view.KafkaAssignment(ref, nil)
	if !settled { // which is rare, so most heartbeats are spared the second walk
		_, settled = view.KafkaAssignment(ref, h.withoutQuorum(view, m.Topics))
	}
	return settled
}

// mustJoin reports whether a request comes from a classic member whose next heartbeat gets errRebalancing.
func (h *handlers) mustJoin(c *caller) bool {
	view := h.client.Directory().View()
	m, err := c.findIn(view)
	return err == nil && !c.choseID && !h.isSettled(view, c.ref, m)
}
