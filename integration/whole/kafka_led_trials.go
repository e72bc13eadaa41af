package whole

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file checks K18 in a healthy cluster, where each call has one right answer.

var ledTrials = map[string]func(*trial){
	"fenced": (*trial).fenceOfCommits, "revoking": (*trial).lastCooperativeCommit, "departed": (*trial).departedFollowers,
	"absent": (*trial).absentMembers, "idle": (*trial).leaderThatNeverAssigns, "restarted": (*trial).restartedStaticMembers,
	"reborn": (*trial).generationsOfTwoLives,
}

// admit takes a follower into the group of a leader that is alone.
func (t *trial) admit(leader, follower *scriptedMember) {
	t.expect("the first join", leader.join(), nil)
	answered := t.challenge(leader, follower)
	t.expect("the leader's join", leader.join(), nil)
	answered()
	if len(leader.listed) != 2 || len(follower.listed) != 0 || leader.generation != follower.generation {
		t.fail("the leader has the generation %d and a list of %d members, and its follower has %d and %d",
			leader.generation, len(leader.listed), follower.generation, len(follower.listed))
	}
	time.Sleep(spreadTime)
}

// fenceOfCommits commits in each phase of a rebalance.
func (t *trial) fenceOfCommits() {
	leader := t.newMember(dealingAssignor, kafkaTopic)
	follower := t.newMember(dealingAssignor, kafkaTopic)
	t.expect("the first join", leader.join(), nil)
	outdated := *leader
	answered := t.challenge(leader, follower)
	stored := kafkaPartition(1).at(1)
	t.expect("a commit while the group waits for joins", leader.commit(stored), nil)
	t.expectOffset("after that commit", stored)

	leader.held = nil
	t.expect("the last join of a rebalance", leader.joinWithoutSync(), nil)
	time.Sleep(spreadTime)
	t.expectIgnored("a member that has no assignment yet", leader, stored, kerr.RebalanceInProgress)
	t.expectIgnored("an earlier generation before the assignment", &outdated, stored, kerr.IllegalGeneration)
	t.expect("the SyncGroup of an earlier generation", outdated.syncAlone(), kerr.IllegalGeneration)
	t.expect("the leader's SyncGroup", leader.syncAlone(), nil)
	if answered(); !follower.holds(stored.partition) || leader.holds(stored.partition) {
		t.fail("the leader has given %v away, but holds %v, and its follower %v", stored.partition, leader.held, follower.held)
	}

	stored.offset++
	t.expect("the commit of the partition's new member", follower.commit(stored), nil)
	t.expectIgnored("an earlier generation", &outdated, stored, kerr.IllegalGeneration)
	t.expect("the heartbeat of an earlier generation", outdated.heartbeat(), kerr.IllegalGeneration)
	t.expectIgnored("a client that is no member", t.admin, stored, kerr.UnknownMemberID)
	follower.leave()
	leader.leave()
}

// lastCooperativeCommit commits a partition after the assignment that has taken it away.
func (t *trial) lastCooperativeCommit() {
	leader := t.newMember(cooperativeDealingAssignor, kafkaTopic)
	follower := t.newMember(cooperativeDealingAssignor, kafkaTopic)
	t.admit(leader, follower)
	last := kafkaPartition(1).at(1)
	if leader.holds(last.partition) || len(follower.held) > 0 {
		t.fail("the leader has withheld %v, but holds %v, and its follower %v", last.partition, leader.held, follower.held)
	}
	t.expect("the commit of a revoked partition", leader.commit(last), nil)
	t.expectOffset("after the commit of a revoked partition", last)
	answered := t.challenge(follower, leader)
	t.expect("the follower's join", follower.join(), nil)
	if answered(); !follower.holds(last.partition) {
		t.fail("the second rebalance gives the follower %v", follower.held)
	}
	follower.leave()
	leader.leave()
}

// departedFollowers lets one follower leave, and the next one fall silent.
func (t *trial) departedFollowers() {
	leader := t.newMember(dealingAssignor, kafkaTopic)
	for _, leaves := range []bool{true, false} {
		follower := t.newMember(dealingAssignor, kafkaTopic)
		follower.session = shortSession
		t.admit(leader, follower)
		stored := follower.held[0].at(1)
		t.expect("a commit", follower.commit(stored), nil)
		if leaves {
			follower.leave()
			time.Sleep(spreadTime)
		} else {
			time.Sleep(shortSession + timerSlack)
		}
		t.expect("a heartbeat after a follower has gone", leader.heartbeat(), kerr.RebalanceInProgress)
		t.expectIgnored("a follower that has gone", follower, stored, kerr.UnknownMemberID)
	}
	t.share(leader)
	leader.leave()
}

// hurry gives members a rebalance timeout that is much shorter than their sessions.
func hurry(members ...*scriptedMember) {
	for _, m := range members {
		m.rebalance = shortSession
	}
}

// expectTimeout checks that a rebalance has waited for a hurried member, and has then gone on without it.
func (t *trial) expectTimeout(who string, m *scriptedMember, began time.Time, refusal *kerr.Error) {
	if waited := time.Since(began); waited < m.rebalance-spreadTime || waited > m.rebalance+timerSlack {
		t.fail("a rebalance with a timeout of %v waits %v for %s", m.rebalance, waited, who)
	}
	time.Sleep(spreadTime)
	t.expect("the heartbeat of "+who, m.heartbeat(), refusal)
	t.expectIgnored(who, m, kafkaPartition(0).at(-1), refusal)
}

