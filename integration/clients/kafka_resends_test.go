package clients

// In these tests, a new leader must know the batches that its predecessor has stored.

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/nettest"
)

const leaderKills = 5

// Idempotent producers lose the answers to stored batches just before each change of the leader, and resend them.
func TestKafkaResends_toANewLeader(t *testing.T) {
	running := installRunningPrograms(t)
	programs := map[string]countingProgram{ // by the library's default client id
		"producer-1": running.java,
		"rdkafka":    running.librdkafka.with(idempotent),
		"kgo":        running.franz,
		"kafkajs":    countingClientNamed("kafka-js").install(t).with(idempotent),
	}
	maps.DeleteFunc(programs, func(_ string, p countingProgram) bool { return !isChosenApplication(p.name) })
	t.Run("own-addresses", func(t *testing.T) {
		tap := newProduceTap(t)
		c := harness.NewCluster(t, 3, harness.WithKafka)
		var addrs []string
		for i, n := range c.Nodes {
			n.Kafka = nettest.FreeAddress(t)
			addrs = append(addrs, tap.proxy(n.Kafka))
			n.AddArgs("--kafka-advertised", addrs[i])
		}
		c.Restart(c.Nodes...)
		r := startResendingRun(newTopicsRun(t, c.Nodes[0], addrs...), tap, programs)
		r.killLeaders(c)
		r.finish()
	})
	t.Run("one-address-and-a-switch", func(t *testing.T) {
		tap := newProduceTap(t)
		s := startSitesBehind(t, tap.proxy, harness.StartCluster, harness.StartCluster)
		r := startResendingRun(s.run, tap, programs)
		r.killLeaders(s.primary)
		s.follow("dr")
		r.resendAcross("the switch", func() { s.swap("dr") })
		r.finish()
	})
}

// A resendingRun has producers behind a produceTap, and no groups.
type resendingRun struct {
	*topicsRun
	tap     *produceTap
	clients map[string]*topicsProducer // by client id
	halt    func()
	changes int // of the leader
}

func startResendingRun(run *topicsRun, tap *produceTap, programs map[string]countingProgram) *resendingRun {
	r := &resendingRun{topicsRun: run, tap: tap, clients: map[string]*topicsProducer{}}
	for client, p := range programs {
		r.clients[client] = r.startProducer(p)
	}
	r.halt = r.flow()
	r.catchUp("the start")
	return r
}

// killLeaders lets each victim lead all partitions, so that every lost answer is one of that leader.
func (r *resendingRun) killLeaders(c *harness.Cluster) {
	for i := range leaderKills {
		victim := c.Nodes[i%len(c.Nodes)]
		awaitHealthyCluster(r.t, c)
		moveLeaders(r.t, victim, topicStreams()...)
		r.catchUp("the leaders have moved to " + victim.Name)
		var resume func()
		r.resendAcross("the kill of "+victim.Name, func() {
			wantLeader(r.t, c, victim, topicStreams()...)
			resume = r.tap.refuse(victim.Kafka)
			victim.Kill()
		})
		victim.Restart()
		resume()
	}
	awaitHealthyCluster(r.t, c)
}

// resendAcross makes each producer lose the answer to a stored batch before a change, and resend all such batches after it.
func (r *resendingRun) resendAcross(what string, change func()) {
	r.t.Helper()
	r.tap.loseAnswers()
	r.awaitCounts("loses an answer before "+what, func(c resendCount) bool { return c.lost > c.resent })
	change()
	r.changes++
	r.tap.heal()
	r.awaitCounts("resends its batches after "+what, func(c resendCount) bool { return c.lost == c.resent })
	r.wantNoneGivenUp()
	r.catchUp(what)
}

func (r *resendingRun) awaitCounts(what string, wanted func(resendCount) bool) {
	r.t.Helper()
	for client, p := range r.clients {
		rig.Retry(r.t, hangs, func() error {
			r.wantNoneGivenUp()
			if c := r.tap.count(client); !wanted(c) {
				return fmt.Errorf("K5: %s never %s: %+v, %v", p.program, what, c, r.count(p, 0))
			}
			return nil
		})
	}
}

