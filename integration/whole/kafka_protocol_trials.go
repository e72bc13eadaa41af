package whole

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
)

// This file has the trials of calls for the consumer protocol. Each heartbeat goes to a random node.

type protocolTrial struct {
	*callTrial
	beating    *beatingGroup
	partitions []topicPartition
	toAll      []*trialConn
	running    []*beater
}

func (t *callTrial) newProtocolTrial(partitions int) *protocolTrial {
	p := &protocolTrial{callTrial: t, toAll: t.connectToAll(), beating: &beatingGroup{app: t.app, name: t.group, topic: "orders"}}
	for _, log := range p.anyConn().newTopic(p.beating.topic, partitions) {
		p.partitions = append(p.partitions, log.topicPartition)
	}
	p.beating.topicID = p.anyConn().describeTopic(p.beating.topic).TopicID
	return p
}

func (t *protocolTrial) anyConn() *trialConn { return t.toAll[rand.IntN(len(t.toAll))] }

// sendUnheard loses the answer.
func (t *protocolTrial) sendUnheard(q *kmsg.ConsumerGroupHeartbeatRequest) {
	exchange[*kmsg.ConsumerGroupHeartbeatResponse](t.anyConn(), q)
	time.Sleep(spreadTime)
}

func (t *protocolTrial) beatAt(c *trialConn, m *beater) error {
	b := m.nextBeat()
	return m.hear(b, exchange[*kmsg.ConsumerGroupHeartbeatResponse](c, b.ConsumerGroupHeartbeatRequest))
}

// beat fails if the member has been removed, because no timeout is due.
func (t *protocolTrial) beat(m *beater) {
	t.check(!errors.Is(t.beatAt(t.anyConn(), m), kerr.FencedMemberEpoch), "%s is removed", m.id)
}

func (t *protocolTrial) join() *beater {
	m := t.beating.add()
	t.running = append(t.running, m)
	t.beat(m)
	time.Sleep(spreadTime)
	return m
}

func (t *protocolTrial) leave(m *beater) {
	t.sendUnheard(m.leave())
	t.running = slices.DeleteFunc(t.running, func(other *beater) bool { return other == m })
}

func (t *protocolTrial) round() {
	for _, i := range rand.Perm(len(t.running)) {
		t.running[i].stopRevoked()
		t.beat(t.running[i])
	}
	time.Sleep(spreadTime)
}

// settle returns each partition's holder. It takes far less than any timeout.
func (t *protocolTrial) settle() map[topicPartition][]*beater {
	const roundsMax = 8
	why := ""
	for range roundsMax {
		t.round()
		if why = unfair(t.partitions, t.beating.holders(), len(t.running), false); why == "" {
			return t.beating.holders()
		}
	}
	t.fail("after %d rounds of heartbeats, %s", roundsMax, why)
	return nil
}

// slowHandover lets a member go on reading a revoked partition, while its earlier heartbeats arrive again.
func (t *callTrial) slowHandover() {
	p := t.newProtocolTrial(3)
	p.join()
	p.settle()
	slow := p.join()
	slow.repeatsFields = true
	empty := slow.nextBeat()
	p.settle()
	p.leave(p.running[0])
	p.settle()
	next := p.join()
	for range 4 {
		p.beat(slow)
		p.check(slow.mayArrive(empty), "the member's epoch has not risen twice")
		p.sendUnheard(empty.ConsumerGroupHeartbeatRequest)
		p.beat(next)
	}
	p.check(len(next.life().reading) == 0, "a member gets %v before the previous one has stopped", next.life().reading)
	p.settle()
}

