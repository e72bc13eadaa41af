package whole

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
)

// The files kafka_admin*.go check K16. Two tools manage one topic during all faults, as Terraform, Strimzi and Kafka
// Streams do. Each owns a partition, a config and a group, so it knows what they may be. It also sends calls that must
// change nothing, and that would delete its records if they did.

const (
	managedTopic = "managed"
	// managedPartitionsMax bounds the growth, because each partition costs CPU time.
	managedPartitionsMax = 4
	// toolUser has the tag kafka-alter. The anonymous user is an administrator without it.
	toolUser = "tool"
	// callsInVisit is how often a tool uses one connection.
	callsInVisit = 6
)

// adminTool is the state of one tool's goroutine.
type adminTool struct {
	app     *kafkaApp
	records *managedRecords
	config  *managedConfig
	group   *managedGroup
	counts  *managedCounts            // the tools share them
	checked atomic.Pointer[time.Time] // the beginning of the last check that was answered
}

// managedCounts bounds the topic's partitions.
type managedCounts struct{ asked, granted atomic.Int32 }

func (w *world) startAdminTools() {
	k := w.kafka
	const topics = "^(" + managedTopic + "|" + kafkaTopic + ")"
	for _, command := range []catalog.Body{
		&catalog.PutUser{Name: toolUser, Hash: cheapHash(toolUser), Tags: []string{catalog.KafkaAlterTag}},
		&catalog.SetPermission{VHost: k.vhost, User: toolUser, Configure: topics, Write: topics, Read: topics},
		&catalog.ChangeUser{Name: "guest", Tags: &[]string{catalog.AdministratorTag}}, // a development node has granted the tag
	} {
		w.pass(func() {
			result, err := w.servingNode().node().AdminParts().Cluster.Propose(context.Background(), command)
			k.report(cmp.Or(err, result.Err()))
		})
	}
	configs := []string{"retention.ms", "retention.bytes"}
	topic := topicToCreate(managedTopic, len(configs), k.topicConfigs(fmt.Sprint("segment.bytes=", segmentBytes))...)
	c := k.open()
	defer c.Close()
	w.createTopic(c, topic)
	counts := new(managedCounts)
	counts.asked.Store(topic.NumPartitions)
	counts.granted.Store(topic.NumPartitions)
	for i, name := range configs {
		p := topicPartition{topic: managedTopic, number: int32(i)}
		t := &adminTool{app: k, records: &managedRecords{app: k, partition: p}, config: newManagedConfig(k, name), group: newManagedGroup(k, p), counts: counts}
		t.checked.Store(&time.Time{})
		k.tools = append(k.tools, t)
		go t.records.produce(k.open(kgo.ProducerLinger(0), kgo.RecordPartitioner(kgo.ManualPartitioner())))
		go t.run()
	}
}

func (t *adminTool) run() {
	for ; ; time.Sleep(pollEvery) {
		c := t.app.dialAnyNode()
		if rand.IntN(5) == 0 {
			t.visitWithoutTag(c)
		} else if t.app.logInAsTool(c) {
			t.visit(c)
		}
		_ = c.Close() // a request that is in flight counts as unanswered
	}
}

