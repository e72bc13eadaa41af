package peers

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/integration/harness"
)

// This file lists what ROWS=kafka measures: Millrace's Kafka port beside Kafka, both with franz-go.

// The page takes no fewer or shorter rounds. scripts/bench.sh asks for these.
const (
	kafkaRounds = 5
	kafkaSpan   = 3 * time.Second
)

var (
	port1  = &subject{name: "Millrace", nodes: 1, start: startKafkaPort}
	port3  = &subject{name: "Millrace", nodes: 3, start: startKafkaPort}
	kafka3 = &subject{name: "Kafka", nodes: 3, start: startKafka, needs: hasJava}
)

func startKafkaPort(t *testing.T, _ *run, s *subject) *broker {
	var b *broker
	if s.nodes == 1 {
		b = millraceOf(harness.Start(t, harness.WithKafka))
	} else {
		b = millraceOf(harness.StartCluster(t, s.nodes, harness.WithKafka, "--kafka-anonymous-user=guest").Nodes...)
	}
	for i, n := range b.nodes {
		b.addrs[i] = n.Kafka
	}
	return b
}

var (
	diskBytes  = metric{"disk per message", " B"}
	idleGrowth = metric{"more resident memory", " MB"}

	commitOverPublish = metric{"a commit's time over a publish's", " times"}

	smallRecords = recordKind{size: 100}
	largeRecords = recordKind{size: 1024}
	keyedRecords = recordKind{size: 100, keyed: true}
	zstdRecords  = recordKind{size: 1024, codec: kgo.ZstdCompression()}
)

var fasterAndCheaper = []line{{rate, kafka1, ratioAtLeast(1)}, {cpu, kafka1, ratioAtMost(1)}, {clientCPU, kafka1, noGoal}, {diskBytes, kafka1, noGoal}}

func besideKafka(peer *subject, speed goal, more ...metric) []line {
	lines := []line{{rate, peer, speed}}
	for _, m := range append([]metric{cpu, clientCPU}, more...) {
		lines = append(lines, line{m, peer, noGoal})
	}
	return lines
}

var kafkaRows = []row{
	{"P1", "publish 100 B", port1, warm(smallRecords.publish), fasterAndCheaper},
	{"P2", "publish 1 KiB", port1, warm(largeRecords.publish), fasterAndCheaper},
	{"P3", "publish 100 B, 3 nodes", port3, warm(smallRecords.publish), besideKafka(kafka3, noGoal)},
	{"P4", "publish 100 B with a key and three headers", port1, warm(keyedRecords.publish), besideKafka(kafka1, noGoal, diskBytes)},
	{"P5", "publish 1 KiB with zstd", port1, warm(zstdRecords.publish), besideKafka(kafka1, noGoal, diskBytes)},
	{"P6", "read 100 B", port1, warm(smallRecords.read), besideKafka(kafka1, ratioAtLeast(0.9))},
	{"P7", "read 100 B with a key and three headers", port1, warm(keyedRecords.read), besideKafka(kafka1, noGoal)},
	{"P8", "a member awaits each commit", port1, warm(commitInTurn(1)), besideKafka(kafka1, noGoal)},
	{"P9", "1,000 idle connections", port1, load{round: idleConnections, cold: true}, []line{{idleGrowth, nil, atMost(100)}}},
	{"P10", "20 groups await each commit", port1, warm(commitInTurn(20)), besideKafka(kafka1, ratioAtLeast(1))},
	{"P11", "a commit beside a publish", port1, warm(commitBesidePublish), []line{{commitOverPublish, nil, atMost(1.2)}}},
}

var kafkaHeadlines = []headline{
	{"P1", rate, "publish 100 B"},
	{"P1", cpu, "… broker CPU per record"},
	{"P1", diskBytes, "… disk per record"},
	{"P3", rate, "… on three nodes"},
	{"P2", rate, "publish 1 KiB"},
	{"P2", cpu, "… broker CPU per record"},
	{"P4", rate, "publish 100 B with a key and three headers"},
	{"P4", diskBytes, "… disk per record"},
	{"P5", rate, "publish 1 KiB of JSON with zstd"},
	{"P5", diskBytes, "… disk per record"},
	{"P6", rate, "read 100 B"},
	{"P6", cpu, "… broker CPU per record"},
	{"P7", rate, "read 100 B with a key and three headers"},
	{"P8", rate, "synchronous offset commits of one consumer"},
	{"P10", rate, "… of twenty groups together"},
}

// kafkaPage returns the part of docs/performance.md that has these results.
func (run *run) kafkaPage() string {
	return "\n" + pageTable(kafkaHeadlines, run.results) +
		fmt.Sprintf("\nThese are medians of %d rounds on %d cores (%s), beside Kafka %s.\n\n", *rounds, runtime.NumCPU(), processor(), harness.Kafka4)
}
