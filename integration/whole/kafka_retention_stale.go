package whole

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/protocol"
)

// This file checks K20. One node leads a topic for each way to keep records for longer. It is cut off, the owners
// lengthen their limits in good time, and the old limit passes. The node then returns, and leads all topics again.

// staleAge lets the cluster elect new leaders, and give the silent node up, well before a record expires.
const staleAge = 30 * time.Second

var staleLimit = fmt.Sprint("retention.ms=", staleAge.Milliseconds())

// lengthening is a topic whose records would expire after staleAge, and the change that keeps them.
type lengthening struct {
	topic    string
	replicas int
	configs  []string
	change   func(c *trialConn, topic string) // nil if the records must expire
}

var lengthenings = []lengthening{
	// Nobody can replace the leader of a single replica, so only the metadata can tell it of the change.
	{"single", 1, []string{staleLimit}, editing("retention.ms=604800000")},
	{"longer", 3, []string{staleLimit}, editing("retention.ms=604800000")},
	{"endless", 3, []string{staleLimit}, editing("retention.ms=-1")},
	{"compact", 3, []string{staleLimit}, editing("cleanup.policy=compact")},
	{"overridden", 3, []string{staleLimit}, func(c *trialConn, topic string) {
		c.operate("stream retention %s --vhost %s --set max-age=7d --yes", partitionName(topic, 0), c.vhost)
	}},
	{"governed", 3, nil, func(c *trialConn, _ string) { c.operate("policy delete brief --vhost %s --yes", c.vhost) }},
	{"unchanged", 3, []string{staleLimit}, nil},
}

func editing(config string) func(*trialConn, string) {
	return func(c *trialConn, topic string) {
		err, answered := c.app.editConfigs(c.kafkaConn, topic, false, config)
		c.check(answered && err == nil, "%s for %s gives %v", config, topic, err)
	}
}

type staleTrial struct {
	*callTrial
	logs    []*expectedLog // in the order of lengthenings
	leader  protocol.NodeID
	written time.Time // before the first record
}

// lengthenBehindLeader takes the fault "cut" or "freeze".
func (w *world) lengthenBehindLeader(fault string) {
	t := &staleTrial{callTrial: w.newCallTrial("K20", "stale")}
	w.conduct(t.fill)
	stale := w.machine(nodeNumber(string(t.leader)))
	others := slices.DeleteFunc(w.where(w.serves), func(m *machine) bool { return m == stale })
	via := others[rand.IntN(len(others))]
	t.command = func(line string) outcome { return w.runCommand(via, line, nil) }

	thawed := make(chan struct{})
	if fault == "freeze" {
		freezeReplicas(stale, thawed)
	}
	node := slices.Index(w.where(w.serves), via)
	w.perform(parseStep("cut " + stale.name()))
	w.sleep(2*time.Second + rand.N(4*time.Second))
	var changes []func()
	for _, l := range lengthenings {
		if l.change != nil {
			var c *trialConn
			w.conduct(func() { c = t.connectTo(node) })
			changes = append(changes, func() { l.change(c, l.topic) })
		}
	}
	w.conduct(changes...)
	if took := time.Since(t.written); took >= staleAge {
		w.fail("M5: the limits were lengthened only after %v", took)
	}
	w.sleep(time.Until(t.written.Add(staleAge + retentionTime)))
	close(thawed)
	w.sleep(rand.N(spreadTime))
	w.perform(parseStep("settle"))

	w.aim(t.trial)
	w.conduct(t.verify)
	t.close()
	w.events.add("limits lengthened in a "+fault, len(changes))
}

// freezeReplicas stops the event loops of a node's replicas. Together with a cut, that is how they see a frozen
// process: they wake with an old view, and with retention long overdue. Go can't stop the node's other goroutines.
func freezeReplicas(m *machine, until <-chan struct{}) {
	m.node().AdminParts().Replicas.Running.EachReplica(func(r *replication.Replica) {
		r.Retention(replication.RetentionQuery{}, func(*replication.RetentionReport, error) { <-until })
	})
}

// fill creates the topics under one leader, and gives each several retention units.
func (t *staleTrial) fill() {
	t.addOwnVHost()
	t.operate("user tags %s kafka-alter", t.vhost)
	t.operate("policy set --yes brief ^governed --vhost %s --max-age %.0fs", t.vhost, staleAge.Seconds())
	c := t.connect()
	for _, l := range lengthenings {
		topic := topicToCreate(l.topic, 1, append(l.configs, fmt.Sprint("segment.bytes=", segmentBytes))...)
		c.expect("the creation of "+l.topic, c.createTopic(topic, false), nil)
		t.logs = append(t.logs, &expectedLog{topicPartition: topicPartition{topic: l.topic}})
	}
	c.awaitLeaders(t.logs...)
	for i, log := range t.logs {
		t.setReplicas(log, lengthenings[i].replicas)
	}
	t.leader = t.streamOf(t.logs[0]).Leader.Node
	t.moveLeaders()
	t.written = time.Now()
	for _, log := range t.logs {
		for range 3 + rand.IntN(3) {
			c.write(log, plainSamples(4, segmentBytes/5))
		}
	}
}

func (t *staleTrial) streamOf(log *expectedLog) *catalog.Stream {
	return t.stream(partitionName(log.topic, 0))
}

// setReplicas uses the command, because CreateTopics raises a replication factor below the cluster's default.
func (t *staleTrial) setReplicas(log *expectedLog, count int) {
	t.operate("replica count %s %d --vhost %s --yes", partitionName(log.topic, 0), count, t.vhost)
	t.await(shareTimeout, func() string {
		s := t.streamOf(log)
		return unless(len(s.Replicas) == count, fmt.Sprintf("%s has %d replicas, want %d", s.Name, len(s.Replicas), count))
	})
}

// moveLeaders lets t.leader lead every topic that it has a replica of.
func (t *staleTrial) moveLeaders() {
	for _, log := range t.logs {
		s := t.streamOf(log)
		if _, placed := s.Replica(t.leader); placed {
			t.await(shareTimeout, func() string {
				err := t.nodes[0].AdminParts().Cluster.MoveLeader(context.Background(), s.Incarnation, t.leader)
				return unless(err == nil, fmt.Sprintf("%s can't lead %s: %v", t.leader, s.Name, err))
			})
		}
	}
	time.Sleep(promptly)
}

// verify reads each topic through each node.
func (t *staleTrial) verify() {
	t.moveLeaders()
	time.Sleep(retentionTime)
	for _, c := range t.connectToAll() {
		for i, log := range t.logs {
			first := c.listOffset(log.topicPartition, earliestOffset).offset
			if lengthenings[i].change == nil {
				t.check(first == log.end(), "%s keeps expired records from offset %d on", log.topic, first)
				continue
			}
			t.check(first == 0, "%s has lost %d of %d records, which its new limits keep", log.topic, first, log.end())
			c.expectLog(log, 0)
		}
	}
	t.deleteOwnVHost()
}
