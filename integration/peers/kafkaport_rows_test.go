package peers

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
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
	port1            = &subject{name: "Millrace", nodes: 1, start: startKafkaPort, packs: true}
	port3            = &subject{name: "Millrace", nodes: 3, start: startKafkaPort, packs: true}
	converting1      = &subject{name: "without packing", nodes: 1, start: startKafkaPort}
	converting3      = &subject{name: "without packing", nodes: 3, start: startKafkaPort}
	releasedPort1    = &subject{name: "Millrace " + harness.LastRelease.Name, nodes: 1, start: startReleasedKafkaPort}
	releasedPacking1 = &subject{name: releasedPort1.name, nodes: 1, start: startReleasedKafkaPort, packs: true}
	// besidePort1 is used through its stream port, while it indexes its segments for Kafka's search by time.
	besidePort1 = &subject{name: "Millrace", nodes: 1, start: startBesideKafkaPort}
	kafka3      = &subject{name: "Kafka", nodes: 3, start: startKafka, needs: hasJava}
	synced1     = &subject{name: "synced Kafka", nodes: 1, start: startKafka, needs: hasJava, syncs: true}
	synced3     = &subject{name: "synced Kafka", nodes: 3, start: startKafka, needs: hasJava, syncs: true}
)

func startKafkaPort(t *testing.T, _ *run, s *subject) *broker {
	if s.nodes == 1 {
		return kafkaPortOf(harness.Start(t, harness.WithKafka))
	}
	return kafkaPortOf(harness.StartCluster(t, s.nodes, harness.WithKafka, "--kafka-anonymous-user=guest").Nodes...)
}

func startBesideKafkaPort(t *testing.T, _ *run, _ *subject) *broker {
	return millraceOf(harness.Start(t, harness.WithKafka))
}

func startReleasedKafkaPort(t *testing.T, _ *run, _ *subject) *broker {
	return kafkaPortOf(harness.LastRelease.Start(t, harness.WithKafka))
}

