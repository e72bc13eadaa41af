package whole

import (
	"context"
	"encoding/binary"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file takes Kafka's clients through switches, failovers and restores, and checks K8. They reach the primary by
// the route, and keep running through every procedure.

func (p *sites) startKafka() {
	p.kafka = newKafkaApp(p.workload.platform)
	p.kafka.packs = p.packs
	if p.primary.machines[0].settings.bucket != "" && !p.following { // a feed would copy the trial's virtual host
		t := p.newCallTrial("K21", "search")
		p.conduct(func() { t.runAlone((*callTrial).searchTiered) })
	}
	p.startMixedGroup(allProtocols...)
	p.startLedGroups(false)
	p.addCompactTopic(narrowTopic)
	p.startSiteTable()
	p.kafka.startProducer(kgo.SnappyCompression())
	p.kafka.startResendingProducers()
	p.kafka.startCommitters()
	go p.kafka.tail()
}

// tail reads outside of any group. A member on franz-go closes its fetch connection when it loses its partitions,
// whereas this reader keeps it, as Java's members do.
func (k *kafkaApp) tail() {
	c := k.open(kgo.ConsumeTopics(kafkaTopic))
	for ; ; time.Sleep(pollEvery) {
		for r := range c.PollFetches(context.Background()).RecordsAll() {
			k.report(k.ledger.see(numberIn(r.Value), kafkaPartition(r.Partition).at(r.Offset)))
		}
	}
}

// strayTimeMax is how long a client may go on at a former primary. That sends its readers away within ten seconds.
const strayTimeMax = 12 * time.Second

// primaryCalls have no use at a former primary, for a client that is meant to follow the route.
var primaryCalls = []kmsg.Key{kmsg.Produce, kmsg.Fetch, kmsg.JoinGroup, kmsg.Heartbeat, kmsg.OffsetCommit}

// routedConn checks that a client leaves a node whose site is no longer the primary. Counting records can't show that,
// because the former primary usually becomes the standby, and then has the new records too.
type routedConn struct {
	net.Conn
	app     *kafkaApp
	strayed time.Time // when it first sent one of primaryCalls to a former primary
}

func (k *kafkaApp) dialPrimary(ctx context.Context, dial func(context.Context, string, string) (net.Conn, error), machine int) (net.Conn, error) {
	c, err := k.route.dial(ctx, dial, machine, kafkaPort)
	if err != nil {
		return nil, err
	}
	return &routedConn{Conn: c, app: k}, nil
}

// Write gets one whole request from franz-go, in which the call's key follows the size.
func (c *routedConn) Write(request []byte) (int, error) {
	call := kmsg.Key(binary.BigEndian.Uint16(request[4:]))
	switch {
	case c.app.route.isPrimary(machineAt(c.RemoteAddr().String())):
		c.strayed = time.Time{}
	case !slices.Contains(primaryCalls, call):
	case c.strayed.IsZero():
		c.strayed = time.Now()
		c.app.events.add("kafka calls at a former primary", 1)
	case time.Since(c.strayed) > strayTimeMax:
		c.app.fail("K8: a client still sends %s to the former primary after %v", call.Name(), time.Since(c.strayed))
	}
	return c.Conn.Write(request)
}

// awaitGroups lets each switch and restore meet all protocols, and all groups that a client leads, because few seeds have
// those steps.
func (p *sites) awaitGroups(next step) {
	k := p.kafka
	if k == nil || next.verb != "switch" && next.verb != "restore" {
		return
	}
	defer k.held.Store(k.held.Swap(true))
	p.demand("K5", func() string {
		if why := p.missingProtocol(); why != "" {
			p.synced = false
			return why
		}
		for _, g := range k.led {
			if !p.isLed(g) || !g.isWorking() {
				p.synced = false
				return "no member of " + g.name + " gets a partition"
			}
		}
		return ""
	})
}

// witness is a member that reads the old history, and whose next heartbeat comes after a switch or a recovery.
type witness struct {
	*trial
	member *scriptedMember
}

// callWitnesses precedes a procedure that gives kafkaTopic another history. The second witness leads its group.
func (p *sites) callWitnesses() {
	if p.kafka == nil {
		return
	}
	p.witnesses = nil
	for _, assignor := range []string{cooperativeAssignor, dealingAssignor} {
		t := p.newTrial("witness")
		t.rule = "K8"
		m := t.newMember(assignor, kafkaTopic)
		p.conduct(func() { t.share(m) })
		p.witnesses = append(p.witnesses, witness{trial: t, member: m})
	}
}

// callWorker precedes a switch. Its group names no topic, and must follow the compact one that its user may write.
func (p *sites) callWorker() {
	if p.kafka == nil {
		return
	}
	t := p.newTrial("worker")
	t.rule = "K18"
	m := t.newWorker()
	p.conduct(func() {
		t.expect("a join", m.join(), nil)
		t.expect("a heartbeat before a switch", m.heartbeat(), nil)
	})
	p.witnesses = append(p.witnesses, witness{trial: t, member: m})
}

// hearWitnesses checks that no member can go on from its position, at the node that it knows or at the new primary.
func (p *sites) hearWitnesses(askFormer bool) {
	for _, w := range p.witnesses {
		if askFormer {
			p.conduct(w.expectRefusal)
		}
		p.aim(w.trial)
		w.member.client = w.admin.client
		p.conduct(w.expectRefusal)
		w.close()
	}
	p.witnesses = nil
}

func (w witness) expectRefusal() {
	m := w.member
	w.expect("the heartbeat of a member of the former history", m.heartbeat(), kerr.UnknownMemberID)
	if len(m.held) > 0 && m.commit(m.held[0].at(1)) == nil {
		w.fail("a member of the former history can commit")
	}
}

// recoverKafka checks what the primary has after a disaster, while the route is still blocked.
func (p *sites) recoverKafka(d disaster) {
	p.recoverSiteTable(d)
	if p.witnesses == nil {
		return
	}
	p.events.add("lost kafka records", p.kafka.ledger.acceptLoss(p.readTopics(), d.saved))
	p.kafka.disasters.Add(1)
	p.events.add("kafka recoveries", 1)
	p.hearWitnesses(false)
}

// bringKafkaBack follows the opening of the route.
func (p *sites) bringKafkaBack() {
	if p.kafka != nil {
		p.checkSiteTable()
		p.writeSiteTable()
		p.catchUpKafka()
		p.kafka.resume()
	}
}
