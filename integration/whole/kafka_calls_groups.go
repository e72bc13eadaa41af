package whole

import (
	"errors"
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file checks the part of K14 that concerns the calls for groups. The trials of K7 use only their newest versions.

// joinedMember is what a client knows after a join.
type joinedMember struct {
	group, id  string
	static     *string
	generation int32
}

func joinRequest(group, assignor string, topics ...string) *kmsg.JoinGroupRequest {
	subscription := kmsg.ConsumerMemberMetadata{Topics: topics}
	return &kmsg.JoinGroupRequest{
		Group: group, ProtocolType: "consumer", SessionTimeoutMillis: int32(lastingSession.Milliseconds()), RebalanceTimeoutMillis: int32(lastingSession.Milliseconds()),
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: assignor, Metadata: subscription.AppendTo(nil)}, {Name: "another"}},
	}
}

func staticJoinRequest(group, instance string, topics ...string) *kmsg.JoinGroupRequest {
	q := joinRequest(group, rangeAssignor, topics...)
	q.Version = 5
	q.InstanceID = &instance
	return q
}

func (c *trialConn) join(q *kmsg.JoinGroupRequest) (joinedMember, error) {
	a := exchange[*kmsg.JoinGroupResponse](c, q)
	if a.ErrorCode == kerr.MemberIDRequired.Code {
		c.check(q.Version >= 4 && q.InstanceID == nil, "version %d of JoinGroup must ask again with an id", q.Version)
		q.MemberID = a.MemberID
		a = exchange[*kmsg.JoinGroupResponse](c, q)
	}
	if a.ErrorCode == 0 {
		isFollower := a.LeaderID != a.MemberID && len(a.Members) == 0
		hasType := a.Version < 7 || a.ProtocolType != nil && *a.ProtocolType == q.ProtocolType
		c.check(isFollower && hasType && a.Protocol != nil && *a.Protocol == q.Protocols[0].Name && a.Generation >= 0, "a join is answered with %+v", a)
	}
	return joinedMember{group: q.Group, id: a.MemberID, static: q.InstanceID, generation: a.Generation}, kerr.ErrorForCode(a.ErrorCode)
}

// enter joins, and checks the assignment.
func (c *trialConn) enter(q *kmsg.JoinGroupRequest, want ...*expectedLog) joinedMember {
	m, err := c.join(q)
	c.expect("a join", err, nil)
	a := exchange[*kmsg.SyncGroupResponse](c, &kmsg.SyncGroupRequest{Group: m.group, MemberID: m.id, InstanceID: m.static, Generation: m.generation})
	c.expect("SyncGroup", kerr.ErrorForCode(a.ErrorCode), nil)
	c.check(a.Protocol == nil || *a.Protocol == q.Protocols[0].Name, "SyncGroup names another assignor")
	c.expectAssignment(a.MemberAssignment, want...)
	return m
}

func (t *trial) expectAssignment(encoded []byte, logs ...*expectedLog) {
	var assignment kmsg.ConsumerMemberAssignment
	t.expect("an assignment", assignment.ReadFrom(encoded), nil)
	got := map[topicPartition]int{}
	for _, topic := range assignment.Topics {
		for _, number := range topic.Partitions {
			got[topicPartition{topic: topic.Topic, number: number}]++
		}
	}
	want := map[topicPartition]int{}
	for _, log := range logs {
		want[log.topicPartition] = 1
	}
	t.check(maps.Equal(got, want), "a member has %v, not %v", got, want)
}

func (c *trialConn) heartbeat(m joinedMember) error {
	q := &kmsg.HeartbeatRequest{Group: m.group, MemberID: m.id, InstanceID: m.static, Generation: m.generation}
	return kerr.ErrorForCode(exchange[*kmsg.HeartbeatResponse](c, q).ErrorCode)
}

func (c *trialConn) commitOf(m joinedMember, at partitionOffset) error {
	return c.commitAs(&kmsg.OffsetCommitRequest{Group: m.group, MemberID: m.id, InstanceID: m.static, Generation: m.generation}, at)[at.partition]
}

func (c *trialConn) leave(m joinedMember) error {
	q := &kmsg.LeaveGroupRequest{Group: m.group, MemberID: m.id, Members: []kmsg.LeaveGroupRequestMember{{MemberID: m.id, InstanceID: m.static}}}
	a := exchange[*kmsg.LeaveGroupResponse](c, q)
	time.Sleep(spreadTime)
	if a.Version < 3 || a.ErrorCode != 0 {
		return kerr.ErrorForCode(a.ErrorCode)
	}
	c.check(len(a.Members) == 1 && a.Members[0].MemberID == m.id, "LeaveGroup is answered with %+v", a.Members)
	return kerr.ErrorForCode(a.Members[0].ErrorCode)
}

