package catalog

import (
	"maps"
	"math"
	"slices"
)

// In Kafka's consumer protocol (KIP-848), a member sends only heartbeats. Each answer has its assignment, and the client
// lists the partitions that it owns whenever those have changed. This is how partition 1 moves from a to a newcomer b:
//
//	heartbeat          a                 b                 answer
//	                   active, held
//	b: joins           stopping, held    waiting           nothing
//	a: no list         stopping, held    waiting           partition 0
//	a: list [0]                          active            partition 0
//	b: no list                           active, held      partition 1
//
// Only the heartbeats that change a row need a command. Each of those raises the member's epoch, which is its Generation.

// SpeaksConsumerProtocol is false for a member of the classic protocol.
func (m *KafkaMember) SpeaksConsumerProtocol() bool { return m.FirstEpoch != 0 }

// IsPaused reports whether a static member of the consumer protocol has stopped, and waits for its next process.
func (m *KafkaMember) IsPaused() bool { return m.SpeaksConsumerProtocol() && m.Nonce == "" }

// HasHadEpoch reports whether an epoch belongs to the member's present membership.
func (m *KafkaMember) HasHadEpoch(epoch int32) bool {
	return m.FirstEpoch <= epoch && epoch <= m.Generation
}

// KafkaMemberByNonce finds a member of the consumer protocol. Its client chooses an id, and Nonce is a hash of that.
func (s *State) KafkaMemberByNonce(vhost, group, nonce string) (*KafkaMember, bool) {
	if g, ok := s.KafkaGroup(vhost, group); ok {
		if at := g.memberByNonce(nonce); at >= 0 {
			return &g.Members[at], true
		}
	}
	return nil, false
}

func (g *KafkaGroup) memberByNonce(nonce string) int {
	for i := range g.Members {
		if m := &g.Members[i]; m.Nonce == nonce && m.SpeaksConsumerProtocol() {
			return i
		}
	}
	return -1
}

// ReconcileKafkaMember is a heartbeat that changes something.
type ReconcileKafkaMember struct {
	// Join has the topics that the member wants, and the partitions that its client may be reading. With New, the
	// member begins anew, and holds nothing.
	Join JoinKafkaGroup `json:"join"`
	// Epoch is the member's in the proposer's view, and AckedEpoch is the client's. Both are 0 with New.
	Epoch      int32 `json:"epoch,omitempty"`
	AckedEpoch int32 `json:"acked_epoch,omitempty"`
	// Takes lets the member take the partitions that are free for it, except for the withheld ones.
	Takes    bool            `json:"takes,omitempty"`
	Withheld KafkaPartitions `json:"withheld,omitempty"`
}

// WouldChange reports whether the command would change more than the member's epoch.
func (c *ReconcileKafkaMember) WouldChange(m *KafkaMember) bool {
	next := &c.Join.Consumer
	kept := c.kept(m)
	sameSubscription := slices.Equal(next.Names, m.Names) && next.Pattern == m.Pattern && slices.Equal(c.topics(kept), m.Topics)
	sameSettings := next.Assignor == m.Assignor && next.RebalanceMS == m.RebalanceMS
	return !sameSubscription || !sameSettings || kept.Count() < m.Held.Count() || len(c.Gains(m)) > 0
}

// WasLastAppliedTo reports whether the command can be the last one that has changed a member.
func (c *ReconcileKafkaMember) WasLastAppliedTo(m *KafkaMember) bool {
	if c.Join.New {
		return m.Generation == m.FirstEpoch
	}
	return m.Generation == c.Epoch+1 && m.HasHadEpoch(c.Epoch)
}

// kept returns the partitions that stay held. One is free only when the assignment and the client's list both lack it,
// because a client that has just been given a partition does not list it yet.
//
// A deleted partition stays held until then too. If its topic is created again meanwhile, followKafkaTopics then removes
// the member, which would otherwise read on from its old position.
func (c *ReconcileKafkaMember) kept(m *KafkaMember) KafkaPartitions {
	assigned := m.Assigned(c.Join.Consumer.Topics)
	kept := KafkaPartitions{}
	for topic, held := range m.Held { // order-free: it filters a map
		for _, partition := range held {
			if assigned.Has(topic, partition) || c.Join.Owned.Has(topic, partition) {
				kept[topic] = append(kept[topic], partition)
			}
		}
	}
	return kept
}