// absentMembers never hear of a rebalance. A dynamic one is removed, and a static one keeps its place.
func (t *trial) absentMembers() {
	leader := t.newMember(dealingAssignor, kafkaTopic)
	dynamic := t.newMember(dealingAssignor, kafkaTopic)
	static := t.newMember(dealingAssignor, kafkaTopic)
	static.static = new("instance")
	hurry(leader, dynamic, static)
	miss := func(who string, absent *scriptedMember, refusal *kerr.Error) {
		t.admit(leader, absent)
		began := time.Now()
		t.expect("a join beside "+who, leader.join(), nil)
		t.expectTimeout(who, absent, began, refusal)
	}
	miss("an absent dynamic member", dynamic, kerr.UnknownMemberID)
	miss("an absent static member", static, kerr.IllegalGeneration)
	if len(leader.listed) != 2 {
		t.fail("the leader's list lacks the static member")
	}
	static.leave()
	time.Sleep(spreadTime)
	t.share(leader)
	leader.leave()
}

func (t *trial) leaderThatNeverAssigns() {
	leader := t.newMember(dealingAssignor, kafkaTopic)
	follower := t.newMember(dealingAssignor, kafkaTopic)
	hurry(leader, follower)
	t.expect("the first join", leader.join(), nil)
	answered := t.challenge(leader, follower)
	began := time.Now()
	t.expect("the leader's join", leader.joinWithoutSync(), nil)
	answered()
	t.expectTimeout("a leader that does not assign", leader, began, kerr.UnknownMemberID)
	t.share(follower)
	follower.leave()
}

func (t *trial) restartedStaticMembers() {
	process := func(instance string) *scriptedMember {
		m := t.newMember(dealingAssignor, kafkaTopic)
		m.static = &instance
		return m
	}
	leader := process("leader")
	earlier := process("follower")
	t.admit(leader, earlier)
	stored := earlier.held[0].at(1)
	t.expect("a commit", earlier.commit(stored), nil)
	follower := process("follower")
	t.expect("the join of a follower's new process", follower.join(), nil)
	if !slices.Equal(follower.held, earlier.held) {
		t.fail("a follower's new process gets %v in place of %v", follower.held, earlier.held)
	}
	time.Sleep(spreadTime)
	t.expect("a heartbeat beside a follower's restart", leader.heartbeat(), nil)
	t.expectIgnored("a follower's earlier process", earlier, stored, kerr.FencedInstanceID)

	successor := process("leader")
	answered := t.challenge(follower, successor)
	t.expect("a join after the leader's restart", follower.join(), nil)
	answered()
	t.expectIgnored("the leader's earlier process", leader, stored, kerr.FencedInstanceID)
	t.share(successor, follower)
	follower.leave()
	successor.leave()
}

// interruptedAssignment lets a leader join through a node before a fault, and assign only after it.
func (t *trial) interruptedAssignment(via int) (before, after func()) {
	t.rule = "K18"
	leader := t.newMember(dealingAssignor, kafkaTopic)
	var outdated scriptedMember
	stored := kafkaPartition(0).at(1)
	before = func() {
		leader.via = via
		t.share(leader)
		t.expect("a commit", leader.commit(stored), nil)
		outdated = *leader
		t.expect("the leader's join", leader.joinWithoutSync(), nil)
		leader.via = anyNode
	}
	return before, func() {
		t.expectIgnored("an earlier generation after a fault", &outdated, stored, kerr.IllegalGeneration)
		t.expectIgnored("a member that has no assignment after a fault", leader, stored, kerr.RebalanceInProgress)
		t.expect("the leader's SyncGroup after a fault", leader.syncAlone(), nil)
		t.share(leader)
		leader.leave()
	}
}

// generationsOfTwoLives rebalances more often than once a second, so that the clock alone can't order the generations.
func (t *trial) generationsOfTwoLives() {
	var last int32
	for range 2 {
		worker := t.newWorker()
		for range 5 {
			if t.expect("a join", worker.join(), nil); worker.generation <= last {
				t.fail("generation %d follows generation %d", worker.generation, last)
			}
			last = worker.generation
		}
		worker.leave()
	}
}

// tryStaleNode cuts a follower of the metadata off, and asks it about a generation that has ended since. It asks at
// once, because the node soon notices the cut. The cluster settles again.
func (w *world) tryStaleNode() {
	t := w.newTrial("stale")
	defer t.close()
	t.rule = "K18"
	serving := w.where(w.serves)
	stale := slices.IndexFunc(serving, func(m *machine) bool { return !m.node().AdminParts().Cluster.RaftStatus().Leads })
	c, err := w.kafka.dial(t.seeds[stale])
	w.must(err)
	defer c.Close()
	worker := t.newWorker()
	worker.via = (stale + 1) % len(serving)
	var heartbeat kmsg.HeartbeatRequest
	confirms := func() bool {
		a, answered := w.kafka.try(c, &heartbeat)
		return answered && a.(*kmsg.HeartbeatResponse).ErrorCode == 0
	}
	w.conduct(func() {
		t.expect("a join", worker.join(), nil)
		if heartbeat = (kmsg.HeartbeatRequest{Group: t.group, MemberID: worker.id, Generation: worker.generation}); !confirms() {
			t.fail("a node does not confirm the present generation")
		}
	})
	w.perform(parseStep("cut " + serving[stale].name()))
	w.conduct(func() {
		if t.expect("a join beside a cut", worker.join(), nil); confirms() {
			t.fail("a node that is cut off confirms generation %d after generation %d has begun", heartbeat.Generation, worker.generation)
		}
		worker.leave()
	})
	w.perform(parseStep("settle"))
}
