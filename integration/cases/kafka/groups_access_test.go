//go:build cases

package kafka

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/broker/admission/tokens/tokentest"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// addReader adds a user who may read orders, as a script would.
func addReader(s rig.Site, name string, flags ...string) {
	s.T.Helper()
	addUser(s.T, s.Node, name)
	s.Run("permission set "+name+" --read ^orders", flags...)
}

// usableGroups returns those of some stopped groups to which a connection may commit.
func (c *conn) usableGroups(groups string) string {
	c.t.Helper()
	var usable []string
	for group := range strings.FieldsSeq(groups) {
		if code := codeOf(c.ask(commit(group, "orders", 0))); code == 0 {
			usable = append(usable, group)
		} else {
			same(c.t, "the code of a commit for "+group, code, 30)
		}
	}
	return strings.Join(usable, " ")
}

// A user who may only read must not take a service's partitions, nor move or delete its offsets.
func TestGroupAccess_keepsAReaderOutOfAService(t *testing.T) {
	s, owner := startWithOrders(t)
	owner.commitOrders("billing", 1, "")
	addReader(s, "analyst")
	s.Run("user tags analyst kafka-alter")
	c := login(t, s.Node, "analyst")
	static := c.member("billing", "range", "orders")
	static.instanceID = new("pod")
	oldest := joinGroup("billing", "", "range", "orders")
	oldest.Version = 0
	for _, q := range []kmsg.Request{
		joinGroup("billing", "", "range", "orders"), joinGroup("billing", firstJoin, "range", "orders"), static.joinRequest(), oldest,
		commit("billing", "orders", 4), deleteGroups("billing"), offsetDelete("billing", "orders", 0),
		&kmsg.LeaveGroupRequest{Version: 4, Group: "billing", Members: []kmsg.LeaveGroupRequestMember{{InstanceID: new("pod")}}},
	} {
		c.want(30, q)
	}
	awaitLog(t, s.Node, "analyst", "groups pattern", "amq.group.billing")
	c.wantOrdersCommit("billing", 1, "")
	same(t, "the list", c.groups(), "billing=Empty")

	consumer := franz(t, s.Kafka, kgo.SASL(plain.Auth{User: "analyst", Pass: "analyst"}.AsMechanism()), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"))
	if fetches := consumer.PollFetches(bounded(t)); !errors.Is(fetches.Err(), kerr.GroupAuthorizationFailed) || fetches.NumRecords() > 0 {
		t.Errorf("K15: a consumer gets %d records and %v", fetches.NumRecords(), fetches.Err())
	}
	consumer.Close()

	own := c.member("analyst", "range", "orders")
	own.wantJoin("orders/0")
	c.want(0, own.commit("orders", 0, 2))
	own.leave()
	same(t, "each group has its own result", c.deletionCodes(deleteGroups("billing", "analyst")), "billing!30 analyst!0")

	remedy := rig.AwaitProblem(t, s.Node, "kafka_group_refused")
	s.Expect(0, `the groups pattern of "analyst" in "/" does not match "billing"`, "status")
	remedy.Run("permission set analyst --read ^orders --groups ^billing$", "groups ^billing$")
	remedy.Ends()
	same(t, "the groups of a pattern", c.usableGroups("analyst billing"), "billing")
	s.Run(`permission set analyst --read ^orders --write ^amq\.group\.analyst$`)
	same(t, "the groups with write", c.usableGroups("analyst billing other"), "analyst billing")

	// Any member of a led group may learn its secrets, so a match is not enough there.
	s.Run("permission set analyst --read ^orders --groups .*")
	c.want(30, c.worker().joinRequest())
}

func TestGroupAccess_removesAMemberThatLosesIt(t *testing.T) {
	s, owner := startWithOrders(t)
	addReader(s, "old")
	c := login(t, s.Node, "old")
	for group, call := range map[string]func(*member) kmsg.Request{
		"heartbeat": func(m *member) kmsg.Request { return m.heartbeat() },
		"commit":    func(m *member) kmsg.Request { return m.commit("orders", 0, 4) },
		"join":      func(m *member) kmsg.Request { return m.joinRequest() },
		"sync": func(m *member) kmsg.Request {
			return &kmsg.SyncGroupRequest{Version: 5, Group: m.group, MemberID: m.id, Generation: m.generation}
		},
	} {
		s.Run("permission set old --read ^orders --groups", group)
		m := c.member(group, "range", "orders")
		m.wantJoin("orders/0")
		c.want(0, m.commit("orders", 0, 1))
		s.Run("permission set old --read ^orders --groups ^$")
		c.want(30, call(m))
		same(t, "K15: the members after a refused "+group, len(owner.described(group).Members), 0)
		c.want(30, m.heartbeat())
		owner.member(group, "range", "orders").wantJoin("orders/0")
		owner.wantOrdersCommit(group, 1, "")
	}
}

// Nobody owns a group for having used it first. MirrorMaker stores its offsets, its service runs under one login and then
// under the next, and a tool rewinds and deletes it.
func TestGroupAccess_routinesWithSeveralUsers(t *testing.T) {
	s, _ := startWithOrders(t)
	addReader(s, "mirrormaker", "--groups", ".*")
	login(t, s.Node, "mirrormaker").commitOrders("billing", 2, "")

	addReader(s, "billing")
	old := login(t, s.Node, "billing").member("billing", "range", "orders")
	old.wantJoin("orders/0")
	old.wantOrdersCommit("billing", 2, "")

	addReader(s, "billing-2", "--groups", "^billing$")
	next := login(t, s.Node, "billing-2").member("billing", "range", "orders")
	next.beginJoin()
	old.want(0, old.commit("orders", 0, 3))
	old.leave()
	if next.endJoin() == "" {
		next.wantJoin("orders/0")
	}
	s.Run("user delete billing --yes")
	next.wantOrdersCommit("billing", 3, "")
	next.want(0, next.commit("orders", 0, 4))
	next.leave()

	tool := loginToAlter(t, s.Node, "terraform", everything)
	tool.commitOrders("billing", 0, "")
	tool.want(0, deleteGroups("billing"))
}

func TestGroupAccess_ofNewAndChangedPermissions(t *testing.T) {
	const groups = "app billing"
	s, guest := startWithOrders(t)
	same(t, "the first user", guest.usableGroups(groups), groups)
	addUser(t, s.Node, "app")
	asRabbit := func() {
		patterns := map[string]string{"configure": "", "write": "", "read": ".*"}
		harness.Must(t, s.Call("PUT", s.Management+"/api/permissions/%2F/app", patterns, nil))
	}
	asOwn := func() { permit(t, s.Node, "/", "app", admin.Patterns{Read: ".*"}) }
	want := func(after, usable string) {
		t.Helper()
		same(t, "K15: the groups after "+after, login(t, s.Node, "app").usableGroups(groups), usable)
	}
	asRabbit()
	want("a grant by RabbitMQ's API", groups)
	asOwn()
	want("a change of that", groups)
	s.Run("permission clear app")
	asOwn()
	want("a grant by /api/v1", "app")
	asRabbit()
	want("a change by RabbitMQ's API", "app")
	harness.Must(t, s.Call("PUT", "/api/v1/permissions/%2F/app", map[string]string{"read": ".*", "groups": ""}, nil))
	want("an empty pattern", "")

	// The stream port knows no groups pattern.
	s.Node.Run(t, "MILLRACE_USER=app", "MILLRACE_PASSWORD=app", "consume", "orders-0", "--name", "billing", "--count", "1", "--offset", "first").Want(0)
}

func TestGroupAccess_ofTokens(t *testing.T) {
	issuer := tokentest.Serve(t)
	s, _ := startWithOrders(t, "--oauth-issuer", issuer.URL, "--oauth-resource-server-id", tokentest.Audience)
	const groups = "connect connect-sink billing"
	for scopes, want := range map[string]string{
		"":                          groups,
		"write:*/amq.group.connect": groups,
		"write:*/amq.group.connect groups:%2F/connect-*": "connect connect-sink",
	} {
		c := dial(t, s.Node)
		same(t, "the code for a token", c.authenticate("", "worker", issuer.Token("worker", "read:*/orders* "+scopes)), 0)
		same(t, "K15: the groups with "+scopes, c.usableGroups(groups), want)
	}
	rig.AwaitProblem(t, s.Node, "kafka_group_refused")
	s.Expect(0, `"oauth:worker" in "/" does not match "billing"`, "status")
}
