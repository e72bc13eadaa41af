//go:build cases

package kafka

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
)

const (
	// firstJoin has the form of the id that comes with code 79, so a join with it is one request in every version.
	firstJoin = "test:AAAAAAAA:new"
	stranger  = "stranger:AAAAAAAA"

	cooperative = "cooperative-sticky"
)

// joinGroup has a session that outlasts a test.
func joinGroup(group, memberID, assignor string, topics ...string) *kmsg.JoinGroupRequest {
	subscription := kmsg.ConsumerMemberMetadata{Topics: topics}
	return &kmsg.JoinGroupRequest{
		Version: 7, Group: group, MemberID: memberID, SessionTimeoutMillis: 600_000, RebalanceTimeoutMillis: 600_000,
		ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: assignor, Metadata: subscription.AppendTo(nil)}},
	}
}

func leaveGroup(group, memberID string) *kmsg.LeaveGroupRequest {
	return &kmsg.LeaveGroupRequest{Version: 4, Group: group, MemberID: memberID, Members: []kmsg.LeaveGroupRequestMember{{MemberID: memberID}}}
}

func describeGroup(group string) *kmsg.DescribeGroupsRequest {
	return &kmsg.DescribeGroupsRequest{Version: 5, Groups: []string{group}}
}

func (c *conn) described(group string) kmsg.DescribeGroupsResponseGroup {
	c.t.Helper()
	return c.want(0, describeGroup(group)).(*kmsg.DescribeGroupsResponse).Groups[0]
}

// groups shows the answer to ListGroups as name=state.
func (c *conn) groups(states ...string) string {
	c.t.Helper()
	var list []string
	for _, g := range c.want(0, &kmsg.ListGroupsRequest{Version: 4, StatesFilter: states}).(*kmsg.ListGroupsResponse).Groups {
		list = append(list, g.Group+"="+g.GroupState)
	}
	return strings.Join(list, " ")
}

// member is a consumer that a test drives request by request.
type member struct {
	*conn
	group, assignor string
	topics          []string
	instanceID      *string
	sessionMS       int32 // and the rebalance timeout; 0 outlasts the test

	id         string
	generation int32
	owned      []kmsg.ConsumerMemberAssignmentTopic
}

func (c *conn) member(group, assignor string, topics ...string) *member {
	return &member{conn: c, group: group, assignor: assignor, topics: topics}
}

// joinRequest lists the member's partitions as owned, as franz-go does with every assignor.
func (m *member) joinRequest() *kmsg.JoinGroupRequest {
	q := joinGroup(m.group, m.id, m.assignor)
	q.InstanceID = m.instanceID
	if m.sessionMS != 0 {
		q.SessionTimeoutMillis = m.sessionMS
		q.RebalanceTimeoutMillis = m.sessionMS
	}
	subscription := kmsg.ConsumerMemberMetadata{Version: 1, Topics: m.topics}
	for _, t := range m.owned {
		subscription.OwnedPartitions = append(subscription.OwnedPartitions, kmsg.ConsumerMemberMetadataOwnedPartition(t))
	}
	q.Protocols[0].Metadata = subscription.AppendTo(nil)
	return q
}

// getID takes a new dynamic member's first step.
func (m *member) getID() {
	m.t.Helper()
	if m.id == "" && m.instanceID == nil {
		m.id = m.want(79, m.joinRequest()).(*kmsg.JoinGroupResponse).MemberID
	}
}

// beginJoin sends a join, which may wait for other members.
func (m *member) beginJoin() {
	m.t.Helper()
	m.getID()
	m.send(m.joinRequest())
}

// endJoin returns the assignment.
func (m *member) endJoin() string {
	m.t.Helper()
	a := m.receive(m.joinRequest()).(*kmsg.JoinGroupResponse)
	same(m.t, "the code of a join", a.ErrorCode, 0)
	same(m.t, "the member leads", a.LeaderID == a.MemberID, false)
	same(m.t, "the generation is new", a.Generation != m.generation, true)
	m.id = a.MemberID
	m.generation = a.Generation
	return m.sync()
}

func (m *member) wantJoin(assignment string) {
	m.t.Helper()
	m.beginJoin()
	same(m.t, "the assignment", m.endJoin(), assignment)
}

func (m *member) sync() string {
	m.t.Helper()
	a := m.want(0, &kmsg.SyncGroupRequest{Version: 5, Group: m.group, MemberID: m.id, Generation: m.generation}).(*kmsg.SyncGroupResponse)
	var assignment kmsg.ConsumerMemberAssignment
	harness.Must(m.t, assignment.ReadFrom(a.MemberAssignment))
	m.owned = assignment.Topics
	return assigned(assignment)
}

// assigned shows an assignment as topic/partition.
func assigned(assignment kmsg.ConsumerMemberAssignment) string {
	var list []string
	for _, t := range assignment.Topics {
		for _, p := range slices.Sorted(slices.Values(t.Partitions)) {
			list = append(list, fmt.Sprint(t.Topic, "/", p))
		}
	}
	return strings.Join(list, " ")
}

func (m *member) heartbeat() *kmsg.HeartbeatRequest {
	return &kmsg.HeartbeatRequest{Version: 4, Group: m.group, MemberID: m.id, Generation: m.generation, InstanceID: m.instanceID}
}

func (m *member) commit(topic string, partition int32, offset int64) *kmsg.OffsetCommitRequest {
	q := commit(m.group, topic, offset)
	q.MemberID = m.id
	q.Generation = m.generation
	q.Topics[0].Partitions[0].Partition = partition
	return q
}

func (m *member) leave() {
	m.t.Helper()
	m.want(0, leaveGroup(m.group, m.id))
}
