package whole

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The custom assignors of scripted members.
const (
	dealingAssignor            = "dealing"
	cooperativeDealingAssignor = "cooperative-dealing"
)

func (m *scriptedMember) isCooperative() bool {
	return m.assignor == cooperativeAssignor || m.assignor == cooperativeDealingAssignor
}

func (m *scriptedMember) isLed() bool {
	return m.assignor == dealingAssignor || m.assignor == cooperativeDealingAssignor
}

// deal is a leader's assignment, and is empty for any other member. It gives the partitions to the listed members in
// turn, but withholds those that another member still owns.
func (m *scriptedMember) deal() (all []kmsg.SyncGroupRequestGroupAssignment) {
	owners := map[topicPartition]string{}
	for _, listed := range m.listed {
		var subscription kmsg.ConsumerMemberMetadata
		m.trial.expect("the metadata of a listed member", subscription.ReadFrom(listed.ProtocolMetadata), nil)
		for _, owned := range subscription.OwnedPartitions {
			for _, number := range owned.Partitions {
				owners[topicPartition{topic: owned.Topic, number: number}] = listed.MemberID
			}
		}
	}
	for turn, listed := range m.listed {
		var assignment kmsg.ConsumerMemberAssignment
		for i, p := range m.trial.app.partitionsOf(m.topics...) {
			if i%len(m.listed) == turn && slices.Contains([]string{"", listed.MemberID}, owners[p]) {
				assignment.Topics = append(assignment.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: p.topic, Partitions: []int32{p.number}})
			}
		}
		all = append(all, kmsg.SyncGroupRequestGroupAssignment{MemberID: listed.MemberID, MemberAssignment: assignment.AppendTo(nil)})
	}
	return all
}

// joinWithoutSync is for a member that has its id.
func (m *scriptedMember) joinWithoutSync() error { return m.sendJoin(false) }

func (m *scriptedMember) syncAlone() error { return m.call("SyncGroup", m.sync) }

// newWorker returns a member of the type connect, which names no topic.
func (t *trial) newWorker() *scriptedMember {
	m := t.newMember(dealingAssignor)
	m.protocolType = "connect"
	return m
}
