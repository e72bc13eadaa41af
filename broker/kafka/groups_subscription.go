package kafka

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
)

// This file has the bytes that classic consumers exchange inside the calls for groups.

const cooperativeAssignor = "cooperative-sticky"

// assignors are those whose promises the catalog's assignment keeps, apart from racks. The last three
// are KafkaJS's, kafka-go's and brod's. Any other is a custom assignor, which only a client can run.
var assignors = []string{"range", "roundrobin", "sticky", cooperativeAssignor, "RoundRobinAssigner", "rack-affinity", "roundrobin_v2"}

// subscription is what a member asks for.
type subscription struct {
	assignor string
	topics   []string // sorted
	owned    catalog.KafkaPartitions
}

func isKnownAssignor(name string) bool { return slices.Contains(assignors, name) }

// readSubscription reads a consumer's metadata, which begins with its topics whatever the assignor is.
func readSubscription(protocol kmsg.JoinGroupRequestProtocol) (subscription, error) {
	s := subscription{assignor: protocol.Name, owned: catalog.KafkaPartitions{}}
	data := protocol.Metadata
	if s.assignor != cooperativeAssignor && len(data) >= 2 {
		// Later versions only append fields. kafka-go says 1 but sends 0, and eager clients list partitions that they have given up.
		data = append([]byte{0, 0}, data[2:]...)
	}
	var decoded kmsg.ConsumerMemberMetadata
	if decoded.ReadFrom(data) != nil {
		return subscription{}, refuse(inconsistentGroupProtocol, "the consumer's subscription is truncated or malformed")
	}
	s.topics = sortedTopics(decoded.Topics)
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

// sortedTopics sorts names in place, and drops repeated ones and those that no stream can have.
func sortedTopics(names []string) []string {
	names = slices.DeleteFunc(names, func(name string) bool { return name == "" || catalog.GroupName(name) != nil })
	slices.Sort(names)
	return slices.Compact(names)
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

// readAssignment returns the wanted partitions, which are sorted, in a leader's bytes for one consumer. The leader may
// have written anything, so it ends at the first fault.
//
//	version i16 │ topics, each with its partitions │ what later versions and the assignor add
func readAssignment(data []byte, wanted func(topic string) []int32) catalog.KafkaPartitions {
	in := input{body: data, left: len(data)}
	in.int16()
	assigned := catalog.KafkaPartitions{}
	for topics := in.length(); topics > 0 && in.err == nil; topics-- {
		topic := in.text()
		for count := in.length(); count > 0 && in.err == nil; count-- {
			partition := in.int32()
			if _, isWanted := slices.BinarySearch(wanted(topic), partition); !isWanted || in.err != nil {
				continue
			}
			if at, repeated := slices.BinarySearch(assigned[topic], partition); !repeated {
				assigned[topic] = slices.Insert(assigned[topic], at, partition)
			}
		}
	}
	return assigned
}
