package peers

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/cmd/millrace/cli/bench"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/internal/nettest"
)

// This file lists what ROWS=shapes measures: many partitions, clients and groups. The load sends ready-made batches, and
// reads only the heads of those that it fetches, so the broker is the bottleneck.

// shapeSpanShare makes the rounds a third as long as those of kafkaRows, because a round of these has far more requests.
const shapeSpanShare = 3

var securePort1 = &subject{name: "Millrace", nodes: 1, start: startSecureKafkaPort, packs: true}

func startSecureKafkaPort(t *testing.T, _ *run, _ *subject) *broker {
	tlsAddr := nettest.FreeAddress(t)
	n := harness.StartSecure(t, harness.WithKafka, "--kafka-tls-addr", tlsAddr)
	b := kafkaPortOf(n.Node)
	b.tlsAddr, b.scramAddr, b.tls = tlsAddr, n.Kafka, n.Client(t, "")
	return b
}

var (
	idleCPU = metric{"CPU time per second", " ms"}

	smallBatches = producers{clients: 4, window: 5, records: 10, size: 100}
	fullBatches  = producers{clients: 2, window: 5, records: 130, size: 100}
	hugeBatches  = producers{clients: 2, window: 5, records: 950, size: 1024, width: 1}
	likeRdkafka  = producers{clients: 2, window: 100, records: 10, size: 100, width: 1, repeats: true}
	tinyBatches  = producers{clients: 2, window: 5, records: 2, size: 100}
	awaitEach    = producers{clients: 100, window: 1, records: 1, size: 100, width: 1}
	trickle      = producers{clients: 1, window: 5, records: 1, size: 100, width: 1, every: 5 * time.Millisecond}
)

func overKafka(bound float64) []line { return beside(kafka1, ratioAtLeast(bound)) }

func overBoth(bound float64) []line {
	return slices.Concat(overKafka(bound), beside(synced1, twiceSynced))
}

// shapeRows are in the page's order. Each row's first line has the page's metric.
var shapeRows = []row{
	{"W1", "produce to 48 partitions, in batches of 10 records", port1, on(48, smallBatches.produce), overBoth(2)},
	{"W2", "… with one batch in each request, as librdkafka does", port1, on(48, likeRdkafka.produce), overBoth(2)},
	{"W3", "… the same on three nodes", port3, on(48, likeRdkafka.produce), slices.Concat(beside(kafka3, ratioAtLeast(2)), beside(synced3, twiceSynced))},
	{"W4", "… to a compact topic", port1, on(48, smallBatches.produce, "cleanup.policy=compact"), overBoth(1)},
	{"W5", "produce to 48 partitions, in batches of 16 kB", port1, on(48, fullBatches.produce), overBoth(1.25)},
	{"W6", "produce to 500 partitions, in batches of 2 records", port1, on(500, tinyBatches.produce), overBoth(2)},
	{"W7", "100 producers await each record", port1, on(12, awaitEach.produce), overBoth(1)},
	{"W8", "produce batches of 1 MB", port1, on(4, hugeBatches.produce), overBoth(1)},
	{"W9", "… over TLS", securePort1, on(4, func(t *wideTopic) task { return hugeBatches.produce(t.overTLS()) }), overBoth(1)},
	{"W10", "broker CPU per record read from 1,000 mostly idle partitions", port1, on(1000, trickle.tail(withSession)),
		[]line{{cpu, kafka1, ratioAtMost(1.0 / 3)}}},
	{"W11", "… without fetch sessions, as librdkafka reads", port1, on(1000, trickle.tail(withoutSession)), []line{{cpu, kafka1, noGoal}}},
	{"W12", "replay 48 partitions, in batches of 16 kB", port1, on(48, fullBatches.replay(200e6)), overKafka(1)},
	{"W13", "… in batches of 10 records", port1, on(48, smallBatches.replay(80e6)), overKafka(1)},
	{"W14", "… in batches of 16 kB, from the disk", port1, warm(replayFromDisk), overKafka(0.8)},
	{"W15", "replay a cleaned topic", port1, on(12, replayCleaned, cleanedSoon...), overKafka(1)},
	{"W16", "commit 48 partitions in one request", port1, on(48, commitAll(1)), overKafka(0.5)},
	{"W17", "200 groups commit 4 partitions each", port1, on(4, commitAll(200)), overKafka(1)},
	{"W18", "ListOffsets by time for 48 partitions", port1, on(48, listByTime), overKafka(1)},
	{"W19", "ListOffsets for the ends of 500 partitions", port1, on(500, listEnds), overKafka(1)},
	{"W20", "OffsetFetch for all topics, with offsets in 4 of 500 partitions", port1, on(500, fetchAllOffsets), overKafka(0.5)},
	{"W21", "Metadata of 500 partitions", port1, on(500, listTopics), overKafka(1)},
	{"W22", "heartbeats of 48 members, with `group.protocol=consumer`", port1, on(48, heartbeats), overKafka(1)},
	{"W23", "… a member joins a new group, gets its partitions and leaves", port1, on(48, shortLivedGroups), overKafka(1)},
	{"W24", "connect and log in with SCRAM", securePort1, on(1, scramLogins), overKafka(1)},
	{"W25", "CPU time per second of an idle node with 1,500 partitions", port1, warm(idlePartitions), []line{{idleCPU, kafka1, ratioAtMost(1)}}},
	{"W26", "a lag exporter scrapes 200 groups on 500 partitions", port1, on(500, scrapeLag), beside(kafka1, noGoal)},
	{"W27", "two consumers follow producers at full speed, on 48 partitions", port1, on(48, fullBatches.tail(withSession)),
		slices.Concat(beside(kafka1, noGoal), beside(synced1, noGoal))},
	{"W28", "ListOffsets for the ends of 500 partitions, on three nodes", port3, on(500, listEnds), beside(kafka3, noGoal)},
}

