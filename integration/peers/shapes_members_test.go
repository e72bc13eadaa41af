package peers

import (
	"crypto/rand"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file has the loads of shapeRows in the consumer group protocol. The members do not wait between their heartbeats,
// so these rows measure the coordinator's work. TestJoin measures what an application waits for.

// A hastyMember has its own connection.
type hastyMember struct {
	conn    *kafkaConn
	request *kmsg.ConsumerGroupHeartbeatRequest
	owned   int
}

// join makes the member's next heartbeat its first one in a group.
func (m *hastyMember) join(group, topic string) {
	m.owned = 0
	m.request = kmsg.NewPtrConsumerGroupHeartbeatRequest()
	m.request.Version = 1
	m.request.Group = group
	m.request.MemberID = rand.Text()
	m.request.RebalanceTimeoutMillis = rebalanceTimeoutMillis
	m.request.SubscribedTopicNames = []string{topic}
	m.request.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
}

// heartbeat confirms the last assignment, and takes the next one.
func (m *hastyMember) heartbeat() error {
	answer := exchange[*kmsg.ConsumerGroupHeartbeatResponse](m.conn, m.request)
	if answer.ErrorCode != 0 {
		return kerr.ErrorForCode(answer.ErrorCode)
	}
	m.request.MemberEpoch = answer.MemberEpoch
	m.request.RebalanceTimeoutMillis = -1
	m.request.SubscribedTopicNames = nil
	m.request.Topics = nil
	if answer.Assignment != nil {
		m.owned = 0
		m.request.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		for _, topic := range answer.Assignment.Topics {
			m.owned += len(topic.Partitions)
			m.request.Topics = append(m.request.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: topic.TopicID, Partitions: topic.Partitions})
		}
	}
	return nil
}

func (m *hastyMember) mustHeartbeat() {
	if err := m.heartbeat(); err != nil {
		m.conn.t.Fatal(err)
	}
}

func (m *hastyMember) leave() {
	m.request.MemberEpoch = -1
	m.request.Topics = nil
	m.mustHeartbeat()
}

// heartbeats are those of a settled group, with a member for each partition. While another broker prepares, these
// members are silent, so one that has been removed joins again.
func heartbeats(t *wideTopic) task {
	members := make([]*hastyMember, t.partitions)
	var tasks []task
	for i := range members {
		members[i] = &hastyMember{conn: t.dialCoordinator(t.name)}
		members[i].join(t.name, t.name)
		tasks = append(tasks, inTurn(members[i].mustHeartbeat))
	}
	t.beforeRound = func() {
		await(t.t, "the group", func() (unsettled error) {
			for _, m := range members {
				if err := m.heartbeat(); err != nil {
					m.join(t.name, t.name)
					unsettled = err
				} else if m.owned != 1 {
					unsettled = fmt.Errorf("a member has %d partitions", m.owned)
				}
			}
			return unsettled
		})
	}
	return together(tasks...)
}

// shortLivedGroups has 20 clients that each use one new group after the other, as batch jobs and tests do.
func shortLivedGroups(t *wideTopic) task {
	var tasks []task
	for range 20 {
		m := &hastyMember{conn: t.dialCoordinator(t.name)}
		tasks = append(tasks, inTurn(func() {
			m.join(rand.Text(), t.name)
			await(t.t, "an assignment", func() error {
				if err := m.heartbeat(); err != nil || m.owned == t.partitions {
					return err
				}
				return fmt.Errorf("the member has %d partitions", m.owned)
			})
			m.leave()
		}))
	}
	return together(tasks...)
}