func (t *callTrial) groupsInEachVersion() {
	assignors := []string{rangeAssignor, roundRobinAssignor, stickyAssignor, cooperativeAssignor, "RoundRobinAssigner", "rack-affinity", "roundrobin_v2"}
	c := t.connect()
	logs := append(c.newTopic("zebra", 2), c.newStream("ant", ""))
	c.eachVersion(kmsg.JoinGroup, func(version int16) {
		for _, key := range []kmsg.Key{kmsg.SyncGroup, kmsg.Heartbeat, kmsg.LeaveGroup} {
			c.pinned[key] = min(version, servedVersions[key].newest)
		}
		q := joinRequest(t.group, assignors[int(version)%len(assignors)], "zebra", "missing", "ant", "zebra")
		switch protocol := &q.Protocols[0]; protocol.Name {
		case "rack-affinity": // kafka-go says version 1, but sends version 0
			protocol.Metadata[1] = 1
		case stickyAssignor: // an eager client lists the partitions that it has given up
			owned := []kmsg.ConsumerMemberMetadataOwnedPartition{{Topic: "zebra", Partitions: []int32{0, 1}}}
			protocol.Metadata = (&kmsg.ConsumerMemberMetadata{Version: 1, Topics: []string{"zebra", "ant"}, OwnedPartitions: owned}).AppendTo(nil)
		}
		earlier := c.enter(q, logs...)
		q.MemberID = earlier.id
		m := c.enter(q, logs...)
		t.expect("a heartbeat", t.connect().heartbeat(m), nil)
		t.expect("a heartbeat of an earlier generation", c.heartbeat(earlier), kerr.IllegalGeneration)
		synced := exchange[*kmsg.SyncGroupResponse](c, &kmsg.SyncGroupRequest{Group: m.group, MemberID: m.id, Generation: earlier.generation})
		t.check(synced.ErrorCode != 0, "SyncGroup of an earlier generation succeeds")
		stored := logs[1].at(int64(version) + 2)
		t.expect("a member's commit", t.connect().commitOf(m, stored), nil)
		t.expect("a commit from outside", c.commitAll(t.group, logs[1].at(50))[stored.partition], kerr.UnknownMemberID)
		stranger := joinedMember{group: m.group, id: "stranger", generation: m.generation}
		t.expect("a stranger's commit", c.commitOf(stranger, logs[1].at(50)), kerr.UnknownMemberID)
		t.expect("a stranger's heartbeat", c.heartbeat(stranger), kerr.UnknownMemberID)
		t.expect("a stranger's leave", c.leave(stranger), kerr.UnknownMemberID)
		t.expect("a leave", c.leave(m), nil)
		t.expect("a heartbeat after a leave", c.heartbeat(m), kerr.UnknownMemberID)
		t.expect("a commit after a leave", c.commitOf(m, logs[1].at(50)), kerr.UnknownMemberID)
		for _, q.MemberID = range []string{m.id, stranger.id} {
			_, err := c.join(q)
			t.expect("a join with an unknown id", err, kerr.UnknownMemberID)
		}
		c.expectCommitted(t.group, stored)
	})
	c = t.connect()
	q := joinRequest(t.group, rangeAssignor, "ant")
	q.ProtocolType = ""
	_, err := c.join(q)
	t.expect("a join without a protocol type", err, kerr.InconsistentGroupProtocol)
	q = joinRequest(t.group, rangeAssignor, "ant")
	q.SessionTimeoutMillis = int32((31 * time.Minute).Milliseconds())
	_, err = c.join(q)
	t.expect("a join with too long a session", err, kerr.InvalidSessionTimeout)
	t.memberWithoutHeartbeats(logs[2])
	t.memberOfNewTopic()
}

// memberWithoutHeartbeats only commits, as KafkaJS does during a batch.
func (t *callTrial) memberWithoutHeartbeats(log *expectedLog) {
	c := t.connect()
	q := joinRequest("committing", rangeAssignor, log.topic)
	q.SessionTimeoutMillis = int32(shortSession.Milliseconds())
	m := c.enter(q, log)
	for i := range int64(5) {
		time.Sleep(shortSession / 3)
		t.expect("the commit of a member that sends no heartbeats", c.commitOf(m, log.at(i)), nil)
	}
	other := topicPartition{topic: "zebra"}
	t.expect("a member's commit in a partition without members", c.commitOf(m, other.at(33)), nil)
	c.expectCommitted(m.group, other.at(33), log.at(4))
	t.expect("a leave", c.leave(m), nil)
}

// memberOfNewTopic subscribes before its topic exists, and outlasts it.
func (t *callTrial) memberOfNewTopic() {
	c := t.connect()
	c.pinned[kmsg.JoinGroup] = 0
	q := joinRequest("early", rangeAssignor, "late")
	m := c.enter(q)
	logs := c.newTopic("late", 2)
	for range 6 { // version 0 has no rebalance timeout, so its session must stand in
		t.expect("a heartbeat after a topic's creation", c.heartbeat(m), kerr.RebalanceInProgress)
		time.Sleep(timerSlack / 2)
	}
	q.MemberID = m.id
	m = c.enter(q, logs...)
	t.expect("a deletion", c.deleteTopic("late"), nil)
	err := c.commitOf(m, logs[0].at(1))
	t.check(!errors.Is(err, kerr.UnknownTopicOrPartition), "a member's commit in a deleted topic gives %v, at which Java would not join for minutes", err)
	t.expect("a leave", c.leave(m), nil)
}
