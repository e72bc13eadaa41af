package whole

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file checks the table of permissions in docs/reference/kafka.md, which is a part of K15.

// right is a permission on the topics "old" and "new", or on one of their partitions.
type right struct {
	permission string
	suffix     string // of the stream's name, or "" for the topic
}

// Each of these lets a user use the groups whose ids begin with "stopped" or "joined".
var (
	groupsMatch = right{permission: "groups"}
	groupsWrite = right{permission: "write", suffix: "group"}
)

// rights is what a user may do.
type rights []right

func (r rights) has(permission string, suffixes ...string) bool {
	return !slices.ContainsFunc(suffixes, func(suffix string) bool { return !slices.Contains(r, right{permission: permission, suffix: suffix}) })
}

func (r rights) sees() bool { return r.has("read", "") || r.has("write", "") }

func (r rights) usesGroups() bool {
	return slices.Contains(r, groupsMatch) || slices.Contains(r, groupsWrite)
}

func (r rights) owns() bool {
	return r.has("configure", "", "-0", "-1") && r.has("read", "") && r.has("write", "-0", "-1")
}

// flags returns those of permission set.
func (r rights) flags() (flags string) {
	for _, permission := range []string{"configure", "write", "read", "groups"} {
		names := []string{"nothing"}
		for _, one := range r {
			switch {
			case one.permission != permission:
			case one == groupsMatch:
				names = append(names, "stopped.*", "joined")
			case one == groupsWrite:
				names = append(names, "amq.group.stopped.*", "amq.group.joined")
			default:
				names = append(names, "old"+one.suffix, "new"+one.suffix)
			}
		}
		flags += fmt.Sprintf(" --%s ^(%s)$", permission, strings.Join(names, "|"))
	}
	return flags
}

// someRights returns all rights, none, each alone, and all but each. So each check both fails alone and passes alone.
func someRights() []rights {
	var all rights
	for _, permission := range []string{"configure", "write", "read"} {
		for _, suffix := range []string{"", "-0", "-1"} {
			all = append(all, right{permission: permission, suffix: suffix})
		}
	}
	sets := []rights{all, nil, all[:3], all[3:6], all[6:]}
	for i := range all {
		sets = append(sets, slices.Delete(slices.Clone(all), i, i+1), all[i:i+1])
	}
	for i := range sets {
		sets[i] = append(slices.Clone(sets[i]), groupsMatch)
	}
	return append(sets, all, append(slices.Clone(all), groupsWrite))
}

// rightsTrial has a user whose connections outlast each change of its rights.
type rightsTrial struct {
	*callTrial
	owner *trialConn
	users []*trialConn // by node
	logs  []*expectedLog
	may   rights
}

func (t *callTrial) permissions() {
	user := "limited-" + t.vhost
	t.addUser(user)
	r := &rightsTrial{callTrial: t, owner: t.connect()}
	r.logs = r.owner.newTopic("old", 2)
	for i, log := range r.logs {
		r.owner.write(log, anySamples(2))
		r.owner.expectCommit(fmt.Sprint("stopped-", i), log.at(2), 2)
	}
	running := r.owner.enter(joinRequest("running", rangeAssignor, "old"), r.logs...)
	for _, r.may = range someRights() {
		t.operate("permission set %s %s%s", user, t.vhost, r.may.flags())
		for node := len(r.users); node < len(t.seeds); node++ {
			r.users = append(r.users, t.connectAs(node, t.vhost+":"+user))
		}
		c := r.users[t.anyNode()]
		for i := range r.logs {
			r.tryPartition(c, i)
		}
		r.tryDescriptions(c)
		r.tryGroups(c)
		r.tryChanges(c)
	}
	for _, log := range r.logs {
		r.owner.expectLog(log, 0)
	}
	t.expect("a leave", r.owner.leave(running), nil)
}

func (r *rightsTrial) expectAccess(what string, got error, allowed bool) {
	var want error
	if !allowed {
		want = kerr.TopicAuthorizationFailed
	}
	r.expect(fmt.Sprint(what, " with the rights ", r.may), got, want)
}

