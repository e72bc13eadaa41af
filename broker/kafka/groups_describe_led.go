package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
)

// A led group's own bytes are never shown, because they may hold anything, such as a worker's address or other users'
// topics. A consumer's topics and partitions are encoded anew, as far as the user may read them.

var ledStates = map[catalog.LedPhase]string{catalog.LedJoining: stateRebalancing, catalog.LedSyncing: stateSyncing, catalog.LedStable: stateStable}

// readableTopics tells which partitions of a topic the user may read. It looks each topic up once.
type readableTopics struct {
	h     *handlers
	view  *catalog.State
	found map[string][]int32
}

func (h *handlers) readableTopics(view *catalog.State) readableTopics {
	return readableTopics{h: h, view: view, found: map[string][]int32{}}
}

func (r readableTopics) partitions(topic string) []int32 {
	partitions, known := r.found[topic]
	if known {
		return partitions
	}
	for i, stream := range r.view.KafkaTopic(r.h.client.VHost(), topic).Streams {
		if r.h.client.May(catalog.Read, stream) {
			partitions = append(partitions, int32(i))
		}
	}
	r.found[topic] = partitions
	return partitions
}

func (r readableTopics) hasAny(topic string) bool { return len(r.partitions(topic)) > 0 }

// describeLed shows a protocol, topics and partitions only between rebalances, as Kafka does.
func (g runningGroup) describeLed(readable readableTopics, a *kmsg.DescribeGroupsResponseGroup) {
	a.State = g.state()
	a.ProtocolType = g.led.Type
	isStable := g.led.Phase == catalog.LedStable
	if isStable {
		a.Protocol = g.led.Protocol
	}
	for _, m := range g.kafka {
		described := kmsg.DescribeGroupsResponseGroupMember{MemberID: m.ID, ClientID: m.ClientID, ClientHost: "/" + m.Host}
		if m.InstanceID != "" {
			described.InstanceID = new(m.InstanceID)
		}
		if isStable && g.led.Type == catalog.ConsumerType {
			topics := slices.DeleteFunc(slices.Clone(m.Topics), func(topic string) bool { return !readable.hasAny(topic) })
			described.ProtocolMetadata = encodeSubscription(topics)
			described.MemberAssignment = encodeAssignment(readAssignment(m.Assignment, readable.partitions))
		}
		a.Members = append(a.Members, described)
	}
}
