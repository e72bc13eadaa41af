package kafka

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
)

// This file describes the members of a group whose partitions the catalog assigns. No description has a member's nonce,
// so none can be used for a commit.

// describedMember is a Kafka member or a stream consumer, with the partitions that the user may read.
type describedMember struct {
	id, clientID, host string
	kafka              *catalog.KafkaMember // nil for a stream consumer
	topics             []string
	// assigned are those in which it is active or stopping, and targets are those that it will have in the end.
	assigned, targets catalog.KafkaPartitions
}

func newDescribedMember(id, clientID, host string) *describedMember {
	return &describedMember{id: id, clientID: clientID, host: "/" + host, assigned: catalog.KafkaPartitions{}, targets: catalog.KafkaPartitions{}}
}

func (m *describedMember) add(r catalog.KafkaRole) {
	if r.Role != catalog.Waiting {
		m.assigned[r.Topic] = append(m.assigned[r.Topic], r.Partition)
	}
	if r.IsTarget {
		m.targets[r.Topic] = append(m.targets[r.Topic], r.Partition)
	}
}

func (m *describedMember) instanceID() *string {
	if m.kafka == nil || m.kafka.InstanceID == "" {
		return nil
	}
	return new(m.kafka.InstanceID)
}

// members returns them by id. A stream consumer is shown in the first topic that has its stream.
func (g runningGroup) members(readable readableTopics, placesOf func(stream string) []topicPartition) []*describedMember {
	all := g.streamConsumers(placesOf)
	for i := range g.kafka {
		k := &g.kafka[i]
		m := newDescribedMember(k.ID, k.ClientID, k.Host)
		m.kafka = k
		m.topics = slices.DeleteFunc(slices.Clone(k.Topics), func(topic string) bool { return !readable.hasAny(topic) })
		for _, r := range k.Roles() {
			if _, mayRead := slices.BinarySearch(readable.partitions(r.Topic), r.Partition); mayRead {
				m.add(r)
			}
		}
		all = append(all, m)
	}
	slices.SortFunc(all, func(a, b *describedMember) int { return cmp.Compare(a.id, b.id) })
	return all
}

func (g runningGroup) streamConsumers(placesOf func(stream string) []topicPartition) []*describedMember {
	byID := map[string]*describedMember{}
	for _, p := range g.partitions {
		for i := range p.Members {
			entry := &p.Members[i]
			if entry.Kafka {
				continue
			}
			id := cmp.Or(entry.Instance.ID, entry.Connection)
			if byID[id] == nil {
				address, _, _ := strings.Cut(entry.Connection, " -> ")
				host, _, _ := net.SplitHostPort(address)
				byID[id] = newDescribedMember(id, entry.Instance.ConnectionName, host)
			}
			places := placesOf(p.Stream)
			if len(places) == 0 {
				continue
			}
			at := places[0]
			byID[id].topics = append(byID[id].topics, at.topic)
			if entry.Reach != catalog.PresumedDown {
				isTarget := entry.Role == catalog.Active || entry.MemberID == p.Target
				byID[id].add(catalog.KafkaRole{Topic: at.topic, Partition: at.partition, Role: entry.Role, IsTarget: isTarget})
			}
		}
	}
	for _, m := range byID {
		m.topics = sortedTopics(m.topics)
		for _, topic := range m.topics {
			slices.Sort(m.assigned[topic])
			slices.Sort(m.targets[topic])
		}
	}
	return slices.Collect(maps.Values(byID))
}

// describe answers DescribeGroups, also for members of the consumer protocol, so that old lag monitors work.
func (g runningGroup) describe(members []*describedMember, a *kmsg.DescribeGroupsResponseGroup) {
	a.State = g.state()
	a.ProtocolType = catalog.ConsumerType
	a.Protocol = streamAssignor
	if len(g.kafka) > 0 {
		a.Protocol = g.kafka[len(g.kafka)-1].Assignor
	}
	for _, m := range members {
		a.Members = append(a.Members, kmsg.DescribeGroupsResponseGroupMember{
			MemberID: m.id, InstanceID: m.instanceID(), ClientID: m.clientID, ClientHost: m.host,
			ProtocolMetadata: encodeSubscription(m.topics), MemberAssignment: encodeAssignment(m.assigned),
		})
	}
}

// Kafka's types of a member. A stream consumer counts as classic.
const (
	classicMember  = 0
	consumerMember = 1
)

// describeAsConsumerGroup answers ConsumerGroupDescribe. A group has no epoch of its own, so it shows its members' highest.
func (g runningGroup) describeAsConsumerGroup(members []*describedMember, user string, a *kmsg.ConsumerGroupDescribeResponseGroup) {
	a.State = g.listedState()
	for _, m := range members {
		described := kmsg.ConsumerGroupDescribeResponseGroupMember{
			MemberID: m.id, InstanceID: m.instanceID(), ClientID: m.clientID, ClientHost: m.host, MemberType: classicMember,
			SubscribedTopics: m.topics, Assignment: describedAssignment(m.assigned), TargetAssignment: describedAssignment(m.targets),
		}
		if m.kafka != nil {
			described.MemberEpoch = m.kafka.Generation
		}
		if m.kafka != nil && m.kafka.SpeaksConsumerProtocol() {
			described.MemberType = consumerMember
			a.AssignorName = m.kafka.Assignor
			a.Epoch = max(a.Epoch, m.kafka.Generation)
			m.describeSubscription(user, &described)
		}
		a.Members = append(a.Members, described)
	}
	a.AssignmentEpoch = a.Epoch
}

// describeSubscription shows a pattern apart from the names, and a paused member's epoch, as Kafka does. Only the member's
// own user sees the pattern, because it may name topics that are hidden from others.
func (m *describedMember) describeSubscription(user string, a *kmsg.ConsumerGroupDescribeResponseGroupMember) {
	a.SubscribedTopics = slices.DeleteFunc(m.topics, func(topic string) bool {
		_, named := slices.BinarySearch(m.kafka.Names, topic)
		return !named
	})
	if m.kafka.User == user {
		a.SubscribedTopicRegex = new(m.kafka.Pattern)
	}
	if m.kafka.IsPaused() {
		a.MemberEpoch = pauseEpoch
	}
}

func describedAssignment(partitions catalog.KafkaPartitions) (a kmsg.Assignment) {
	for _, topic := range slices.Sorted(maps.Keys(partitions)) {
		a.TopicPartitions = append(a.TopicPartitions, kmsg.AssignmentTopicPartition{TopicID: topicID(topic), Topic: topic, Partitions: partitions[topic]})
	}
	return a
}