func (r *rightsTrial) tryPartition(c *trialConn, number int) {
	log := r.logs[number]
	suffix := fmt.Sprint("-", number)
	samples := anySamples(1)
	got := c.produce(log.gets(newBatch(samples)))
	r.expectAccess("Produce to "+suffix, got.err, r.may.has("write", "", suffix))
	if got.err == nil {
		r.expectStored("a permitted batch", got, log, samples)
	}
	reads := r.may.has("read", suffix)
	r.expectAccess("Fetch of "+suffix, c.fetchAll(usualLimits, r.logs[0].at(0), r.logs[1].at(0))[log.topicPartition].err, reads)
	listed := c.listOffsets(latestOffset, r.logs[0].topicPartition, r.logs[1].topicPartition)[log.topicPartition]
	r.expectAccess("ListOffsets of "+suffix, listed.err, reads)
	group := fmt.Sprint("stopped-", number)
	r.owner.expectCommit(group, log.at(2), 2)
	stored, _ := c.committed(group, log.topicPartition)
	r.expectAccess("OffsetFetch of "+suffix, stored[log.topicPartition].err, reads)
	committed := c.commitAll(group, log.at(0))[log.topicPartition]
	if reads && !r.may.usesGroups() {
		r.expect("OffsetCommit without the group", committed, kerr.GroupAuthorizationFailed)
		c.expectAllCommitted(group, log.at(2))
		return
	}
	r.expectAccess("OffsetCommit of "+suffix, committed, reads)
	if !reads {
		r.check(stored[log.topicPartition].offset < 0 && listed.offset < 0, "a refusal tells an offset")
		r.owner.expectCommitted(group, log.at(2))
		c.expectAllCommitted(group)
	} else if r.may.sees() {
		c.expectAllCommitted(group, log.at(0))
	}
}

func (r *rightsTrial) tryDescriptions(c *trialConn) {
	described := c.describeTopic("old")
	r.expectAccess("Metadata", kerr.ErrorForCode(described.ErrorCode), r.may.sees())
	r.check(r.may.sees() || len(described.Partitions) == 0, "a refused Metadata has partitions")
	if id := r.owner.describeTopic("old").TopicID; r.may.sees() {
		r.expect("Metadata by id", kerr.ErrorForCode(c.describeByID(id)[0].ErrorCode), nil)
	} else {
		c.expectUnknownID("Metadata for a hidden topic's id", id)
	}
	configs, err := c.configsOf("old")
	r.expectAccess("DescribeConfigs", err, r.may.sees())
	r.check(r.may.sees() || len(configs) == 0, "a refused DescribeConfigs has configs")
	r.check(errors.Is(c.growTopic("old", 2), kerr.TopicAuthorizationFailed) != r.may.sees(), "CreatePartitions does not follow the rights %v", r.may)
	if r.may.sees() {
		c.expectTopics(map[string]int{"old": 2})
	} else {
		c.expectTopics(nil)
	}
	hidden := topicPartition{topic: "hidden"} // it does not exist, which the user must not learn
	r.expectAccess("Metadata of a missing topic", kerr.ErrorForCode(c.describeTopics(true, hidden.topic).Topics[0].ErrorCode), false)
	r.expectAccess("Fetch of a missing topic", c.fetch(hidden.at(0)).err, false)
}

func (r *rightsTrial) tryGroups(c *trialConn) {
	want := map[string]string{}
	var readable []*expectedLog
	for i, log := range r.logs {
		if r.may.has("read", fmt.Sprint("-", i)) {
			readable = append(readable, log)
			want[fmt.Sprint("stopped-", i)] = "Empty"
			want["running"] = "Stable"
		}
	}
	got := c.listGroups(func(node int) *trialConn { return r.users[node] })
	r.check(maps.Equal(got, want), "ListGroups with the rights %v gives %v", r.may, got)
	described := c.describeGroup("running")
	r.check((len(described.Members) > 0) == (len(want) > 0), "DescribeGroups with the rights %v gives %+v", r.may, described)
	for _, member := range described.Members {
		r.expectAssignment(member.MemberAssignment, readable...)
	}
	_, err := c.join(joinRequest("joined", rangeAssignor, "hidden"))
	r.expect("a join for a missing topic without any right", err, kerr.GroupAuthorizationFailed)
	m, err := c.join(joinRequest("joined", rangeAssignor, "old"))
	if r.may.has("read", "-0", "-1") && r.may.usesGroups() {
		r.expect(fmt.Sprint("a join with the rights ", r.may), err, nil)
		r.expect("a leave", c.leave(m), nil)
	} else {
		r.expect(fmt.Sprint("a join with the rights ", r.may), err, kerr.GroupAuthorizationFailed)
	}
}

