package catalog

// One of several virtual hosts may take only this much of the totals. Members outlive their connections by up to 30
// minutes, so it could otherwise keep all others from joining.
const (
	kafkaVHostSubscriptionsMax = kafkaSubscriptionsMax / 10 * 9
	kafkaVHostMembersMax       = kafkaMembersMax / 10 * 9
)

// CheckShare refuses a join that would leave the other virtual hosts less than a tenth of the members or
// subscriptions. A join that adds nothing always passes.
//
// Call it before proposing the join. It is no part of apply, because nodes of two releases must decide a command
// alike. So joins at the same moment can exceed the share a little.
func (c *JoinKafkaGroup) CheckShare(s *State) *Refusal {
	g, exists := s.KafkaGroup(c.VHost, c.Group)
	if !exists {
		g = &KafkaGroup{VHost: c.VHost, Name: c.Group}
	}
	at := g.member(c.Consumer.ID)
	return s.checkKafkaShare(c.VHost, newSubscriptionCounter(g, newKafkaTopics(s)).added(at, c.Consumer.Topics), at < 0)
}

func (s *State) checkKafkaShare(vhost string, more int, isNew bool) *Refusal {
	if more <= 0 || s.VHostCount() == 1 {
		return nil
	}
	var members, subscriptions int
	for g := range s.KafkaGroups() {
		if g.VHost == vhost {
			members += len(g.Members)
			subscriptions += g.subscriptions()
		}
	}
	switch {
	case subscriptions+more > kafkaVHostSubscriptionsMax:
		return refuse(ErrLimit, "the Kafka groups of one of several virtual hosts may have %d subscriptions together", kafkaVHostSubscriptionsMax)
	case isNew && members >= kafkaVHostMembersMax:
		return refuse(ErrLimit, "the Kafka groups of one of several virtual hosts may have %d members together", kafkaVHostMembersMax)
	}
	return nil
}