func (run *run) shapesPage() string {
	var headlines []headline
	for _, r := range shapeRows {
		headlines = append(headlines, headline{r.id, r.lines[0].metric, r.work})
	}
	return run.kafkaPage(headlines, "| work | Millrace | Kafka | synced Kafka | over Kafka | over synced Kafka |", port1.name, kafka1.name, synced1.name)
}

// A task works until about a time, and adds to done what it has finished: records, or else requests.
type task func(until time.Time, done *atomic.Uint64)

// on returns the load of a task on a new topic.
func on(partitions int, prepare func(*wideTopic) task, configs ...string) load {
	return warm(func(r *round) func() {
		t := r.newWideTopic(partitions, configs...)
		work := prepare(t)
		return func() {
			if t.beforeRound != nil {
				t.beforeRound()
			}
			r.measureTask(work)
		}
	})
}

func (r *round) measureTask(work task) {
	r.measure(func() (result bench.Result, err error) {
		var done atomic.Uint64
		begin := time.Now()
		work(begin.Add(r.span/shapeSpanShare), &done)
		if r.t.Failed() {
			err = fmt.Errorf("a client of %s has failed", r.subject.name)
		}
		return bench.Result{Messages: done.Load(), PerSecond: float64(done.Load()) / time.Since(begin).Seconds()}, err
	})
}

// together runs tasks side by side. One that fails the test ends only itself.
func together(tasks ...task) task {
	return func(until time.Time, done *atomic.Uint64) {
		var running sync.WaitGroup
		for _, work := range tasks {
			running.Go(func() { work(until, done) })
		}
		running.Wait()
	}
}

// inTurn makes one call after the other, and counts them.
func inTurn(call func()) task {
	return func(until time.Time, done *atomic.Uint64) {
		for time.Now().Before(until) {
			call()
			done.Add(1)
		}
	}
}

// idlePartitions have had a batch each. A round is long, because Kafka does its chores every five seconds.
func idlePartitions(r *round) (play func()) {
	for range 3 {
		r.newWideTopic(500).withRecords()
	}
	return func() {
		const length = 5 * time.Second
		r.measure(func() (bench.Result, error) {
			time.Sleep(length)
			return bench.Result{Messages: uint64(length.Milliseconds())}, nil
		})
		r.measurements[idleCPU] = r.measurements[cpu] // µs in a millisecond
	}
}
