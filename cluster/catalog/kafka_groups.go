package catalog

import (
	"iter"
	"maps"
	"slices"
)

// A Kafka consumer subscribes to topics, but Group works by partition. So each consumer is recorded twice:
//
//	KafkaGroup "billing"                    Group orders-0/billing   Group orders-1/billing
//	  member a: topic orders, holds 0  ───→   a: active, held
//	  member b: topic orders, holds 1  ───→                            b: active, held
//	                                          a stream consumer        a stream consumer
//
// The entries on the right follow from the left (kafka_entries.go), and so does each partition's target, which is the
// member that should read it (kafka_targets.go). Group.evaluate then changes the roles, as it does for stream consumers.
// So both kinds share the work, and no client computes an assignment.
//
// A stream consumer is told of each new role at once. A Kafka consumer learns only at its next join, which may be
// minutes away. So the catalog records what each member holds: the partitions that it was given, and has not given
// up in a later join. A held partition waits for its member, and any other moves at once.
//
// A member belongs to no node or connection. Any node can answer its requests from the catalog, and a node's restart
// causes no rebalance. Only the timeouts need a clock, so the metadata's leader keeps those.
//
// A member speaks Kafka's classic protocol (kafka_commands.go) or its consumer protocol (kafka_reconcile.go). Connect,
// Kafka Streams and custom assignors need a client to assign after all; see kafka_led.go.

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

	// Names and Pattern are the subscription of a member of the consumer protocol. Its Topics follow from them.
	Names   []string `json:"names,omitempty" since:"11"`
	Pattern string   `json:"pattern,omitempty" since:"11"`

	// These are for operators.
	InstanceID string `json:"instance_id,omitempty"` // of a static member
	ClientID   string `json:"client_id,omitempty"`
	Host       string `json:"host"`
	Node       string `json:"node"` // that took the join
}

// KafkaMember is one consumer of a KafkaGroup.
type KafkaMember struct {
	KafkaConsumer
	Generation int32 `json:"generation"` // of its last join; the consumer protocol calls it the member's epoch
	// Joining means that this join still lacks its assignment.
	Joining bool `json:"joining,omitempty"`
	// Held are the partitions that the client may be reading. Some may have been deleted since.
	Held KafkaPartitions `json:"held,omitempty"`
	// Subscriptions is what it counts towards the limits; see countSubscriptions.
	Subscriptions int `json:"subscriptions"`

	// These belong to the consumer protocol. FirstEpoch is the Generation with which the member began, and is never 0
	// there. AckedEpoch is the one that its client had in the last change.
	FirstEpoch int32 `json:"first_epoch,omitempty" since:"11"`
	AckedEpoch int32 `json:"acked_epoch,omitempty" since:"11"`

	// These belong to a led group. LedGeneration is the last one that the member was part of, and is 0 before its
	// first. Only until then may it have Held partitions.
	LedGeneration int32         `json:"led_generation,omitempty" since:"10"`
	Protocols     []LedProtocol `json:"protocols,omitempty" since:"10"`
	Assignment    []byte        `json:"assignment,omitempty" since:"10"`

	roles []KafkaRole // derived from its entries; see Roles
}

// KafkaPartitions lists partitions by topic, in ascending order.
type KafkaPartitions map[string][]int32

// Has reports whether a partition is listed.
func (p KafkaPartitions) Has(topic string, partition int32) bool {
	_, found := slices.BinarySearch(p[topic], partition)
	return found
}

// Covers reports whether it lists all partitions of another list.
func (p KafkaPartitions) Covers(other KafkaPartitions) bool {
	for topic, partitions := range other { // order-free: any missing one gives the same answer
		if slices.ContainsFunc(partitions, func(partition int32) bool { return !p.Has(topic, partition) }) {
			return false
		}
	}
	return true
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

// with returns the union of two lists that share no partition.
func (p KafkaPartitions) with(more KafkaPartitions) KafkaPartitions {
	all := KafkaPartitions{}
	maps.Copy(all, p)
	for topic, partitions := range more { // order-free: each list is sorted by itself
		all[topic] = slices.Concat(p[topic], partitions)
		slices.Sort(all[topic])
	}
	return all
}

// Count counts the partitions of all topics.
func (p KafkaPartitions) Count() (n int) {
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
	return len(g.Members) > 0 && g.validPhase()
}