func (r *rightsTrial) tryChanges(c *trialConn) {
	expectTopic := func(after string, exists bool) {
		r.check((r.owner.topicError("new") == nil) == exists, "%s does not follow the rights %v", after, r.may)
	}
	ownsOne := r.may.has("configure", "", "-0") && r.may.has("read", "") && r.may.has("write", "-0")
	c.describeTopics(true, "new")
	time.Sleep(spreadTime)
	expectTopic("kafka.auto_create", ownsOne && r.app.autoCreates())
	_ = r.owner.deleteTopic("new") // it may be missing

	r.expectAccess("CreateTopics", c.createTopic(topicToCreate("new", 2), false), r.may.owns())
	expectTopic("CreateTopics", r.may.owns())
	_ = r.owner.createTopic(topicToCreate("new", 2), false) // it may exist
	r.expectAccess("DeleteTopics", c.deleteTopic("new"), r.may.owns())
	expectTopic("DeleteTopics", !r.may.owns())
	_ = r.owner.deleteTopic("new")

	r.operate("stream create new --vhost %s", r.vhost)
	plain := topicPartition{topic: "new"}
	r.owner.awaitLeaders(&expectedLog{topicPartition: plain})
	r.expectAccess("Produce to a single stream", c.produce(plain.gets(newBatch(anySamples(1)))).err, r.may.has("write", ""))
	r.expectAccess("ListOffsets of a single stream", c.listOffset(plain, latestOffset).err, r.may.has("read", ""))
	r.expectAccess("DeleteTopics of a single stream", c.deleteTopic("new"), r.may.has("configure", ""))
	expectTopic("DeleteTopics of a single stream", !r.may.has("configure", ""))
	_ = r.owner.deleteTopic("new")
}

// revocations takes rights from a member, from a Fetch that waits with records, and then from a whole connection.
func (t *callTrial) revocations() {
	owner := t.connect()
	log := owner.newTopic("revoked", 1)[0]
	owner.write(log, anySamples(2))
	user := "revoked-" + t.vhost
	t.addUser(user)
	t.operate("permission set %s %s --read .* --write .*", user, t.vhost)
	c := t.connectAs(t.anyNode(), t.vhost+":"+user)
	t.staticMembersOfTwoUsers(owner, c, log)
	m := c.enter(joinRequest("withdrawn", rangeAssignor, log.topic), log)
	t.operate("permission set %s %s --read .* --write ^revoked --groups ^$", user, t.vhost)
	t.expect("a heartbeat without the group", c.heartbeat(m), kerr.GroupAuthorizationFailed)
	t.expect("a leave of its successor", owner.leave(owner.enter(joinRequest("withdrawn", rangeAssignor, log.topic), log)), nil)
	limits := usualLimits
	limits.wait = 5 * promptly
	limits.bytesMin = 100_000
	c.post(limits.request(log.at(0)))
	time.Sleep(time.Second)
	began := time.Now()
	t.operate("permission set %s %s --write .*", user, t.vhost)
	t.expect("a waiting Fetch without its permission", c.nextFetched()[log.topicPartition].err, kerr.TopicAuthorizationFailed)
	t.check(time.Since(began) < promptly, "a Fetch waits for %v without its permission", time.Since(began))
	c.write(log, anySamples(1))
	t.operate("user delete %s --yes", user)
	c.expectDisconnect("its user's deletion")
}

// staticMembersOfTwoUsers checks that a user can neither displace nor remove another one's member by its instance id.
func (t *callTrial) staticMembersOfTwoUsers(owner, other *trialConn, log *expectedLog) {
	m := owner.enter(staticJoinRequest(t.group, "instance", log.topic), log)
	other.pinned[kmsg.LeaveGroup] = servedVersions[kmsg.LeaveGroup].newest
	t.expect("the removal of another user's static member", other.leave(joinedMember{group: m.group, static: m.static}), kerr.UnknownMemberID)
	t.expect("a heartbeat for another user's member", other.heartbeat(m), kerr.UnknownMemberID)
	namesake := other.enter(staticJoinRequest(t.group, "instance", "missing"))
	t.expect("the heartbeat of a static member beside another user's", owner.heartbeat(m), nil)
	t.expect("a leave", other.leave(namesake), nil)
	t.expect("a leave", owner.leave(m), nil)
}