// topics returns the member's next Topics. One that it no longer wants stays until the member has given up its
// partitions, or their next members would start too early.
func (c *ReconcileKafkaMember) topics(kept KafkaPartitions) []string {
	all := slices.AppendSeq(slices.Clone(c.Join.Consumer.Topics), maps.Keys(kept)) // order-free: it is sorted
	slices.Sort(all)
	return slices.Compact(all)
}

// Gains returns the partitions that a member would take now.
//
// It takes none while it must give one up, because a new epoch would restart its rebalance timeout. Nor does it take one
// that its client lists, for the reason at AssignKafkaMember.Withheld.
func (c *ReconcileKafkaMember) Gains(m *KafkaMember) KafkaPartitions {
	topics := c.Join.Consumer.Topics
	if !c.Takes || m.Assigned(topics).Count() < m.Held.Count() {
		return nil
	}
	return m.available(topics, c.Withheld, c.Join.Owned)
}

// enter refuses with ErrGroupDiffers if the group is led.
func (c *ReconcileKafkaMember) enter(k *kafkaEdit) *Refusal {
	if r := c.Join.check(k.topics); r != nil {
		return r
	}
	g := k.group
	switch {
	case c.Join.Consumer.Nonce == "":
		return refuse(ErrBadArgument, "a member of the consumer protocol needs a nonce")
	case g.IsLed():
		return refuse(ErrGroupDiffers, "a client leads group %q, so its members must use the classic protocol", g.Name)
	case c.Join.New:
		return c.begin(k)
	}
	at := g.memberByNonce(c.Join.Consumer.Nonce)
	if at < 0 {
		return missingKafkaMember(g.Name)
	}
	earlier := &g.Members[at]
	if earlier.Generation != c.Epoch || earlier.ID != c.Join.Consumer.ID {
		return refuse(ErrStaleVersion, "the member has changed meanwhile")
	}
	if earlier.Generation == math.MaxInt32 { // its client joins anew
		return missingKafkaMember(g.Name)
	}
	next := KafkaMember{KafkaConsumer: c.Join.Consumer, FirstEpoch: earlier.FirstEpoch, AckedEpoch: c.AckedEpoch, Held: c.kept(earlier)}
	next.Topics = c.topics(next.Held)
	if r := k.admit(&c.Join, at, next); r != nil {
		return r
	}
	g.Members[at].Generation = k.edit.generationAfter(c.Epoch)
	return nil
}

// begin starts a membership. A client keeps its id when it joins again, and a static member has its ID in each process:
//
//	the group has
//	the nonce                               that member begins anew, so a repeated join adds no second one
//	the ID, paused or as a classic member   the newcomer takes its place and its targets
//	the ID otherwise                        ErrMemberReplaced, or two processes would displace each other for ever
func (c *ReconcileKafkaMember) begin(k *kafkaEdit) *Refusal {
	g := k.group
	next := KafkaMember{KafkaConsumer: c.Join.Consumer}
	at := g.memberByNonce(next.Nonce)
	if at >= 0 {
		next.ID = g.Members[at].ID
	} else if at = g.member(next.ID); at >= 0 {
		earlier := &g.Members[at]
		isRunning := earlier.SpeaksConsumerProtocol() && !earlier.IsPaused()
		if isRunning || earlier.User != next.User || earlier.ByToken != next.ByToken {
			return refuse(ErrMemberReplaced, "another process has the instance id %q in group %q", next.InstanceID, g.Name)
		}
	}
	next.Generation = k.edit.firstGeneration(g)
	next.FirstEpoch = next.Generation
	return k.admit(&c.Join, at, next)
}

// take adds the member's gains. The member may be gone, if a later change of the same command has removed it.
func (c *ReconcileKafkaMember) take(k *kafkaEdit) {
	at := k.group.memberByNonce(c.Join.Consumer.Nonce)
	if at < 0 {
		return
	}
	m := k.group.Members[at]
	if gains := c.Gains(&m); len(gains) > 0 {
		m.Held = m.Held.with(gains)
		k.replace(at, m)
	}
}

// pause lets a member hold nothing, and belong to no client. It stays the target of its partitions until its session ends.
func (k *kafkaEdit) pause(found *KafkaGeneration) *Refusal {
	at, r := found.findIn(k.group)
	if r != nil {
		return r
	}
	m := k.group.Members[at]
	if !m.SpeaksConsumerProtocol() {
		return refuse(ErrBadArgument, "only a member of the consumer protocol can pause")
	}
	m.Nonce = ""
	m.Held = nil
	m.Generation = k.edit.generationAfter(m.Generation)
	k.replace(at, m)
	return nil
}
