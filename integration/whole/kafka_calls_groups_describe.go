package whole

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/client"
)

// This file checks the part of K14 that concerns what tools see of groups.

// listGroups joins the lists of all brokers, as a tool does, and returns each group's state.
func (c *trialConn) listGroups(connect func(node int) *trialConn, states ...string) map[string]string {
	brokers := c.describeTopics(false).Brokers
	all := map[string]string{}
	for node, addr := range c.seeds {
		if len(brokers) == 1 && addr != c.seeds[len(c.seeds)/2] {
			continue
		}
		a := exchange[*kmsg.ListGroupsResponse](connect(node), &kmsg.ListGroupsRequest{Version: 4, StatesFilter: states})
		c.expect("ListGroups", kerr.ErrorForCode(a.ErrorCode), nil)
		for _, g := range a.Groups {
			c.check(all[g.Group] == "" && g.ProtocolType == "consumer", "ListGroups has %+v twice, or with a wrong type", g)
			all[g.Group] = g.GroupState
		}
	}
	return all
}

func (c *trialConn) describeGroup(group string) kmsg.DescribeGroupsResponseGroup {
	a := exchange[*kmsg.DescribeGroupsResponse](c, &kmsg.DescribeGroupsRequest{Groups: []string{group}})
	c.check(len(a.Groups) == 1 && a.Groups[0].Group == group && a.Groups[0].ErrorCode == 0, "the description of %s is %+v", group, a.Groups)
	return a.Groups[0]
}

func (t *callTrial) groupsInTools() {
	c := t.connect()
	logs := c.newTopic("tools", 3)
	want := map[string]string{"running": "Stable"}
	for i := range 6 {
		want[fmt.Sprint("stopped-", i)] = "Empty"
		c.expectCommit(fmt.Sprint("stopped-", i), logs[i%3].at(int64(i)), int64(i))
	}
	m := c.enter(staticJoinRequest("running", "instance", "tools"), logs...)
	t.expect("a commit", c.commitOf(m, logs[0].at(4)), nil)
	time.Sleep(spreadTime)
	got := c.listGroups(t.connectTo)
	t.check(maps.Equal(got, want), "ListGroups gives %v, not %v", got, want)
	for _, state := range []string{"Stable", "Empty"} {
		filtered := maps.Clone(want)
		maps.DeleteFunc(filtered, func(_, s string) bool { return s != state })
		got := c.listGroups(t.connectTo, state)
		t.check(maps.Equal(got, filtered), "ListGroups for the state %s gives %v", state, got)
	}
	c.eachVersion(kmsg.DescribeGroups, func(version int16) {
		for group, state := range map[string]string{"stopped-1": "Empty", "unknown": "Dead"} {
			g := c.describeGroup(group)
			t.check(g.State == state && len(g.Members) == 0, "the description of %s is %+v", group, g)
		}
		g := c.describeGroup("running")
		t.check(g.State == "Stable" && g.ProtocolType == "consumer" && g.Protocol == rangeAssignor && len(g.Members) == 1, "the description of a running group is %+v", g)
		member := g.Members[0]
		var subscription kmsg.ConsumerMemberMetadata
		t.expect("a described subscription", subscription.ReadFrom(member.ProtocolMetadata), nil)
		hasInstance := version < 4 || member.InstanceID != nil && *member.InstanceID == "instance"
		t.check(hasInstance && member.ClientID == rawClientID && slices.Equal(subscription.Topics, []string{"tools"}), "the description of a member is %+v", member)
		t.expectAssignment(member.MemberAssignment, logs...)
		t.expectRefusal("a commit with a described id", c.commitOf(joinedMember{group: m.group, id: member.MemberID, generation: m.generation}, logs[0].at(9)))
	})
	newcomer := staticJoinRequest("running", "second", "tools")
	joining := t.connect()
	joining.post(newcomer)
	time.Sleep(2 * spreadTime)
	t.check(c.describeGroup("running").State == "PreparingRebalance", "a group in a rebalance has another state")
	t.expect("a leave", c.leave(m), nil)
	second := nextAnswer[*kmsg.JoinGroupResponse](joining)
	t.expect("a leave", c.leave(joinedMember{group: "running", id: second.MemberID, static: newcomer.InstanceID}), nil)
	t.check(c.describeGroup("running").State == "Empty", "a group whose members have left has another state")
}

// groupOfStreamConsumer checks that a tool sees a group that runs on the stream port, and can't move it.
func (t *callTrial) groupOfStreamConsumer() {
	c := t.connect()
	logs := c.newTopic("shared", 2)
	c.expectCommit(t.group, logs[1].at(0), 0)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	consumer, err := client.Open(ctx, t.streamConfig(), client.Options{})
	t.expect("a stream client", err, nil)
	defer consumer.Close()
	go func() {
		_ = consumer.Consume(ctx, "shared", t.group, func(context.Context, client.Message) error { return nil }) // it runs until it is canceled
	}()
	time.Sleep(promptly)
	g := c.describeGroup(t.group)
	t.check(g.State == "Stable" && len(g.Members) == 1, "the description of a stream consumer's group is %+v", g)
	t.expectAssignment(g.Members[0].MemberAssignment, logs...)
	t.expect("a commit beside a stream consumer", c.commitAll(t.group, logs[1].at(9))[logs[1].topicPartition], kerr.UnknownMemberID)
	c.expectCommitted(t.group, logs[1].at(0))
}
