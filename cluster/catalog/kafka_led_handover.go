package catalog

import "slices"

// A consumer group is handed over to a client once a member prefers a custom assignor that all members offer. Until
// then the catalog assigns, and such a member joins under the first assignor of its list that the catalog knows. So a
// rolling deploy from [range] to [custom, range] hands the group over when its last old member has left.

// KafkaNeedsLeader reports whether a consumer's join must be a JoinLedGroup.
func (s *State) KafkaNeedsLeader(vhost, group string, joining *KafkaConsumer) bool {
	g, exists := s.KafkaGroup(vhost, group)
	if !exists {
		g = &KafkaGroup{VHost: vhost, Name: group}
	}
	switch {
	case g.IsLed():
		return true
	case len(joining.CustomAssignors) == 0: // as in most joins
		return false
	}
	consumers := []*KafkaConsumer{joining}
	for i := range g.Members {
		if m := &g.Members[i]; m.ID != joining.ID {
			consumers = append(consumers, &m.KafkaConsumer)
		}
	}
	return agreeOnCustomAssignor(consumers) && s.readByStreamConsumers(g, append(g.Topics(), joining.Topics...)) == ""
}

func agreeOnCustomAssignor(consumers []*KafkaConsumer) bool {
	offers := map[string]int{}
	preferred := map[string]bool{}
	for _, c := range consumers {
		for i, name := range c.CustomAssignors {
			offers[name]++
			preferred[name] = preferred[name] || i < c.PreferredCustom
		}
	}
	return slices.ContainsFunc(consumers[0].CustomAssignors, func(name string) bool { return preferred[name] && offers[name] == len(consumers) })
}

// readByStreamConsumers returns a partition of the topics that a led group would take from stream consumers of its name,
// or "". A leader can't give them partitions, so they would stop for good.
func (s *State) readByStreamConsumers(g *KafkaGroup, topics []string) string {
	for _, topic := range topics {
		for _, stream := range s.KafkaTopic(g.VHost, topic).Streams {
			p, exists := s.Group(g.VHost, stream, g.Name)
			if exists && p.ledEntry() < 0 && slices.ContainsFunc(p.Members, func(m Member) bool { return !m.Kafka && m.Reach != PresumedDown }) {
				return stream
			}
		}
	}
	return ""
}

// handOver makes a group led. Its members keep their partitions until all have joined, and must begin anew if they are
// between the two halves of a join.
func (g *KafkaGroup) handOver(protocolType string) {
	g.Led = Led{Type: protocolType, Phase: LedJoining}
	for i := range g.Members {
		g.Members[i].Joining = false
	}
}