func kafkaPortOf(nodes ...*harness.Node) *broker {
	b := millraceOf(nodes...)
	for i, n := range nodes {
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

func beside(peer *subject, speed goal, more ...metric) []line {
	lines := []line{{rate, peer, speed}}
	for _, m := range append([]metric{cpu, clientCPU}, more...) {
		lines = append(lines, line{m, peer, noGoal})
	}
	return lines
}

// twiceSynced is the goal of all publishing, beside a Kafka that makes the same promise.
var twiceSynced = ratioAtLeast(2)

// These compare packing with Kafka, and with a topic without it.
var (
	publishLines  = slices.Concat(beside(kafka1, ratioAtLeast(1), diskBytes), beside(synced1, twiceSynced), beside(converting1, noGoal, diskBytes))
	readLines     = slices.Concat(beside(kafka1, ratioAtLeast(1)), beside(converting1, noGoal))
	threeNodes    = slices.Concat(beside(kafka3, noGoal), beside(synced3, twiceSynced), beside(converting3, noGoal))
	streamReaders = beside(converting1, noGoal)
)

var kafkaRows = []row{
	{"P1", "publish 100 B", port1, warm(smallRecords.publish), publishLines},
	{"P2", "publish 1 KiB", port1, warm(largeRecords.publish), publishLines},
	{"P3", "publish 100 B, 3 nodes", port3, warm(smallRecords.publish), threeNodes},
	{"P4", "publish 100 B with a key and three headers", port1, warm(keyedRecords.publish), publishLines},
	{"P5", "publish 1 KiB with zstd", port1, warm(zstdRecords.publish), publishLines},
	{"P6", "read 100 B", port1, warm(smallRecords.read), readLines},
	{"P7", "read 100 B with a key and three headers", port1, warm(keyedRecords.read), readLines},
	{"P8", "a member awaits each commit", port1, warm(commitInTurn(1)), beside(kafka1, noGoal)},
	{"P9", "1,000 idle connections", port1, load{round: idleConnections, cold: true}, []line{{idleGrowth, nil, atMost(100)}}},
	{"P10", "20 groups await each commit", port1, warm(commitInTurn(20)), beside(kafka1, ratioAtLeast(1))},
	{"P11", "a commit beside a publish", port1, warm(commitBesidePublish), []line{{commitOverPublish, nil, atMost(1.2)}}},
	{"P12", "read 1 KiB with zstd", port1, warm(zstdRecords.read), readLines},
	{"P13", "publish 1 KiB with zstd, 3 nodes", port3, warm(zstdRecords.publish), threeNodes},
	{"P14", "read 100 B on the stream port", port1, warm(smallRecords.readAsStream), streamReaders},
	{"P15", "read 100 B with a key and three headers on the stream port", port1, warm(keyedRecords.readAsStream), streamReaders},
	{"P16", "read 1 KiB with zstd on the stream port", port1, warm(zstdRecords.readAsStream), streamReaders},
}

var asReleased = beside(releasedPort1, ratioAtLeast(0.95))

// kafkaReleaseRows are among releaseRows. They show that a topic is as fast as in the last release.
var kafkaReleaseRows = []row{
	{"RP1", "Kafka port: publish 100 B", converting1, warm(smallRecords.publish), asReleased},
	{"RP4", "Kafka port: publish with a key and three headers", converting1, warm(keyedRecords.publish), asReleased},
	{"RP5", "Kafka port: publish 1 KiB with zstd", converting1, warm(zstdRecords.publish), asReleased},
	{"RP6", "Kafka port: read 100 B", converting1, warm(smallRecords.read), asReleased},
	{"RP7", "Kafka port: read with a key and three headers", converting1, warm(keyedRecords.read), asReleased},
	{"RP8", "stream port beside the Kafka port: publish 100 B", besidePort1, publish(small), []line{{rate, released1, ratioAtLeast(0.95)}}},
	{"RP9", "Kafka port: publish 100 B, packed", port1, warm(smallRecords.publish), beside(releasedPacking1, ratioAtLeast(0.95))},
	{"RP10", "Kafka port: publish 1 KiB with zstd, packed", port1, warm(zstdRecords.publish), beside(releasedPacking1, ratioAtLeast(0.95))},
}

var kafkaHeadlines = []headline{
	{"P1", rate, "publish 100 B"},
	{"P1", cpu, "… broker CPU per record"},
	{"P1", diskBytes, "… disk per record"},
	{"P3", rate, "… on three nodes"},
	{"P2", rate, "publish 1 KiB"},
	{"P4", rate, "publish 100 B with a key and three headers"},
	{"P4", diskBytes, "… disk per record"},
	{"P5", rate, "publish 1 KiB of JSON with zstd"},
	{"P5", diskBytes, "… disk per record"},
	{"P13", rate, "… on three nodes"},
	{"P6", rate, "read 100 B"},
	{"P6", cpu, "… broker CPU per record"},
	{"P7", rate, "read 100 B with a key and three headers"},
	{"P12", rate, "read 1 KiB of JSON with zstd"},
	{"P14", rate, "read 100 B on the stream port"},
	{"P14", cpu, "… broker CPU per record"},
	{"P15", rate, "… with a key and three headers"},
	{"P16", rate, "… 1 KiB of JSON with zstd"},
	{"P8", rate, "synchronous offset commits of one consumer"},
	{"P10", rate, "… of twenty groups together"},
}

// kafkaPage returns a table of docs/performance.md with the line below it. It has a column for each subject, and then
// Millrace's figure over that of each Kafka.
func (run *run) kafkaPage(headlines []headline, titles string, columns ...string) string {
	text := "\n" + titles + "\n" + strings.Repeat("|---", strings.Count(titles, "|")-1) + "|\n"
	for _, h := range headlines {
		r := run.result(h.id)
		figures, quotients := map[string]string{r.subject.name: r.cell(r.subject, h.metric)}, map[string]string{}
		for _, l := range r.lines {
			if l.metric == h.metric {
				figures[l.peer.name] = r.cell(l.peer, l.metric)
				_, quotients[l.peer.name] = r.comparison(l)
			}
		}
		cells := []string{h.text}
		for _, name := range columns {
			cells = append(cells, figures[name])
		}
		text += "| " + strings.Join(append(cells, quotients[kafka1.name], quotients[synced1.name]), " | ") + " |\n"
	}
	return text + fmt.Sprintf("\nThese are medians of %d rounds on %d cores (%s), beside Kafka %s.\n\n", *rounds, runtime.NumCPU(), processor(), harness.Kafka4)
}

func (run *run) portPage() string {
	return run.kafkaPage(kafkaHeadlines, "| work | Millrace without packing | with packing | Kafka | synced Kafka | packing over Kafka | over synced Kafka |",
		converting1.name, port1.name, kafka1.name, synced1.name)
}
