package kafkadiff

import (
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// member is a process in a group. It has its own connection, because a join waits for the other members.
type member struct {
	name     string
	clientID string // a static member's processes share it
	conn     *conn
	join     kmsg.JoinGroupRequest
	versions rebalanceVersions

	id         string
	generation int32
	active     bool // its last join has succeeded, and no answer has told it since that it is out
	assigned   []byte
}

func (m *member) heartbeat() (errorCode int16, err error) {
	a, err := ask[*kmsg.HeartbeatResponse](m.conn, &kmsg.HeartbeatRequest{
		Version: m.versions.heartbeat, Group: m.join.Group, MemberID: m.id, Generation: m.generation, InstanceID: m.join.InstanceID,
	})
	if err != nil {
		return 0, err
	}
	return a.ErrorCode, nil
}

// joinAndSync returns the responses to its joins. A refusal is no error.
func (m *member) joinAndSync() (responses []*kmsg.JoinGroupResponse, err error) {
	for {
		q := m.join
		q.MemberID = m.id
		joined, err := ask[*kmsg.JoinGroupResponse](m.conn, &q)
		if err != nil {
			return responses, err
		}
		responses = append(responses, joined)
		switch joined.ErrorCode {
		case 0:
		case kerr.MemberIDRequired.Code:
			m.id = joined.MemberID
			continue
		default:
			return responses, nil
		}
		m.id = joined.MemberID
		m.generation = joined.Generation
		synced, err := m.sync(joined)
		if err != nil {
			return responses, err
		}
		switch synced.ErrorCode {
		case kerr.RebalanceInProgress.Code:
		case kerr.FencedInstanceID.Code: // a static member's next process has joined between the two requests
			m.active = false
			return responses, nil
		default:
			m.active = true
			m.assigned = synced.MemberAssignment
			return responses, kerr.ErrorForCode(synced.ErrorCode)
		}
	}
}

func (m *member) sync(joined *kmsg.JoinGroupResponse) (*kmsg.SyncGroupResponse, error) {
	q := &kmsg.SyncGroupRequest{
		Version: m.versions.sync, Group: m.join.Group, MemberID: m.id, Generation: m.generation, InstanceID: m.join.InstanceID,
		ProtocolType: &m.join.ProtocolType, Protocol: joined.Protocol,
	}
	if joined.LeaderID == m.id {
		var err error
		if q.GroupAssignment, err = m.assign(joined.Members); err != nil {
			return nil, err
		}
	}
	return ask[*kmsg.SyncGroupResponse](m.conn, q)
}

// assign is a leader's work. It deals each topic's partitions out to its subscribers.
func (m *member) assign(members []kmsg.JoinGroupResponseMember) (list []kmsg.SyncGroupRequestGroupAssignment, err error) {
	subscribers := map[string][]int{}
	for i, other := range members {
		for _, topic := range subscribedTopics(other.ProtocolMetadata) {
			subscribers[topic] = append(subscribers[topic], i)
		}
	}
	assignments := make([]kmsg.ConsumerMemberAssignment, len(members))
	for _, topic := range slices.Sorted(maps.Keys(subscribers)) {
		count, err := partitionCount(m.conn, topic)
		if err != nil {
			return nil, err
		}
		for partition := range count {
			to := &assignments[subscribers[topic][partition%len(subscribers[topic])]]
			to.Topics = append(to.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: topic, Partitions: []int32{int32(partition)}})
		}
	}
	for i, other := range members {
		list = append(list, kmsg.SyncGroupRequestGroupAssignment{MemberID: other.MemberID, MemberAssignment: assignments[i].AppendTo(nil)})
	}
	return list, nil
}

// subscribedTopics reads version 0 of a subscription, to which later versions only append.
func subscribedTopics(metadata []byte) []string {
	var decoded kmsg.ConsumerMemberMetadata
	if len(metadata) < 2 || decoded.ReadFrom(append([]byte{0, 0}, metadata[2:]...)) != nil {
		return nil
	}
	slices.Sort(decoded.Topics)
	return slices.Compact(decoded.Topics)
}

// partitionsOf lists an assignment, in order.
func partitionsOf(assignment []byte) (list []string) {
	var decoded kmsg.ConsumerMemberAssignment
	_ = decoded.ReadFrom(assignment) // an empty one has no bytes on Kafka
	for _, t := range decoded.Topics {
		for _, partition := range t.Partitions {
			list = append(list, fmt.Sprint(t.Topic, "/", partition))
		}
	}
	slices.Sort(list)
	return list
}

func (m *member) holds(topic string, partition int32) bool {
	return slices.Contains(partitionsOf(m.assigned), fmt.Sprint(topic, "/", partition))
}