func (k *kafkaApp) logInAsTool(c *kafkaConn) bool {
	_, answered := k.try(c, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
	if !answered {
		return false
	}
	a, answered := k.try(c, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00" + toolUser + "\x00" + toolUser)})
	return answered && a.(*kmsg.SASLAuthenticateResponse).ErrorCode == 0
}

// visit ends when a call gets no answer.
func (t *adminTool) visit(c *kafkaConn) {
	changes := []func(*kafkaConn) bool{
		t.records.delete, t.records.delete, t.records.deleteBeyondEnd, t.config.edit, t.config.editInVain, t.group.commitAndDelete, t.grow,
	}
	for range callsInVisit {
		time.Sleep(rand.N(t.app.idlePace()))
		if !t.app.paused.Load() && !changes[rand.IntN(len(changes))](c) {
			return
		}
		if rand.IntN(2) == 0 && !t.check(c) {
			return
		}
	}
}

// visitWithoutTag notes no attempt, so a later check fails if a call has any effect.
func (t *adminTool) visitWithoutTag(c *kafkaConn) {
	time.Sleep(rand.N(t.app.idlePace()))
	calls := []func() (outcome error, answered bool){
		func() (error, bool) { _, err, answered := t.records.send(c, latestOffset); return err, answered },
		func() (error, bool) { return t.config.send(c, false, "retention.bytes=1") },
		func() (error, bool) { return t.config.replaceAll(c, "retention.ms=1") },
		func() (error, bool) { return t.group.send(c) },
		func() (error, bool) { return t.askForPartitions(c, managedPartitionsMax+1) },
	}
	switch outcome, answered := calls[rand.IntN(len(calls))](); {
	case answered && outcome == nil:
		t.app.fail("K16: a call of a user without the tag has succeeded")
	case errors.Is(outcome, kerr.TopicAuthorizationFailed), errors.Is(outcome, kerr.GroupAuthorizationFailed):
		t.app.events.add("changes without the tag", 1)
	}
}

func (t *adminTool) check(c *kafkaConn) (answered bool) {
	began := time.Now()
	if answered = t.records.check(c) && t.config.check(c) && t.group.check(c) && t.checkPartitions(c); answered {
		t.checked.Store(&began)
	}
	return answered
}

// grow waits for a fault, because the topic can grow only twice.
func (t *adminTool) grow(c *kafkaConn) (answered bool) {
	count := t.counts.granted.Load() + 1
	if count > managedPartitionsMax || t.app.calm.since(time.Now()) {
		return true
	}
	raise(&t.counts.asked, count)
	outcome, answered := t.askForPartitions(c, count)
	if answered && (outcome == nil || errors.Is(outcome, kerr.InvalidPartitions)) {
		raise(&t.counts.granted, count)
		t.app.events.add("growths by a tool", 1)
	}
	return answered
}

func raise(number *atomic.Int32, to int32) {
	for now := number.Load(); now < to && !number.CompareAndSwap(now, to); now = number.Load() {
	}
}

func (t *adminTool) askForPartitions(c *kafkaConn, count int32) (outcome error, answered bool) {
	a, answered := t.app.try(c, &kmsg.CreatePartitionsRequest{TimeoutMillis: 10_000, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: managedTopic, Count: count}}})
	if !answered {
		return nil, false
	}
	return kerr.ErrorForCode(a.(*kmsg.CreatePartitionsResponse).Topics[0].ErrorCode), true
}

func (t *adminTool) checkPartitions(c *kafkaConn) (answered bool) {
	began := time.Now()
	granted := t.counts.granted.Load()
	a, answered := t.app.try(c, &kmsg.MetadataRequest{Version: 1, Topics: []kmsg.MetadataRequestTopic{{Topic: new(managedTopic)}}})
	if !answered || a.(*kmsg.MetadataResponse).Topics[0].ErrorCode != 0 {
		return false
	}
	count := int32(len(a.(*kmsg.MetadataResponse).Topics[0].Partitions))
	if tooFew := count < granted && t.app.calm.since(began); tooFew || count > t.counts.asked.Load() {
		t.app.fail("K16: %s has %d partitions, although %d were granted and %d asked for", managedTopic, count, granted, t.counts.asked.Load())
	}
	return true
}

// checkAdminTools waits for a whole check of each tool. Then it reads what must be left of their records.
func (w *world) checkAdminTools() {
	k := w.kafka
	began := time.Now()
	for _, t := range k.tools {
		w.demand("K5", func() string { return unless(t.checked.Load().After(began), "a tool gets no answer") })
		w.demand("K16", t.records.obstacleToReadingAll)
		w.checkRewind(t.records)
	}
	if len(k.tools) == 0 {
		return
	}
	view := w.servingNode().node().AdminParts().Cluster.View()
	first, _ := view.Stream(k.vhost, partitionName(managedTopic, 0))
	for _, name := range view.KafkaTopic(k.vhost, managedTopic).Streams {
		if s, _ := view.Stream(k.vhost, name); s.Kafka != first.Kafka {
			k.fail("K16: %s has the configs %s, and partition 0 has %s", name, s.Kafka.Text, first.Kafka.Text)
		}
	}
}

// checkRewind lets an operator move a group to the first record, which must not be a deleted one.
func (w *world) checkRewind(m *managedRecords) {
	const group = "rewound"
	stream := partitionName(managedTopic, int(m.partition.number))
	w.demand("K5", func() string {
		return unless(w.administer(http.MethodPut, "streams", stream+"/tracking/"+group+"?accept=connected", `{"at":"first"}`), "no node moves a group in "+stream)
	})
	c := w.kafka.open()
	defer c.Close()
	w.demand("K16", func() string {
		at, answered := fetchOffset(context.Background(), c, group, m.partition)
		fits := m.deleted.Load() <= at && at <= m.doomed.Load()
		return unless(answered && fits, fmt.Sprintf("a rewind leads to %v, although %d records are deleted", m.partition.at(at), m.deleted.Load()))
	})
}
