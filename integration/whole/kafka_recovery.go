package whole

import (
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// This file checks K13. It needs five nodes, so that the metadata outlasts two of a stream's three replicas:
//
//  1. One follower is killed. The others take more records, which a group reads and commits.
//  2. Those two are killed, and the follower returns. The topic has no quorum.
//  3. The operator runs stream recover, which loses the newest records and leaves an offset gap.
//
// A producer and three groups on franz-go keep running throughout. They have a ledger of their own, because the other
// topics must lose nothing. Scripted connections to the two nodes without a replica check each single answer.

const (
	recoveredTopic = "r"
	spareTopic     = "spare" // it keeps its quorum
	// outageNoticed is when the metadata has a leader again, and each node knows which streams have none.
	outageNoticed = 15 * time.Second
)

type recovery struct {
	*callTrial
	app       *kafkaApp
	partition topicPartition
	groups    []*kafkaGroup // a client leads the second one, and the third speaks the consumer protocol
	producer  *kafkaProducer

	conn    *trialConn
	readers []*trialConn // they have read the records that get lost
	// witness holds the partition from the start, and latecomer joins while it has no quorum.
	witness, latecomer joinedMember
	// kept and lost are the sequences of a scripted producer's batches, and resent the second one's records.
	kept, lost sequence
	resent     []sample
	// keptEnd and lostEnd are the ends of the log after those batches.
	keptEnd, lostEnd int64
}

func (w *world) recoverTopic() {
	r := w.beginRecovery()
	defer r.close()
	follower, others := w.replicasOf(recoveredTopic)
	var bystanders []int
	for i, m := range w.where(w.serves) {
		if m != follower && !slices.Contains(others, m) {
			bystanders = append(bystanders, i)
		}
	}
	if len(bystanders) < 2 {
		w.fail("the script needs five nodes for a recovery")
	}
	via := w.where(w.serves)[bystanders[0]]
	r.command = func(line string) outcome { return w.runCommand(via, line, nil) }
	w.feed(r)
	w.conduct(func() { r.writeKept(bystanders) })
	led := w.newTrial("void")
	defer led.close()
	led.rule = "K18"
	leader := led.newMember(dealingAssignor, recoveredTopic)
	leader.via = bystanders[0]
	w.conduct(func() { led.share(leader) })
	w.sleep(storeWindow + time.Second)

	saved := time.Now()
	w.perform(parseStep("kill " + follower.name()))
	w.feed(r)
	w.conduct(r.writeLost)
	w.perform(parseStep("kill " + nodeNames(numbersOf(others), " ")))
	w.perform(parseStep("start " + follower.name()))
	w.demand("M5", func() string { return unless(follower.node() != nil, follower.name()+" does not start") })
	w.aim(r.trial)
	w.conduct(r.withoutQuorum)

	w.demand("K13", func() string {
		got := r.command("stream recover " + recoveredTopic + " --yes")
		return unless(got.code == 0, got.String())
	})
	lost := r.app.ledger.acceptLoss(w.logsOf(r), saved)
	w.events.add("records lost in a recovery", lost)
	w.conduct(r.acrossTheGap, func() {
		time.Sleep(promptly)
		led.expect("a heartbeat after a recovery", leader.heartbeat(), kerr.UnknownMemberID)
		led.expect("the commit of a lost position", leader.commit(r.partition.at(r.lostEnd)), kerr.UnknownMemberID)
	})
	logs := w.feed(r)
	r.app.report(cmp.Or(r.app.ledger.compare(logs), r.app.ledger.untold()))
	for _, g := range r.groups {
		w.pass(g.members.stop)
	}
	r.producer.client.Close()
	w.reportWorkload()
	w.events.add("recoveries under a group", 1)
	for _, name := range []string{recoveredTopic, spareTopic} {
		w.conduct(func() { r.expect("a deletion", r.conn.deleteTopic(name), nil) })
	}
}

func (w *world) beginRecovery() *recovery {
	r := &recovery{callTrial: w.newCallTrial("K13", "recovery"), app: newKafkaApp(w.kafka.platform), partition: topicPartition{topic: recoveredTopic}}
	r.vhost = "/"
	r.packs = w.kafka.packs
	topic := &flow{name: recoveredTopic, packs: r.packs, declared: make(chan struct{})}
	w.pass(func() { r.app.declare(topic, 0, false) })
	r.groups = []*kafkaGroup{w.newKafkaGroup(r.app, "recovered", 2, 0, topic), w.newKafkaGroup(r.app, "led-recovered", 2, 0, topic)}
	r.groups = append(r.groups, w.newKafkaGroup(r.app, "beating-recovered", 1, 0, topic))
	r.groups[0].setKinds(memberKind{assignor: rangeAssignor}, memberKind{assignor: cooperativeAssignor})
	r.groups[1].setKinds(memberKind{assignor: cooperativeAssignor, custom: true})
	r.groups[2].setKinds(memberKind{assignor: stickyAssignor, beats: true})
	for _, g := range r.groups {
		g.members.start()
	}
	r.producer = r.app.newProducer(kgo.ProducerBatchCompression(kgo.NoCompression()))
	return r
}

// replicasOf returns one follower of a stream, and the machines of its other replicas.
func (w *world) replicasOf(name string) (follower *machine, others []*machine) {
	stream, _ := w.catalogView().Stream(w.workload.vhost, name)
	for _, replica := range stream.Replicas {
		if m := w.machine(nodeNumber(string(replica.Node))); follower == nil && replica.Node != stream.Leader.Node {
			follower = m
		} else {
			others = append(others, m)
		}
	}
	return follower, others
}

func (w *world) logsOf(r *recovery) kafkaLogs {
	return kafkaLogs{r.partition: w.readLogs(recoveredTopic, false)[0]}
}

// feed sends some records, and waits until the groups have handled and committed all that the log has.
func (w *world) feed(r *recovery) kafkaLogs {
	for range 4 {
		r.producer.sendRound([]topicPartition{r.partition})
		w.sleep(spreadTime)
	}
	w.demand("K5", func() string {
		return unless(r.app.ledger.unanswered() == 0, "the producer of "+recoveredTopic+" still waits")
	})
	logs := w.logsOf(r)
	for _, g := range r.groups {
		w.checkKafkaGroup(g, logs)
	}
	return logs
}