// earlierLives lets a member join anew under its id, by itself and after a removal.
func (t *callTrial) earlierLives() {
	p := t.newProtocolTrial(1)
	c := p.anyConn()
	stored := p.partitions[0].at(1)
	m := p.join()
	commit := func(what string, epoch int32, offset int64, want error) {
		a := exchange[*kmsg.OffsetCommitResponse](c, m.commitRequest(epoch, stored.partition.at(offset)))
		p.expect(what, kerr.ErrorForCode(a.Topics[0].Partitions[0].ErrorCode), want)
		p.connect().expectCommitted(p.group, stored) // not on the member's connection, which would take that for its poll
	}
	commit("a commit", m.epoch, stored.offset, nil)
	m.forget()
	p.settle()
	commit("a commit with the epoch of an earlier life", m.earlierEpoch, 2, kerr.UnknownMemberID)
	commit("a commit with a future epoch", m.epoch+1, 2, kerr.UnknownMemberID)

	removeAndRejoin := func() {
		p.sendUnheard(&kmsg.ConsumerGroupHeartbeatRequest{Group: p.group, MemberID: m.id, MemberEpoch: -1})
		p.expect("the heartbeat of a removed member", p.beatAt(c, m), kerr.FencedMemberEpoch)
		p.expect("its join", p.beatAt(c, m), nil)
		commit("a commit with the epoch from before a removal", m.earlierEpoch, 2, kerr.UnknownMemberID)
	}
	p.expect("a heartbeat", p.beatAt(c, m), nil)
	removeAndRejoin()
	stored.offset = 0
	commit("a commit in the same log as before a removal", m.epoch, stored.offset, nil)

	c = p.connect() // it can't know the log
	removeAndRejoin()
	commit("a commit of a position from before a removal", m.epoch, 2, nil)
	c.expectCommitted(p.group, stored)
	stored.offset = 3
	commit("a commit after the client has fetched its offsets", m.epoch, stored.offset, nil)
}

// unheardPartition gives a member a partition in an answer that gets lost, and takes it away before the next one.
func (t *callTrial) unheardPartition() {
	p := t.newProtocolTrial(2)
	deaf := p.join()
	other := p.join()
	p.settle()
	p.round() // both have listed their partitions
	p.leave(other)
	p.sendUnheard(deaf.nextBeat().ConsumerGroupHeartbeatRequest)
	p.join()
	p.settle()
	p.expectQuiet()
	p.expectDescribed()
}

// expectQuiet compares the catalog, in which each command of a member raises its epoch.
func (t *protocolTrial) expectQuiet() {
	inCatalog := func() *catalog.KafkaGroup {
		g, _ := t.nodes[0].AdminParts().Cluster.View().KafkaGroup(t.vhost, t.group)
		return g
	}
	before := inCatalog()
	for round := range 4 {
		for _, m := range t.running {
			m.repeatsFields = round%2 == 1
		}
		t.round()
	}
	t.check(reflect.DeepEqual(before, inCatalog()), "the heartbeats of a balanced group change %+v into %+v", before, inCatalog())
}

func (t *protocolTrial) expectDescribed() {
	c := t.anyConn()
	var want []string
	for _, m := range t.running {
		want = append(want, fmt.Sprint(m.epoch, m.reading))
	}
	slices.Sort(want)
	c.eachVersion(kmsg.ConsumerGroupDescribe, func(int16) {
		groups := exchange[*kmsg.ConsumerGroupDescribeResponse](c, &kmsg.ConsumerGroupDescribeRequest{Groups: []string{t.group, "missing"}}).Groups
		var got []string
		for _, m := range groups[0].Members {
			got = append(got, fmt.Sprint(m.MemberEpoch, m.Assignment.TopicPartitions[0].Partitions))
		}
		slices.Sort(got)
		t.check(groups[0].State == "Stable" && slices.Equal(got, want), "a group with the members %v is described as %+v", want, groups[0])
		t.expect("the description of a missing group", kerr.ErrorForCode(groups[1].ErrorCode), kerr.GroupIDNotFound)
	})
}

// stickyMoves grows a group to four members, and shrinks it again.
func (t *callTrial) stickyMoves() {
	p := t.newProtocolTrial(6)
	p.join()
	before := p.settle()
	expectMoves := func(what string, mayMove func(from, to *beater) bool) {
		after := p.settle()
		for partition, holders := range after {
			from, to := before[partition][0], holders[0]
			p.check(from == to || mayMove(from, to), "%s moves %v from %s to %s", what, partition, from.id, to.id)
		}
		before = after
	}
	for range 3 {
		newcomer := p.join()
		expectMoves("the join of "+newcomer.id, func(_, to *beater) bool { return to == newcomer })
	}
	for range 2 {
		leaver := p.running[rand.IntN(len(p.running))]
		p.leave(leaver)
		expectMoves("the leave of "+leaver.id, func(from, _ *beater) bool { return from == leaver })
	}
}