// wantNoneGivenUp ends the test early, because a producer that keeps failing would use up every wait.
func (r *resendingRun) wantNoneGivenUp() {
	r.t.Helper()
	r.wantProducersRunning()
	for _, p := range r.producers {
		if c := r.count(p, 0); c.failed > 0 {
			r.t.Fatalf("K5: %s has given up records: %v", p.program, c)
		}
	}
}

func (r *resendingRun) finish() {
	r.t.Helper()
	r.halt()
	r.awaitAnswers()
	r.wantNoneGivenUp()
	log := readCountedLog(r.t, r.addrs, r.partitions, bothTopics...)
	for client, p := range r.clients {
		acknowledged := slices.DeleteFunc(r.acknowledged(0), func(record countedRecord) bool { return r.senderOf(record.number) != p })
		r.t.Logf("FIGURE %s, %s: %d stored batches resent across %d changes of the leader; %s",
			r.t.Name(), p.program, r.tap.count(client).resent, r.changes, log.wantEachOnce(r.t, p.program.String(), acknowledged))
	}
}

// franz-go begins at sequence 0 again when a topic is purged from its producer. A leader that takes those batches for
// resent ones acknowledges and drops them.
func TestKafkaResends_areToldFromAPurge(t *testing.T) {
	needKafkaApplications(t)
	c := harness.StartCluster(t, 3, harness.WithKafka)
	createBothTopics(t, c.Nodes[0], 1)
	const stream = countedTopic + "-0"
	move := func(leader *harness.Node) { moveLeaders(t, c.Others(leader)[0], stream) }
	for i, row := range []struct {
		name    string
		batches int
		change  func(leader *harness.Node)
	}{
		{"one batch and a move", 1, move},
		{"ten batches and a move", 10, move},
		{"one batch and a kill", 1, (*harness.Node).Kill},
		{"ten batches and a kill", 10, (*harness.Node).Kill},
	} {
		awaitHealthyCluster(t, c)
		leader := c.Leader(stream)
		p := newPurgingProducer(t, c.KafkaAddrs(), countedTopic, 1000*i)
		p.send(row.batches, 150/row.batches)
		p.purgeBefore(row.name, func() { row.change(leader) })
		if !leader.Running() {
			leader.Restart()
		}
	}
}

// A purgingProducer is franz-go with batches of chosen sizes. Its topic has one partition.
type purgingProducer struct {
	t      *testing.T
	client *kgo.Client
	addrs  []string
	topic  string
	next   int
	stored []countedRecord
}

func newPurgingProducer(t *testing.T, addrs []string, topic string, firstNumber int, options ...kgo.Opt) *purgingProducer {
	client := dialAsKafkaGuest(t, addrs, append(options, kgo.DefaultProduceTopic(topic), kgo.ManualFlushing())...)
	return &purgingProducer{t: t, client: client, addrs: addrs, topic: topic, next: firstNumber}
}

func (p *purgingProducer) send(batches, size int) {
	p.t.Helper()
	for range batches {
		p.stored = append(p.stored, produceNumbers(p.t, p.client, p.next, size)...)
		p.next += size
	}
}

// purgeBefore purges the topic, changes the leader, sends 100 records, and checks the log. No earlier batch may have had
// 100 records, because Kafka too takes a batch with the same sequences for a resent one.
func (p *purgingProducer) purgeBefore(what string, change func()) {
	p.t.Helper()
	before := p.identity()
	p.client.PurgeTopicsFromProducing(p.topic)
	change()
	p.client.ForceMetadataRefresh() // a former leader would pass the batch on, and might remember the earlier ones
	p.send(1, 100)
	if p.identity() == before {
		p.t.Errorf("K10: franz-go has kept its epoch after %s, so no batch was refused", what)
	}
	p.t.Logf("FIGURE %s, a purge with %s: %s", p.t.Name(), what, readCountedLog(p.t, p.addrs, 1, p.topic).wantEachOnce(p.t, "franz-go", p.stored))
}

func (p *purgingProducer) identity() string {
	id, epoch, err := p.client.ProducerID(p.t.Context())
	harness.Must(p.t, err)
	return fmt.Sprint(id, "/", epoch)
}
