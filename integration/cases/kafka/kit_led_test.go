//go:build cases

package kafka

import (
	"cmp"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// ledMember is a member that takes part in Kafka's own rebalance.
type ledMember struct {
	*member
	protocolType string
	protocols    []string
	data         string // ends its metadata
	rebalanceMS  int32  // 0 outlasts the test

	joined *kmsg.JoinGroupResponse
}

// worker is a member of the group "connect-cluster", of Connect's type.
func (c *conn) worker() *ledMember {
	return &ledMember{member: c.member("connect-cluster", ""), protocolType: "connect", protocols: []string{"sessioned"}, data: "secret"}
}

// custom is a consumer of orders in the group "app". assignors are separated by spaces.
func (c *conn) custom(assignors string) *ledMember {
	return &ledMember{member: c.member("app", "", "orders"), protocolType: "consumer", protocols: strings.Fields(assignors), data: "secret"}
}

func (m *ledMember) joinRequest() *kmsg.JoinGroupRequest {
	q := m.member.joinRequest()
	metadata := []byte(m.data)
	if m.protocolType == "consumer" {
		metadata = (&kmsg.ConsumerMemberMetadata{Topics: m.topics, UserData: metadata}).AppendTo(nil)
	}
	q.RebalanceTimeoutMillis = cmp.Or(m.rebalanceMS, q.RebalanceTimeoutMillis)
	q.ProtocolType = m.protocolType
	q.Protocols = nil
	for _, name := range m.protocols {
		q.Protocols = append(q.Protocols, kmsg.JoinGroupRequestProtocol{Name: name, Metadata: metadata})
	}
	return q
}

func (m *ledMember) beginJoin() {
	m.t.Helper()
	if m.id == "" && m.instanceID == nil {
		m.id = m.want(79, m.joinRequest()).(*kmsg.JoinGroupResponse).MemberID
	}
	m.send(m.joinRequest())
}

func (m *ledMember) endJoin() {
	m.t.Helper()
	m.joined = m.receive(m.joinRequest()).(*kmsg.JoinGroupResponse)
	same(m.t, "the code of a join", m.joined.ErrorCode, 0)
	m.id = m.joined.MemberID
	m.generation = m.joined.Generation
}

func (m *ledMember) join() {
	m.t.Helper()
	m.beginJoin()
	m.endJoin()
}

func (m *ledMember) leads() bool { return m.joined.LeaderID == m.id }

// syncRequest gives a leader's member number i partition i of orders.
func (m *ledMember) syncRequest() *kmsg.SyncGroupRequest {
	q := &kmsg.SyncGroupRequest{Version: 5, Group: m.group, MemberID: m.id, Generation: m.generation, InstanceID: m.instanceID}
	for i, other := range m.joined.Members {
		assignment := kmsg.ConsumerMemberAssignment{
			Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "orders", Partitions: []int32{int32(i)}}}, UserData: []byte("secret"),
		}
		q.GroupAssignment = append(q.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: other.MemberID, MemberAssignment: assignment.AppendTo(nil)})
	}
	return q
}

func (m *ledMember) endSync() string {
	m.t.Helper()
	a := m.receive(m.syncRequest()).(*kmsg.SyncGroupResponse)
	same(m.t, "the code of a sync", a.ErrorCode, 0)
	var assignment kmsg.ConsumerMemberAssignment
	same(m.t, "reading the assignment", assignment.ReadFrom(a.MemberAssignment), nil)
	same(m.t, "the leader's own bytes", string(assignment.UserData), "secret")
	return assigned(assignment)
}

func (m *ledMember) sync() string {
	m.t.Helper()
	m.send(m.syncRequest())
	return m.endSync()
}

// joinAll adds a newcomer to a group of one, and ends before the assignment. No rebalance may be pending, or first
// would end it before the newcomer has joined.
func joinAll(first, newcomer *ledMember) {
	first.t.Helper()
	newcomer.beginJoin()
	first.await(27, first.heartbeat())
	first.join()
	newcomer.endJoin()
}

// ledPair makes a stable group, in which a leads and has orders/0, and b has orders/1.
func ledPair(a, b *ledMember) {
	a.t.Helper()
	a.join()
	a.sync()
	joinAll(a, b)
	same(a.t, "the assignments", a.sync()+" "+b.sync(), "orders/0 orders/1")
}
