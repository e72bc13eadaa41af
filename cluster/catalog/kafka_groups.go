package catalog

import (
	"iter"
	"maps"
	"slices"
)

// A Kafka consumer subscribes to topics, but Group works by partition. So each consumer is recorded twice:
//
//	KafkaGroup "billing"                    Group orders-0/billing   Group orders-1/billing
//	  member a: topic orders, holds 0  ───→   a: active, held          a: waiting
//	  member b: topic orders, holds 1  ───→   b: waiting               b: active, held
//	                                          a stream consumer        a stream consumer
//
// The entries on the right follow from the left (kafka_entries.go), and Group.evaluate gives them their roles, as it
// does for stream consumers. So both kinds share the work, and no client computes an assignment.
//
// A stream consumer is told of each new role at once. A Kafka consumer learns only at its next join, which may be
// minutes away. So the catalog records what each member holds: the partitions that it was given, and has not given
// up in a later join. A held partition waits for its member, and any other moves at once.
//
// A member belongs to no node or connection. Any node can answer its requests from the catalog, and a node's restart
// causes no rebalance. Only the timeouts need a clock, so the metadata's leader keeps those.
//
// Connect, Kafka Streams and custom assignors need a client to assign after all; see kafka_led.go.

// KafkaGroup is the Kafka consumers of one virtual host that share a group id.
type KafkaGroup struct {
	VHost string `json:"vhost"`
	Name  string `json:"name"`
	// Generation is that of the newest join.
	Generation int32 `json:"generation"`
	// Members are in the order of their first joins. The list is never empty.
	Members []KafkaMember `json:"members"`
	// Led is zero while the catalog assigns the partitions.
	Led Led `json:"led,omitzero" since:"10"`
}

// KafkaConsumer is what a member has said in its last join.
type KafkaConsumer struct {
	// ID orders the members as Instance.ID does. A static member keeps it through restarts.
	ID string `json:"id"`
	// Nonce tells the processes that have had an ID apart.
	Nonce   string `json:"nonce"`
	User    string `json:"user"`
	ByToken bool   `json:"by_token,omitempty"`

	Topics      []string `json:"topics"` // sorted; they need not exist
	Assignor    string   `json:"assignor"`
	SessionMS   int32    `json:"session_ms"`
	RebalanceMS int32    `json:"rebalance_ms"`

	// CustomAssignors are those that it offers and only a client can run, each once. It prefers the first
	// PreferredCustom of them to Assignor.
	CustomAssignors []string `json:"custom_assignors,omitempty" since:"10"`
	PreferredCustom int      `json:"preferred_custom,omitempty" since:"10"`

	// These are for operators.
	InstanceID string `json:"instance_id,omitempty"` // of a static member
	ClientID   string `json:"client_id,omitempty"`
	Host       string `json:"host"`
	Node       string `json:"node"` // that took the join
}

// KafkaMember is one consumer of a KafkaGroup.
type KafkaMember struct {
	KafkaConsumer
	Generation int32 `json:"generation"` // of its last join
	// Joining means that this join still lacks its assignment.
	Joining bool `json:"joining,omitempty"`
	// Held are the partitions that the client may be reading. Some may have been deleted since.
	Held KafkaPartitions `json:"held,omitempty"`
	// Subscriptions counts the partitions of its topics towards the limits; see countSubscriptions.
	Subscriptions int `json:"subscriptions"`

	// These belong to a led group. LedGeneration is the last one that the member was part of, and is 0 before its
	// first. Only until then may it have Held partitions.
	LedGeneration int32         `json:"led_generation,omitempty" since:"10"`
	Protocols     []LedProtocol `json:"protocols,omitempty" since:"10"`
	Assignment    []byte        `json:"assignment,omitempty" since:"10"`
}

// KafkaPartitions lists partitions by topic, in ascending order.
type KafkaPartitions map[string][]int32

// Has reports whether a partition is listed.
func (p KafkaPartitions) Has(topic string, partition int32) bool {
	_, found := slices.BinarySearch(p[topic], partition)
	return found
}

// within returns the partitions of some topics.
func (p KafkaPartitions) within(topics []string) KafkaPartitions {
	some := KafkaPartitions{}
	for _, topic := range topics {
		if partitions, listed := p[topic]; listed {
			some[topic] = partitions
		}
	}
	return some
}

func (p KafkaPartitions) count() (n int) {
	for _, partitions := range p { // order-free: a sum
		n += len(partitions)
	}
	return n
}

// KafkaMemberRef names a member.
type KafkaMemberRef struct {
	VHost string `json:"vhost"`
	Group string `json:"group"`
	ID    string `json:"id"`
}

// KafkaGroups yields all of them, by virtual host and name.
func (s *State) KafkaGroups() iter.Seq[*KafkaGroup] { return values(s.kafkaGroups.all()) }

// KafkaGroup looks a group up.
func (s *State) KafkaGroup(vhost, name string) (*KafkaGroup, bool) {
	return s.kafkaGroups.get(key(vhost, name))
}

