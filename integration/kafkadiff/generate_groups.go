package kafkadiff

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// sessionMillis outlasts any program.
const sessionMillis = 600_000

type groupModel struct {
	name         string
	protocolType string // or "" for consumers
	assignor     string
	members      []memberModel
	former       []string // members that have left, or were replaced
	isStatic     bool     // it has had a static member
}

type memberModel struct {
	name     string
	instance *string
}

// versionFor returns a version that any of the group's members may use.
func (g *generator) versionFor(key kmsg.Key, group *groupModel) int16 {
	if group.isStatic {
		return g.versionFrom(key, instancesSince[key])
	}
	return g.version(key)
}

func (g *generator) newMemberName() string {
	g.scratch++
	return fmt.Sprint("m", g.scratch)
}

func (g *generator) protocol(name string, topics ...string) kmsg.JoinGroupRequestProtocol {
	metadata := kmsg.NewConsumerMemberMetadata()
	metadata.Version = int16(g.IntN(4))
	metadata.Topics = topics
	return kmsg.JoinGroupRequestProtocol{Name: name, Metadata: metadata.AppendTo(nil)}
}

func (g *generator) newJoin(group *groupModel, m memberModel) (Step, *kmsg.JoinGroupRequest) {
	topics := mostly(g, 4, []string{g.topics[0].name, g.topics[1].name}, []string{g.topics[1].name, g.topics[0].name, g.name("missing")})
	q := &kmsg.JoinGroupRequest{
		Version: g.versionFor(kmsg.JoinGroup, group), Group: group.name, InstanceID: m.instance,
		SessionTimeoutMillis: sessionMillis, RebalanceTimeoutMillis: sessionMillis,
		ProtocolType: cmp.Or(group.protocolType, "consumer"), Protocols: []kmsg.JoinGroupRequestProtocol{g.protocol(group.assignor, topics...)},
	}
	versions := &rebalanceVersions{sync: g.versionFor(kmsg.SyncGroup, group), heartbeat: g.versionFor(kmsg.Heartbeat, group)}
	return Step{request: q, member: m.name, rebalance: versions}, q
}

// join adds a member, lets one join again, or restarts a static one.
func (g *generator) join() {
	group := pick(g, g.groups...)
	m := memberModel{name: g.newMemberName()}
	at := g.IntN(len(group.members) + 2)
	switch {
	case at >= len(group.members):
		if group == g.groups[1] && g.oneIn(2) {
			m.instance = new("instance-" + m.name)
			group.isStatic = true
		}
		group.members = append(group.members, m)
	case group.members[at].instance != nil:
		m.instance = group.members[at].instance
		group.former = append(group.former, group.members[at].name)
		group.members[at] = m
	default:
		m = group.members[at]
	}
	step, _ := g.newJoin(group, m)
	g.addStep(step)
	if g.oneIn(2) {
		g.describe(group.name)
	}
}

// joinOddly uses a group of its own, which may have an ordinary member first.
func (g *generator) joinOddly() {
	group := &groupModel{name: g.scratchName(), assignor: "range"}
	if g.oneIn(2) {
		first, _ := g.newJoin(group, g.addMember(group))
		g.addStep(first)
	}
	step, q := g.newJoin(group, g.addMember(group))
	topic := g.topics[0].name
	withProtocols := func(protocols ...kmsg.JoinGroupRequestProtocol) func() { return func() { q.Protocols = protocols } }
	g.vary(&step, 1, []variation{
		{"an odd session timeout", func() { q.SessionTimeoutMillis = pick[int32](g, -1, 0, 5999, 1_800_000, 1_800_001) }},
		{"an odd group id", func() {
			q.Group = g.oddGroupID()
			q.SessionTimeoutMillis = mostly[int32](g, 2, sessionMillis, 0)
		}},
		{"an unknown member id", func() { q.MemberID = stranger }},
		{"another protocol type", func() { q.ProtocolType = pick(g, "connect", "") }},
		{"no assignor", withProtocols()},
		{"another assignor", withProtocols(g.protocol("roundrobin", topic))},
		{"two assignors", withProtocols(g.protocol("range", topic), g.protocol("cooperative-sticky", topic))},
		{"a custom assignor", withProtocols(g.protocol("custom", topic))},
		{"a custom assignor first", withProtocols(g.protocol("custom", topic), g.protocol("range", topic))},
		{"a malformed subscription", withProtocols(kmsg.JoinGroupRequestProtocol{Name: "range", Metadata: []byte{0}})},
		{"no topics", withProtocols(g.protocol("range"))},
		{"one of the topics", withProtocols(g.protocol("range", topic, topic))},
	})
	if q.Group == "" { // all programs share it, so no member may get in
		q.SessionTimeoutMillis = 0
	}
	g.addStep(step)
	g.describe(q.Group)
	if q.Group != group.name {
		g.addStep(Step{member: step.member, request: &kmsg.LeaveGroupRequest{Version: g.version(kmsg.LeaveGroup), Group: q.Group}})
		group.members = group.members[:len(group.members)-1]
	}
	g.empty(group)
}

