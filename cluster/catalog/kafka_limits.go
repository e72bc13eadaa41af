package catalog

import "slices"

const (
	// kafkaGroupSubscriptionsMax bounds a group, because each of its commands walks all its partitions and members' topics.
	kafkaGroupSubscriptionsMax = 25_000
	// Members outlive their connections, so only these bound the memory that they take on every node.
	kafkaSubscriptionsMax = 250_000
	kafkaMembersMax       = 20_000
)

// countSubscriptions sets what each member counts towards the limits. That follows its memory: a topic's oldest
// subscriber counts the partitions, and a missing topic as one. Each member counts at least as one.
//
//	a further subscriber counts
//	in a led group        nothing, because its topics count as bytes; see kafka_led_limits.go
//	before Release011     the partitions again, because it has an entry in each
//	otherwise             one for the topic
func (g *KafkaGroup) countSubscriptions(topics *kafkaTopics) {
	counter := subscriptionCounter{group: g, topics: topics, counted: map[string]bool{}}
	for i := range g.Members {
		m := &g.Members[i]
		if i > 1 && g.repeatsTopics(i) && g.repeatsTopics(i-1) {
			m.Subscriptions = g.Members[i-1].Subscriptions
			continue
		}
		m.Subscriptions = counter.count(m.Topics)
		counter.include(m.Topics)
	}
}

// subscriptionCounter applies that rule to one member at a time.
type subscriptionCounter struct {
	group   *KafkaGroup
	topics  *kafkaTopics
	counted map[string]bool // the topics that have a subscriber
}

// newSubscriptionCounter returns a counter for the joins of a group.
func newSubscriptionCounter(g *KafkaGroup, topics *kafkaTopics) *subscriptionCounter {
	c := &subscriptionCounter{group: g, topics: topics, counted: map[string]bool{}}
	c.include(g.Topics())
	return c
}

func (c *subscriptionCounter) include(topics []string) {
	for _, topic := range topics {
		c.counted[topic] = true
	}
}

func (c *subscriptionCounter) count(topics []string) (n int) {
	for _, topic := range topics {
		switch {
		case c.counted[topic] && c.group.IsLed():
		case c.counted[topic] && c.topics.state.setsTargets():
			n++
		default:
			n += max(len(c.topics.find(c.group.VHost, topic).Streams), 1)
		}
	}
	return max(n, 1)
}

// added returns what the group gains if the member at an index, or a new one for −1, subscribes to some topics.
func (c *subscriptionCounter) added(at int, topics []string) int {
	switch {
	case at < 0:
		return c.count(topics)
	case slices.Equal(topics, c.group.Members[at].Topics):
		return 0
	}
	return c.count(topics) - c.count(c.group.Members[at].Topics) - c.freed(at, topics)
}

// freed counts what else the group loses with the dropped topics of which the member is the only subscriber. count has
// taken each of those as one.
func (c *subscriptionCounter) freed(at int, topics []string) (n int) {
	if !c.topics.state.setsTargets() || c.group.IsLed() {
		return 0
	}
	others := KafkaGroup{Members: slices.Delete(slices.Clone(c.group.Members), at, at+1)}
	staying := slices.Concat(others.Topics(), topics)
	slices.Sort(staying)
	for _, topic := range c.group.Members[at].Topics {
		if _, stays := slices.BinarySearch(staying, topic); !stays {
			n += max(len(c.topics.find(c.group.VHost, topic).Streams), 1) - 1
		}
	}
	return n
}

func (g *KafkaGroup) subscriptions() (n int) {
	for i := range g.Members {
		n += g.Members[i].Subscriptions
	}
	return n
}

// KafkaSubscriptionsOf counts the subscriptions of a user's members, which its limit MaxChannels covers.
func (s *State) KafkaSubscriptionsOf(user string) (n int) {
	for g := range s.KafkaGroups() {
		for i := range g.Members {
			if g.Members[i].User == user {
				n += g.Members[i].Subscriptions
			}
		}
	}
	return n
}

func (s *State) kafkaTotals() (members, subscriptions int) {
	for g := range s.KafkaGroups() {
		members += len(g.Members)
		subscriptions += g.subscriptions()
	}
	return members, subscriptions
}

// checkLimits gets the state before a join that adds more subscriptions, and the group's sum after it.
func (c *JoinKafkaGroup) checkLimits(s *State, ofGroup, more int, isNew bool) *Refusal {
	members, subscriptions := s.kafkaTotals()
	switch {
	case ofGroup > kafkaGroupSubscriptionsMax:
		return refuse(ErrLimit, "the members of group %q may have %d subscriptions together", c.Group, kafkaGroupSubscriptionsMax)
	case subscriptions+more > kafkaSubscriptionsMax:
		return refuse(ErrLimit, "the members of all Kafka groups may have %d subscriptions together", kafkaSubscriptionsMax)
	case isNew && members >= kafkaMembersMax:
		return refuse(ErrLimit, "all Kafka groups may have %d members together", kafkaMembersMax)
	case c.UserMax != nil && s.KafkaSubscriptionsOf(c.Consumer.User)+more > *c.UserMax:
		return refuse(ErrLimit, "the member's partitions would exceed the %s of user %q", MaxChannels, c.Consumer.User)
	}
	return nil
}
