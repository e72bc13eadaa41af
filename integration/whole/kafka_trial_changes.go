package whole

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/millrace/millrace/cluster/catalog"
)

// This file has the trials of K7 in which the operator changes something between a member's calls.

// tryPermissions checks that a member belongs to its user, and needs to read all its partitions.
func (w *world) tryPermissions() {
	const user = "tenant"
	permit := func(pattern string) {
		if got := w.runCommand(w.servingNode(), "permission set "+user+" / --groups ^permitted- --read "+pattern, nil); got.code != 0 {
			w.fail("M5: %v", got)
		}
		w.sleep(spreadTime)
	}
	result, err := w.servingNode().node().AdminParts().Cluster.Propose(context.Background(), &catalog.PutUser{Name: user, Hash: cheapHash(user)})
	w.must(cmp.Or(err, result.Err()))
	permit(".*")
	t := w.newTrial("permitted")
	defer t.close()
	m := t.newMember(rangeAssignor, kafkaTopic)
	m.client = t.open(kgo.SASL(plain.Auth{User: user, Pass: user}.AsMechanism()))
	guest := t.newMember(rangeAssignor, kafkaTopic)
	w.conduct(func() {
		t.share(m, guest)
		stored := m.held[0].at(1)
		t.expect("a commit", m.commit(stored), nil)
		otherUser := *m
		otherUser.client = t.admin.client
		t.expectIgnored("another user with a member's id", &otherUser, stored, kerr.UnknownMemberID)
		otherUser.leave()
		t.expect("a heartbeat after another user's LeaveGroup", m.heartbeat(), nil)
	})
	permit(fmt.Sprintf("^%s(-0)?$", kafkaTopic))
	w.conduct(func() {
		t.expect("a heartbeat with an unreadable partition", m.heartbeat(), kerr.RebalanceInProgress)
		t.expect("a join with an unreadable partition", m.join(), kerr.GroupAuthorizationFailed)
		t.share(guest)
		guest.leave()
	})
}

// tryDeletion deletes a topic under three members, and creates it again before the next heartbeat of the last two.
func (w *world) tryDeletion() {
	const topic = "brief"
	create := func() {
		w.pass(func() { w.kafka.declare(&flow{name: topic, declared: make(chan struct{})}, 0, false) })
		w.sleep(spreadTime)
	}
	remove := func() {
		w.demand("M5", func() string {
			return unless(w.administer(http.MethodDelete, "streams", topic, ""), topic+" can't be deleted")
		})
		w.sleep(spreadTime)
	}
	create()
	early := w.newTrial("early")
	defer early.close()
	late := w.newTrial("late")
	defer late.close()
	first := early.newMember(cooperativeAssignor, plainTopic, topic)
	second := late.newMember(cooperativeAssignor, plainTopic, topic)
	led := w.newTrial("led")
	defer led.close()
	led.rule = "K18"
	leader := led.newMember(dealingAssignor, plainTopic, topic)
	w.conduct(func() { early.share(first) }, func() { late.share(second) }, func() { led.share(leader) })
	remove()
	w.conduct(func() {
		early.expect("a heartbeat after a topic's deletion", first.heartbeat(), kerr.RebalanceInProgress)
		first.follow()
		first.leave()
	})
	create()
	w.conduct(func() {
		late.expect("a heartbeat after a topic was replaced", second.heartbeat(), kerr.UnknownMemberID)
		late.expectIgnored("a member of a replaced topic", second, topicPartition{topic: topic}.at(-1), kerr.UnknownMemberID)
		led.expect("a heartbeat after a topic was replaced", leader.heartbeat(), kerr.UnknownMemberID)
		led.expectIgnored("a member of a replaced topic", leader, topicPartition{topic: topic}.at(-1), kerr.UnknownMemberID)
	})
	remove()
}

// beginHandovers lets a member join through each node, and tells it to stop. After a fault, the result checks that the
// member still has its partitions, and that the handover goes on. It does the same for a rebalance that a client leads.
func (w *world) beginHandovers() (finish func()) {
	var trials []*trial
	var before, after []func()
	for via := range w.where(w.serves) {
		t := w.newTrial("interrupted")
		trials = append(trials, t)
		first := t.newMember(cooperativeAssignor, kafkaTopic)
		second := t.newMember(rangeAssignor, kafkaTopic)
		var answered func()
		before = append(before, func() {
			first.via = via
			t.share(first)
			answered = t.challenge(first, second)
			first.via = anyNode
		})
		after = append(after, func() {
			answered()
			if second.follow(); len(second.held) > 0 {
				t.fail("after a fault, a member gets %v before the previous one has stopped", second.held)
			}
			t.expect("after a fault, the heartbeat of a member that is stopping", first.heartbeat(), kerr.RebalanceInProgress)
			t.share(first, second)
			first.leave()
			second.leave()
		})
		led := w.newTrial("unassigned")
		trials = append(trials, led)
		begin, end := led.interruptedAssignment(via)
		before = append(before, begin)
		after = append(after, end)
	}
	w.conduct(before...)
	return func() {
		w.conduct(after...)
		for _, t := range trials {
			t.close()
		}
	}
}

// abandonMember lets a member join through a node, and fall silent for half of its session. Call the result once that
// node has stopped. It waits while the node is away, and checks that the session has begun anew, and has then ended.
func (w *world) abandonMember(via *machine) (waitAndCheck func(away time.Duration)) {
	t := w.newTrial("abandoned")
	defer t.close()
	m := t.newMember(rangeAssignor, plainTopic)
	m.session = shortSession
	m.via = slices.Index(w.where(w.serves), via)
	w.conduct(func() { t.expect("a join", m.join(), nil) })
	joined := time.Now()
	w.sleep(shortSession / 2)
	return func(away time.Duration) {
		stopped := time.Now()
		if noticedInTime := stopped.Sub(joined) < shortSession-time.Second; noticedInTime {
			w.sleep(time.Until(joined.Add(shortSession + timerSlack)))
			if len(t.entries(w.servingNode().node())) == 0 {
				w.fail("K7: the member of %s gets no new session when its node goes away", t.group)
			}
		}
		w.sleep(time.Until(stopped.Add(away)))
		if len(t.entries(w.servingNode().node())) > 0 {
			w.fail("K7: the silent member of %s outlasts its session while its node is away", t.group)
		}
	}
}