func (g *generator) addMember(group *groupModel) memberModel {
	m := memberModel{name: g.newMemberName()}
	group.members = append(group.members, m)
	return m
}

// oddSender returns a member and a relative generation, one of which is wrong.
func (g *generator) oddSender(group *groupModel) (member string, generation int32) {
	if len(group.members) > 0 && g.oneIn(2) {
		return pick(g, group.members...).name, pick[int32](g, -1, 1, 1000)
	}
	return pick(g, append(slices.Clone(group.former), stranger)...), 0
}

func (g *generator) sender(group *groupModel) (member string, generation int32) {
	if len(group.members) == 0 || g.oneIn(2) {
		return g.oddSender(group)
	}
	return pick(g, group.members...).name, 0
}

func (g *generator) heartbeat() {
	group := pick(g, g.groups...)
	member, generation := g.sender(group)
	g.addStep(Step{member: member, request: &kmsg.HeartbeatRequest{
		Version: g.versionFor(kmsg.Heartbeat, group), Group: mostly(g, 8, group.name, g.name("missing"), ""), Generation: generation,
	}})
}

// sync repeats a SyncGroup in a stable group.
func (g *generator) sync() {
	group := pick(g, g.groups...)
	member, generation := g.sender(group)
	g.addStep(Step{member: member, request: &kmsg.SyncGroupRequest{
		Version: g.versionFor(kmsg.SyncGroup, group), Group: mostly(g, 8, group.name, g.name("missing"), ""), Generation: generation,
		ProtocolType: mostly(g, 6, new("consumer"), new("connect")), Protocol: mostly(g, 6, &group.assignor, new("custom")),
	}})
}

func (g *generator) leave() {
	group := pick(g, g.groups...)
	if len(group.members) > 0 && !g.oneIn(3) {
		g.remove(group, g.IntN(len(group.members)))
	} else {
		q := &kmsg.LeaveGroupRequest{Version: g.versionFor(kmsg.LeaveGroup, group), Group: mostly(g, 4, group.name, g.name("missing"), "")}
		if g.oneIn(4) {
			q.Members = []kmsg.LeaveGroupRequestMember{{InstanceID: new("no-instance")}}
		}
		g.addStep(Step{request: q, member: pick(g, append(slices.Clone(group.former), stranger)...)})
	}
	g.describe(group.name)
}

func (g *generator) remove(group *groupModel, at int) {
	m := group.members[at]
	q := &kmsg.LeaveGroupRequest{Version: g.versionFor(kmsg.LeaveGroup, group), Group: group.name}
	if m.instance != nil && g.oneIn(2) {
		q.Members = []kmsg.LeaveGroupRequestMember{{InstanceID: m.instance}}
		g.addStep(Step{request: q, note: "as a tool does"})
	} else {
		g.addStep(Step{request: q, member: m.name})
	}
	group.members = slices.Delete(group.members, at, at+1)
	group.former = append(group.former, m.name)
}

func (g *generator) empty(group *groupModel) {
	for len(group.members) > 0 {
		g.remove(group, 0)
	}
}

func (g *generator) listGroups() {
	states := mostly(g, 2, nil, []string{"Stable"}, []string{"Empty"}, []string{"stable", "Dead"}, []string{"no-state"})
	g.add(&kmsg.ListGroupsRequest{Version: g.version(kmsg.ListGroups), StatesFilter: states})
}

func (g *generator) describe(groups ...string) {
	g.add(&kmsg.DescribeGroupsRequest{Version: g.version(kmsg.DescribeGroups), Groups: groups, IncludeAuthorizedOperations: g.oneIn(10)})
}

func (g *generator) describeGroups() {
	var groups []string
	for range g.IntN(4) {
		groups = append(groups, g.groupID())
	}
	g.describe(groups...)
}
