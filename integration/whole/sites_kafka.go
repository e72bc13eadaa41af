package whole

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// This file takes Kafka's clients through switches, failovers and restores, and checks K8. They reach the primary by
// the route, and keep running through every procedure.

func (p *sites) startKafka() {
	p.kafka = newKafkaApp(p.workload.platform)
	p.startMixedGroup(2)
	p.kafka.startProducer(kgo.NoCompression())
}

// witness is a member that reads the old history, and whose next heartbeat comes after a switch or a recovery.
type witness struct {
	*trial
	member *scriptedMember
}

// callWitness precedes a procedure that gives kafkaTopic another history.
func (p *sites) callWitness() {
	if p.kafka == nil {
		return
	}
	t := p.newTrial("witness")
	t.rule = "K8"
	m := t.newMember(cooperativeAssignor, kafkaTopic)
	p.conduct(func() { t.share(m) })
	p.witness = &witness{trial: t, member: m}
}

// hearWitness checks that the member can't go on from its position, at the node that it knows or at the new primary.
func (p *sites) hearWitness(askFormer bool) {
	t := p.witness.trial
	m := p.witness.member
	p.witness = nil
	defer t.close()
	refuse := func() {
		t.expect("the heartbeat of a member of the former history", m.heartbeat(), kerr.UnknownMemberID)
		if m.commit(m.held[0].at(1)) == nil {
			t.fail("a member of the former history can commit")
		}
	}
	if askFormer {
		p.conduct(refuse)
	}
	p.aim(t)
	m.client = t.admin.client
	p.conduct(refuse)
}

// recoverKafka checks what the primary has after a disaster, while the route is still blocked.
func (p *sites) recoverKafka(d disaster) {
	if p.witness == nil {
		return
	}
	p.events.add("lost kafka records", p.kafka.ledger.acceptLoss(p.readTopics(), d.saved))
	p.events.add("kafka recoveries", 1)
	p.hearWitness(false)
}

// bringKafkaBack follows the opening of the route.
func (p *sites) bringKafkaBack() {
	if p.kafka != nil {
		p.catchUpKafka()
		p.kafka.resume()
	}
}