// KafkaMember looks a member up.
func (s *State) KafkaMember(ref KafkaMemberRef) (*KafkaMember, bool) {
	if g, ok := s.KafkaGroup(ref.VHost, ref.Group); ok {
		if at := g.member(ref.ID); at >= 0 {
			return &g.Members[at], true
		}
	}
	return nil, false
}

func (g *KafkaGroup) member(id string) int {
	for i := range g.Members {
		if g.Members[i].ID == id {
			return i
		}
	}
	return -1
}

// Topics lists the topics of all members, sorted.
func (g *KafkaGroup) Topics() []string {
	all := map[string]bool{}
	for i := range g.Members {
		if g.repeatsTopics(i) {
			continue
		}
		for _, topic := range g.Members[i].Topics {
			all[topic] = true
		}
	}
	return slices.Sorted(maps.Keys(all))
}

// repeatsTopics reports whether a member has its predecessor's topics, as most do. That is cheaper than looking them up.
func (g *KafkaGroup) repeatsTopics(member int) bool {
	return member > 0 && slices.Equal(g.Members[member].Topics, g.Members[member-1].Topics)
}

// isWellFormed checks what the commands rely on.
func (g *KafkaGroup) isWellFormed() bool {
	for _, m := range g.Members {
		for topic, partitions := range m.Held { // order-free: any fault gives the same answer
			if !slices.Contains(m.Topics, topic) || slices.ContainsFunc(partitions, func(p int32) bool { return p < 0 }) {
				return false
			}
		}
	}
	return len(g.Members) > 0 && g.isWellLed()
}

// countSubscriptions counts a missing topic as one, and each member at least as one. A led group has only one entry in a
// partition, so there a topic counts only for its oldest subscriber.
func (g *KafkaGroup) countSubscriptions(topics *kafkaTopics) {
	counted := map[string]bool{}
	for i := range g.Members {
		m := &g.Members[i]
		own := m.Topics
		if g.IsLed() && g.repeatsTopics(i) {
			own = nil
		} else if g.IsLed() {
			own = slices.DeleteFunc(slices.Clone(own), func(topic string) bool { return counted[topic] })
			for _, topic := range own {
				counted[topic] = true
			}
		}
		m.Subscriptions = topics.subscriptions(g.VHost, own)
	}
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

// kafkaSubscription is one partition of a member's topics.
type kafkaSubscription struct {
	topic     string
	partition int32
	group     *Group
	role      Role
}

// subscriptionsOf yields a stream that is in two of the member's topics only for the first, because it has only one offset.
func (s *State) subscriptionsOf(ref KafkaMemberRef, m *KafkaMember) iter.Seq[kafkaSubscription] {
	return func(yield func(kafkaSubscription) bool) {
		seen := map[string]bool{}
		for _, topic := range m.Topics {
			for i, stream := range s.KafkaTopic(ref.VHost, topic).Streams {
				g, exists := s.Group(ref.VHost, stream, ref.Group)
				if !exists || seen[stream] {
					continue
				}
				seen[stream] = true
				entry, _ := g.Member(kafkaEntryID(m.ID))
				if !yield(kafkaSubscription{topic: topic, partition: int32(i), group: g, role: entry.Role}) {
					return
				}
			}
		}
	}
}

// KafkaAssignment returns the partitions that a member holds and may keep. settled is false if it must join again,
// to give up others or to get more. It need not join for the withheld ones.
func (s *State) KafkaAssignment(ref KafkaMemberRef, withheld KafkaPartitions) (assigned KafkaPartitions, settled bool) {
	m, ok := s.KafkaMember(ref)
	if !ok {
		return nil, false
	}
	assigned = KafkaPartitions{}
	getsMore := false
	for sub := range s.subscriptionsOf(ref, m) {
		if sub.role != Active {
			continue
		}
		if m.Held.Has(sub.topic, sub.partition) {
			assigned[sub.topic] = append(assigned[sub.topic], sub.partition)
		} else if !withheld.Has(sub.topic, sub.partition) {
			getsMore = true
		}
	}
	return assigned, !m.Joining && !getsMore && assigned.count() == m.Held.count()
}

// KafkaJoinMayWait reports whether a joining member will get more partitions once others have stopped. It is false
// while the member must give up one itself, because two members could otherwise wait for each other.
func (s *State) KafkaJoinMayWait(ref KafkaMemberRef) (waits bool) {
	m, ok := s.KafkaMember(ref)
	if !ok {
		return false
	}
	for sub := range s.subscriptionsOf(ref, m) {
		if sub.role == Stopping {
			return false
		}
		if g := sub.group; !waits && sub.role == Waiting && g.awaitsMember() {
			waits = g.Members[g.elect(-1)].MemberID == kafkaEntryID(m.ID)
		}
		if waits && len(m.Held) == 0 {
			break
		}
	}
	return waits
}
