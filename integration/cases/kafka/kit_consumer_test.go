//go:build cases

package kafka

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/rig"
)

// consumer is a member of the consumer protocol that a test drives request by request.
type consumer struct {
	*conn
	group, id string
	known     []string // the topics whose ids it can read
	epoch     int32
}

func (c *conn) consumer(group string, known ...string) *consumer {
	return &consumer{conn: c, group: group, id: rand.Text(), known: known}
}

func idOf(topic string) [16]byte {
	sum := sha256.Sum256([]byte(topic))
	return [16]byte(sum[:])
}

// beat is a heartbeat without any of the fields that have not changed.
func (m *consumer) beat() *kmsg.ConsumerGroupHeartbeatRequest {
	return &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: m.group, MemberID: m.id, MemberEpoch: m.epoch, RebalanceTimeoutMillis: -1}
}

func (m *consumer) at(epoch int32) *kmsg.ConsumerGroupHeartbeatRequest {
	q := m.beat()
	q.MemberEpoch = epoch
	return q
}

// join subscribes to all known topics.
func (m *consumer) join() *kmsg.ConsumerGroupHeartbeatRequest {
	q := m.at(0)
	q.RebalanceTimeoutMillis = 600_000
	q.SubscribedTopicNames = m.known
	q.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	return q
}

// owning is a heartbeat with a list of one topic's partitions.
func (m *consumer) owning(topic string, partitions ...int32) *kmsg.ConsumerGroupHeartbeatRequest {
	q := m.beat()
	q.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{{TopicID: idOf(topic), Partitions: partitions}}
	return q
}

// hear takes the answer's epoch, and returns its assignment as topic/partition.
func (m *consumer) hear(q *kmsg.ConsumerGroupHeartbeatRequest) string {
	m.t.Helper()
	a := m.want(0, q).(*kmsg.ConsumerGroupHeartbeatResponse)
	same(m.t, "the answer's member id", a.MemberID, nil)
	m.epoch = a.MemberEpoch
	var list []string
	for _, t := range a.Assignment.Topics {
		name := "unknown"
		for _, known := range m.known {
			if idOf(known) == t.TopicID {
				name = known
			}
		}
		for _, p := range t.Partitions {
			list = append(list, fmt.Sprint(name, "/", p))
		}
	}
	return strings.Join(list, " ")
}

func (m *consumer) wantAssignment(q *kmsg.ConsumerGroupHeartbeatRequest, assignment string) {
	m.t.Helper()
	same(m.t, "the assignment", m.hear(q), assignment)
}

func (m *consumer) awaitAssignment(assignment string) {
	m.t.Helper()
	rig.Eventually(m.t, "the assignment is "+assignment, func() bool { return m.hear(m.beat()) == assignment })
}

func (m *consumer) commit(topic string, partition int32, offset int64) *kmsg.OffsetCommitRequest {
	q := (&member{group: m.group, id: m.id, generation: m.epoch}).commit(topic, partition, offset)
	q.Version = 9
	return q
}

func describeConsumerGroup(group string) *kmsg.ConsumerGroupDescribeRequest {
	return &kmsg.ConsumerGroupDescribeRequest{Version: 1, Groups: []string{group}}
}
