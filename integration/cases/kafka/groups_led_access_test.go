//go:build cases

package kafka

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// mayLead lets a user read orders and join every group.
var mayLead = admin.Patterns{Write: `^amq\.group\.`, Read: `^orders(-\d+)?$`}

func TestLedGroups_areClosedAndHiddenWithoutTheRight(t *testing.T) {
	n, owner := start(t)
	running := owner.worker()
	running.join()
	running.sync()
	addUser(t, n, "app")
	bareID := `^connect-cluster$`
	permit(t, n, "/", "app", admin.Patterns{Configure: bareID, Write: bareID, Read: bareID, Groups: ".*"})
	c := login(t, n, "app")
	intruder := c.worker()
	c.want(30, intruder.joinRequest())
	intruder.id = firstJoin
	c.want(30, intruder.joinRequest())
	c.want(30, joinGroup(running.group, firstJoin, "range"))
	awaitLog(t, n, "amq.group.connect-cluster")
	intruder.id = running.id
	intruder.generation = running.generation
	intruder.joined = running.joined
	c.want(25, intruder.heartbeat())
	c.want(25, intruder.syncRequest())
	c.want(25, leaveGroup(running.group, running.id))
	same(t, "K15: the list", c.groups(), "")
	hidden := c.described(running.group)
	same(t, "K15: the description", fmt.Sprint(hidden.State, hidden.ProtocolType, hidden.Members), "Dead[]")
	running.want(0, running.heartbeat())

	permit(t, n, "/", "app", admin.Patterns{Read: `^amq\.group\.connect-cluster$`})
	listed := c.want(0, &kmsg.ListGroupsRequest{Version: 4}).(*kmsg.ListGroupsResponse).Groups
	same(t, "the list with read", fmt.Sprint(len(listed), listed[0].ProtocolType, listed[0].GroupState), fmt.Sprint(1, "connect", "Stable"))
	shown := c.described(running.group)
	same(t, "the description with read", fmt.Sprint(shown.Protocol, shown.Members[0].ProtocolMetadata, shown.Members[0].MemberAssignment), "sessioned[] []")
	intruder.id = ""
	c.want(30, intruder.joinRequest())

	remedy := rig.AwaitProblem(t, n, "kafka_group_refused")
	n.Run(t, "status").Want(0, `"app" may not write to "amq.group.connect-cluster" in "/"`)
	remedy.Run(`permission set app --write ^amq\.group\.connect-cluster$`, "app")
	remedy.Ends()
	c.want(79, intruder.joinRequest())
}

func TestLedGroups_removeAMemberThatLosesItsRight(t *testing.T) {
	n, owner := start(t)
	owner.create("orders", 2)
	addUser(t, n, "app")
	onlyRead := admin.Patterns{Read: mayLead.Read}
	permit(t, n, "/", "app", onlyRead)
	owner.member("app", "range", "orders").wantJoin("orders/0 orders/1")
	early := login(t, n, "app").custom("mine range")
	early.want(30, early.joinRequest()) // although it would join under range

	for i, row := range []struct {
		left      admin.Patterns
		heartbeat int16
	}{{onlyRead, 30}, {admin.Patterns{Write: mayLead.Write, Read: "^orders(-1)?$"}, 27}} {
		permit(t, n, "/", "app", mayLead)
		a := login(t, n, "app").custom("mine")
		b := owner.custom("mine")
		a.group = fmt.Sprint("group-", i)
		b.group = a.group
		ledPair(a, b)
		permit(t, n, "/", "app", row.left)
		if row.heartbeat == 30 {
			a.want(30, a.commit("orders", 0, 1))
		}
		a.want(row.heartbeat, a.heartbeat())
		a.want(30, a.joinRequest())
		b.want(27, b.heartbeat())
		b.join()
		same(t, "the other leads alone", len(b.joined.Members), 1)
	}
}

