package kafkadiff

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// consumerActions is the length of a program's part for the consumer protocol.
const consumerActions = 24

// The epochs of a step. The run replaces ownEpoch with the member's, and laterEpoch with one that it has never had.
const (
	pauseEpoch = -2
	leaveEpoch = -1
	joinEpoch  = 0
	ownEpoch   = 1
	laterEpoch = 1000
)

// consumerGroupModel is a group whose members speak the consumer protocol, and have equal subscriptions.
type consumerGroupModel struct {
	*generator
	name, assignor string
	topics         []string
	members        []memberModel
}

// useConsumerProtocol needs Kafka 4. The topics are new, so that both brokers agree on their partitions.
func (g *generator) useConsumerProtocol() {
	c := &consumerGroupModel{generator: g, name: g.scratchName(), assignor: pick(g, "uniform", "uniform", "range")}
	for range 2 {
		c.topics = append(c.topics, g.scratchName())
		g.add(g.newTopic(c.topics[len(c.topics)-1], 1+g.Int32N(4)))
	}
	c.join()
	for range consumerActions {
		pick(g, c.join, c.join, c.leave, c.restartStatic, c.beatOddly, c.beatOddly, c.joinOddly, c.joinOddly, c.commit, c.commit, c.describe, c.describe, c.list)()
	}
	c.describe()
	g.add(&kmsg.DeleteGroupsRequest{Version: g.version(kmsg.DeleteGroups), Groups: []string{c.name}})
}

// beat returns a heartbeat without the fields that have not changed.
func (c *consumerGroupModel) beat(m memberModel, epoch int32) (Step, *kmsg.ConsumerGroupHeartbeatRequest) {
	q := &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: c.name, MemberID: m.name, MemberEpoch: epoch, InstanceID: m.instance, RebalanceTimeoutMillis: -1}
	if epoch == joinEpoch {
		q.RebalanceTimeoutMillis = sessionMillis
		q.SubscribedTopicNames = c.topics
		q.ServerAssignor = &c.assignor
		q.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	}
	return Step{request: q}, q
}

func (c *consumerGroupModel) send(m memberModel, epoch int32) {
	step, _ := c.beat(m, epoch)
	c.addStep(step)
}

// join adds a member, or lets one join again under its id.
func (c *consumerGroupModel) join() {
	if len(c.members) > 0 && c.oneIn(4) {
		c.send(pick(c.generator, c.members...), joinEpoch)
		return
	}
	m := memberModel{name: c.newMemberName()}
	if c.oneIn(3) {
		m.instance = new("instance-" + m.name)
	}
	c.members = append(c.members, m)
	c.send(m, joinEpoch)
}

// leave keeps one member, so that the group stays known.
func (c *consumerGroupModel) leave() {
	if len(c.members) > 1 {
		at := c.IntN(len(c.members))
		c.send(c.members[at], leaveEpoch)
		c.members = slices.Delete(c.members, at, at+1)
	}
}

// restartStatic lets a static member's next process join too early, and again after the pause.
func (c *consumerGroupModel) restartStatic() {
	at := slices.IndexFunc(c.members, func(m memberModel) bool { return m.instance != nil })
	if at < 0 {
		return
	}
	next := memberModel{name: c.newMemberName(), instance: c.members[at].instance}
	c.send(next, joinEpoch)
	c.send(c.members[at], pauseEpoch)
	c.send(next, joinEpoch)
	c.members[at] = next
}

func (c *consumerGroupModel) beatOddly() {
	step, q := c.beat(pick(c.generator, c.members...), ownEpoch)
	asStranger := func() {
		q.MemberID = stranger
		q.InstanceID = nil
	}
	c.vary(&step, 1, []variation{
		{"no change", func() {}},
		{"a later epoch", func() { q.MemberEpoch = laterEpoch }},
		{"an unknown member", asStranger},
		{"an unknown member", func() {
			asStranger()
			q.Group = c.scratchName()
		}},
		{"an unknown member's leave", func() {
			asStranger()
			q.MemberEpoch = leaveEpoch
		}},
		{"an unknown assignor", func() { q.ServerAssignor = new("custom") }},
		{"an epoch below the special ones", func() { q.MemberEpoch = -3 }},
	})
	c.addStep(step)
}

// joinOddly uses a group of its own.
func (c *consumerGroupModel) joinOddly() {
	step, q := c.beat(memberModel{name: c.newMemberName()}, joinEpoch)
	q.Group = c.scratchName()
	c.vary(&step, 1, []variation{
		{"the default assignor", func() { q.ServerAssignor = nil }},
		{"an unknown assignor", func() { q.ServerAssignor = new("custom") }},
		{"a missing topic", func() { q.SubscribedTopicNames = []string{c.topics[0], c.scratchName()} }},
		{"no subscription", func() { q.SubscribedTopicNames = nil }},
		{"a malformed pattern", func() { q.SubscribedTopicRegex = new("(") }},
		{"no rebalance timeout", func() { q.RebalanceTimeoutMillis = -1 }},
		{"owned partitions", func() { q.Topics = append(q.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{Partitions: []int32{0}}) }},
		{"no member id", func() { q.MemberID = "" }},
		{"an empty instance id", func() { q.InstanceID = new("") }},
		{"no group id", func() { q.Group = "" }},
	})
	c.addStep(step)
}

func (c *consumerGroupModel) commit() {
	at := &partitionModel{topic: pick(c.generator, c.topics...)}
	q := &kmsg.OffsetCommitRequest{Version: 9, Group: c.name, Generation: ownEpoch, Topics: []kmsg.OffsetCommitRequestTopic{
		{Topic: at.topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1 + c.Int64N(100), LeaderEpoch: -1, Metadata: new("")}}},
	}}
	step := Step{request: q, member: holder}
	c.vary(&step, 2, []variation{
		{"a later epoch", func() { q.Generation = laterEpoch }},
		{"an unknown member", func() {
			step.member = ""
			q.MemberID = stranger
		}},
		{"a tool", func() {
			step.member = ""
			q.Generation = -1
		}},
	})
	c.addStep(step)
	c.readOffsetsBack(c.name, [][]*partitionModel{{at}})
}

// describe also asks about groups of other types, and asks the classic call about this one.
func (c *consumerGroupModel) describe() {
	groups := mostly(c.generator, 3, []string{c.name}, []string{c.name, c.scratchName()}, []string{c.groups[0].name, c.name})
	c.add(&kmsg.ConsumerGroupDescribeRequest{Version: c.version(kmsg.ConsumerGroupDescribe), Groups: groups, IncludeAuthorizedOperations: c.oneIn(10)})
	if c.oneIn(4) {
		c.addStep(Step{note: "the consumer protocol", request: &kmsg.DescribeGroupsRequest{Version: c.version(kmsg.DescribeGroups), Groups: []string{c.name}}})
	}
}

func (c *consumerGroupModel) list() {
	c.add(&kmsg.ListGroupsRequest{
		Version: 5, TypesFilter: pick(c.generator, nil, []string{"consumer"}, []string{"Consumer", "share"}, []string{"classic"}, []string{"no-type"}),
		StatesFilter: mostly(c.generator, 3, nil, []string{"Stable"}),
	})
}
