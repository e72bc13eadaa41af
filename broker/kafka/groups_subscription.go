package kafka

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
)

// This file has the consumer protocol: the bytes that clients exchange inside the calls for groups.

const (
	consumerProtocol    = "consumer"
	cooperativeAssignor = "cooperative-sticky"
)

// assignors are those whose promises the catalog's assignment keeps, apart from stickiness and racks. The last three
// are KafkaJS's, kafka-go's and brod's. Any other may be the application's own, and must not be ignored in silence.
var assignors = []string{"range", "roundrobin", "sticky", cooperativeAssignor, "RoundRobinAssigner", "rack-affinity", "roundrobin_v2"}

// subscription is what a member asks for.
type subscription struct {
	assignor string
	topics   []string // sorted
	owned    catalog.KafkaPartitions
}

func (s subscription) isSticky() bool {
	return s.assignor == "sticky" || s.assignor == cooperativeAssignor
}

// readSubscription reads the protocol that the client prefers.
func readSubscription(protocolType string, protocols []kmsg.JoinGroupRequestProtocol) (subscription, error) {
	switch {
	case protocolType != consumerProtocol:
		return subscription{}, refuse(inconsistentGroupProtocol, "Millrace has groups only for consumers, and not for the protocol type %.40q", protocolType)
	case len(protocols) == 0:
		return subscription{}, refuse(inconsistentGroupProtocol, "the consumer names no assignor")
	case protocols[0].Name == "stream":
		return subscription{}, refuse(inconsistentGroupProtocol, "Millrace does not support Kafka Streams, which needs its own assignor, compaction and transactions")
	case !slices.Contains(assignors, protocols[0].Name):
		return subscription{}, refuse(inconsistentGroupProtocol, "Millrace assigns partitions itself, and can't run the assignor %.40q: use range, roundrobin, sticky or %s",
			protocols[0].Name, cooperativeAssignor)
	}
	s := subscription{assignor: protocols[0].Name, owned: catalog.KafkaPartitions{}}
	data := protocols[0].Metadata
	if s.assignor != cooperativeAssignor && len(data) >= 2 {
		// Later versions only append fields. kafka-go says 1 but sends 0, and eager clients list partitions that they have given up.
		data = append([]byte{0, 0}, data[2:]...)
	}
	var decoded kmsg.ConsumerMemberMetadata
	if decoded.ReadFrom(data) != nil {
		return subscription{}, refuse(inconsistentGroupProtocol, "the consumer's subscription is truncated or malformed")
	}
	s.topics = slices.DeleteFunc(decoded.Topics, func(name string) bool { return name == "" || catalog.GroupName(name) != nil }) // no stream has such a name
	slices.Sort(s.topics)
	s.topics = slices.Compact(s.topics)
	for _, t := range decoded.OwnedPartitions {
		if _, subscribed := slices.BinarySearch(s.topics, t.Topic); subscribed {
			s.owned[t.Topic] = append(s.owned[t.Topic], t.Partitions...)
		}
	}
	for _, partitions := range s.owned {
		slices.Sort(partitions)
	}
	return s, nil
}

func encodeSubscription(topics []string) []byte {
	return (&kmsg.ConsumerMemberMetadata{Topics: topics, UserData: []byte{}}).AppendTo(nil)
}

func encodeAssignment(partitions catalog.KafkaPartitions) []byte {
	assignment := kmsg.ConsumerMemberAssignment{UserData: []byte{}}
	for _, topic := range slices.Sorted(maps.Keys(partitions)) {
		assignment.Topics = append(assignment.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: topic, Partitions: partitions[topic]})
	}
	return assignment.AppendTo(nil)
}