func TestLedGroups_areSeenByToolsAndOperators(t *testing.T) {
	n, c := start(t)
	c.create("orders", 2)
	a := dial(t, n).custom("mine")
	b := dial(t, n).custom("mine")
	a.join()
	same(t, "before the assignment", c.groups(), "app=CompletingRebalance")
	a.sync()
	b.beginJoin()
	a.await(27, a.heartbeat())
	same(t, "during the joins", c.groups(), "app=PreparingRebalance")
	a.join()
	b.endJoin()
	a.sync()

	shown := func(c *conn) (text string) {
		g := c.described("app")
		for _, m := range g.Members {
			var assignment kmsg.ConsumerMemberAssignment
			harness.Must(t, assignment.ReadFrom(m.MemberAssignment))
			same(t, "K15: a member's own bytes are shown", bytes.Contains(append(m.MemberAssignment, m.ProtocolMetadata...), []byte("secret")), false)
			text += "[" + assigned(assignment) + "]"
		}
		return g.State + " " + g.Protocol + " " + text
	}
	same(t, "the description", shown(c), "Stable mine [orders/0][orders/1]")
	addUser(t, n, "app")
	for read, want := range map[string]string{"^orders-1$": "Stable mine [][orders/1]", "^other$": "Dead  "} {
		permit(t, n, "/", "app", admin.Patterns{Read: read})
		same(t, "K15: with "+read, shown(login(t, n, "app")), want)
	}

	a.want(0, a.commit("orders", 0, 0))
	run(t, n, "user tags guest administrator kafka-alter")
	c.want(68, deleteGroups("app"))
	says(t, new(n.Run(t, "tracking", "set", "orders-0", "app", "first", "--yes").Err), `Kafka group "app"`)
	listed := n.Run(t, "consumer", "list").Text()
	says(t, &listed, "client-led group")
	groups := rig.GetJSON[[]admin.Group](t, n, "/api/v1/groups")
	same(t, "the entries", fmt.Sprint(len(groups), len(groups[0].Members)), "2 1")
	says(t, &groups[0].Members[0].Why, "the group's leader assigns")
}

// Streams' reset tool removes the members that DescribeGroups shows: a static one by its instance id, and others by their ids.
func TestLedGroups_areEmptiedByATool(t *testing.T) {
	n, owner := start(t)
	owner.create("orders", 2)
	addUser(t, n, "tool")
	remove := func(c *conn, group string, code int16) {
		t.Helper()
		q := &kmsg.LeaveGroupRequest{Version: 4, Group: group}
		for _, m := range c.described(group).Members {
			if m.InstanceID != nil {
				m.MemberID = ""
			}
			q.Members = append(q.Members, kmsg.LeaveGroupRequestMember{MemberID: m.MemberID, InstanceID: m.InstanceID})
		}
		answer := c.ask(q).(*kmsg.LeaveGroupResponse)
		same(t, "the members of "+group, len(answer.Members), 1)
		same(t, "the code of a removal from "+group, answer.Members[0].ErrorCode, code)
	}
	for _, instance := range []*string{nil, new("one")} {
		led := owner.custom("mine")
		led.instanceID = instance
		led.join()
		led.sync()
		plain := owner.member("plain", "range", "orders")
		plain.instanceID = instance
		plain.wantJoin("orders/0 orders/1")
		c := owner.described("plain").Members[0]
		owner.want(25, &kmsg.HeartbeatRequest{Version: 4, Group: "plain", MemberID: c.MemberID, Generation: plain.generation})

		permit(t, n, "/", "tool", admin.Patterns{Read: ".*", Groups: ".*"})
		tool := login(t, n, "tool")
		remove(tool, "app", 25)
		permit(t, n, "/", "tool", admin.Patterns{Write: ".*", Read: ".*"})
		remove(tool, "plain", 25) // no permission covers a group that Millrace assigns
		led.want(0, led.heartbeat())
		plain.want(0, plain.heartbeat())

		remove(tool, "app", 0)
		remove(owner, "plain", 0)
		led.want(25, led.heartbeat())
		plain.want(25, plain.heartbeat())
	}
}
