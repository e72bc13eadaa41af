package catalog

import "slices"

// followKafkaTopics ends each command. If that has changed the topics of a Kafka group, the members enter the added
// partitions in the same step, without waiting for their clients.
//
// A client keeps a position in memory for each partition that it holds, and knows that partition only by its number.
// If the number now means another stream or timeline, the client would skip records there, and commit that. So such a
// member is removed. Its client is told at its next request, and returns to the stored offsets. A partition that is
// just gone does no such harm, and causes an orderly rebalance.
func (e *edit) followKafkaTopics(before *State) {
	if e.kafkaGroups.len() == 0 || !e.mayChangeTopics(before) {
		return
	}
	old := newKafkaTopics(before)
	now := newKafkaTopics(&e.State)
	changed := topicChanges{before: old, now: now, known: map[[2]string]bool{}}
	_, total := e.kafkaTotals()
	for was := range before.KafkaGroups() {
		if !changed.affect(was) {
			continue
		}
		g := e.modifyKafkaGroup(was.VHost, was.Name)
		if !g.IsLed() {
			g.Members = slices.DeleteFunc(g.Members, func(m KafkaMember) bool { return changed.displace(g.VHost, &m) })
		} else if changed.displaceAll(g) {
			g.Members = nil
		}
		total -= was.subscriptions()
		g.trimToLimit(now, min(kafkaGroupSubscriptionsMax, kafkaSubscriptionsMax-total))
		total += g.subscriptions()
		e.putKafkaGroup(g, old, now)
	}
}

// revisitKafkaGroup has the command end with followStreamConsumers for the Kafka group of that name, if there is one.
func (e *edit) revisitKafkaGroup(vhost, name string) {
	if _, exists := e.KafkaGroup(vhost, name); exists {
		e.revisit = append(e.revisit, key(vhost, name))
	}
}

// followStreamConsumers ends each command too. If that has changed the stream consumers which share partitions with a
// Kafka group, the group's targets and its members' roles follow in the same step.
func (e *edit) followStreamConsumers() {
	slices.Sort(e.revisit)
	for _, id := range slices.Compact(e.revisit) {
		was, exists := e.kafkaGroups.get(id)
		if !exists || was.IsLed() {
			continue
		}
		g := e.modifyKafkaGroup(was.VHost, was.Name)
		if topics := newKafkaTopics(&e.State); e.setsTargets() {
			e.putKafkaGroup(g, topics, topics)
		} else {
			e.putKafkaRoles(g, newKafkaPlan(g, topics))
		}
	}
}

// mayChangeTopics is false for the frequent commands, such as elections.
func (e *edit) mayChangeTopics(before *State) bool {
	if !e.SameTopics(before) {
		return true
	}
	return slices.ContainsFunc(e.changes, func(c Change) bool { return c.Kind == StreamChanged && !keepsPositions(c.Before, c.Stream) })
}

// keepsPositions reports whether a consumer's position in one stream holds in the other. Both may be nil.
func keepsPositions(x, y *Stream) bool {
	if x == nil || y == nil {
		return x == y
	}
	return x.Name == y.Name && x.Incarnation == y.Incarnation && x.Timeline().ID == y.Timeline().ID && x.Mirror.Switched == y.Mirror.Switched
}

// trimToLimit counts the members' subscriptions anew, and removes the newest members beyond a limit. Their next join is refused.
func (g *KafkaGroup) trimToLimit(topics *kafkaTopics, subscriptionsMax int) {
	g.countSubscriptions(topics)
	for i := range g.Members {
		subscriptionsMax -= g.Members[i].Subscriptions
		if subscriptionsMax < 0 {
			g.Members = g.Members[:i]
			return
		}
	}
}

// topicChanges compares the topics before and after a command.
type topicChanges struct {
	before, now *kafkaTopics
	known       map[[2]string]bool // the results of differs
}

// partitions counts those that a topic had or has.
func (c topicChanges) partitions(vhost, topic string) int {
	return max(len(c.before.find(vhost, topic).Streams), len(c.now.find(vhost, topic).Streams))
}

func (c topicChanges) differs(vhost, topic string) bool {
	differs, known := c.known[[2]string{vhost, topic}]
	if known {
		return differs
	}
	for i := range int32(c.partitions(vhost, topic)) {
		differs = differs || !keepsPositions(c.before.stream(vhost, topic, i), c.now.stream(vhost, topic, i))
	}
	c.known[[2]string{vhost, topic}] = differs
	return differs
}

func (c topicChanges) affect(g *KafkaGroup) bool {
	return slices.ContainsFunc(g.Members, func(m KafkaMember) bool {
		return slices.ContainsFunc(m.Topics, func(topic string) bool { return c.differs(g.VHost, topic) })
	})
}

// displace reports whether a member must go, because a position of its client is void, or a switch has moved its
// group to another site.
func (c topicChanges) displace(vhost string, m *KafkaMember) bool {
	for _, topic := range m.Topics {
		if !c.differs(vhost, topic) {
			continue
		}
		for i := range int32(len(c.now.find(vhost, topic).Streams)) {
			stream := c.now.stream(vhost, topic, i)
			if stream == nil {
				continue
			}
			void := m.Held.Has(topic, i) && !keepsPositions(c.before.stream(vhost, topic, i), stream)
			if void || stream.Mirror.Switched {
				return true
			}
		}
	}
	return false
}

// displaceAll is displace for a led group, of which any member may hold any partition. A deleted partition counts too,
// because nothing tells when its member has given it up, and the number may return for another stream.
func (c topicChanges) displaceAll(g *KafkaGroup) bool {
	for _, topic := range g.Topics() {
		for i := range int32(c.partitions(g.VHost, topic)) {
			before := c.before.stream(g.VHost, topic, i)
			now := c.now.stream(g.VHost, topic, i)
			if before != nil && !keepsPositions(before, now) || now != nil && now.Mirror.Switched {
				return true
			}
		}
	}
	return false
}
