package clients

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A topic with default settings keeps at least the records that fill its retention.bytes on Kafka, in at most 1.1 times
// Kafka's disk space.
//
// The programs of kafka-sizes send the lines of the file RECORDS to a topic PREFIXcodec for each of CODECS. A line has a
// timestamp, a key and a value. Each program writes to both brokers. Its batches on Kafka are also sent to Millrace as they
// are, because only equal batches can be compared to the byte. With READ, a program reads the topics instead, so
// each library meets the batches that Millrace has compressed again.
func TestKafkaSizes_againstKafka(t *testing.T) {
	harness.LongCase(t)
	skipUnlessChosen(t, "kafka-applications")
	javaDir := buildAs(t, "kafka-sizes-java", "kafka-sizes", mavenBuild)
	pythonDir := buildAs(t, "kafka-sizes-python", "kafka-sizes", pipInstall)
	kafka := &controlNode{KafkaNode: harness.PrepareKafka(t, harness.Kafka4, 1, "log.retention.ms=-1\n")[0], t: t, log: createCountingLog(t, "kafka")}
	kafka.Restart()
	t.Cleanup(kafka.Kill)
	reference, err := kgo.NewClient(kgo.SeedBrokers(kafka.Addr))
	harness.Must(t, err)
	defer reference.Close()
	n := harness.Start(t, harness.WithKafka)
	repacked := func() int {
		count, err := n.Metric("/metrics", "millrace_kafka_batches_repacked_total")
		harness.Must(t, err)
		return int(count)
	}
	codecs := []string{"none", "gzip", "snappy", "lz4", "zstd"}
	rows := []struct {
		name, dir string
		command   []string
		records   int
		repacked  int // at least so many batches, or the row tests too little
	}{
		{"java-16KiB", javaDir, slices.Concat(java, []string{"16384"}), 40_000, 0},
		{"java-1MB", javaDir, slices.Concat(java, []string{"1000000"}), 250_000, 25},
		{"librdkafka", pythonDir, slices.Concat(python, []string{"librdkafka"}), 80_000, 0},
		{"aiokafka", pythonDir, slices.Concat(python, []string{"aiokafka"}), 40_000, 100},
	}
	for _, row := range rows {
		t.Run(row.name, func(t *testing.T) {
			prefix := row.name + "."
			file := writeOrders(t, row.records)
			env := []string{"env", "RECORDS=" + file, "PREFIX=" + prefix, "CODECS=" + strings.Join(codecs, ",")}
			send := func(addr string) { run(t, row.dir, slices.Concat(env, []string{"BROKERS=" + addr}, row.command)...) }
			for _, codec := range codecs {
				rig.Retry(t, countedWithin, func() error { return rig.CreateTopic(t, reference, prefix+codec) })
			}
			send(kafka.Addr)
			logs := map[string]rig.KafkaLog{}
			for _, codec := range codecs {
				logs[codec] = fetchKafkaLog(t, reference, prefix+codec, int64(row.records))
				harness.Must(t, rig.CreateTopic(t, rig.KafkaClient(t, n), prefix+codec, fmt.Sprint("retention.bytes=", logs[codec].BytesFrom(0)/2)))
			}
			before := repacked()
			send(n.Kafka)
			if got := repacked() - before; got < row.repacked {
				t.Errorf("only %d batches were compressed again", got)
			}
			for _, codec := range codecs {
				log := logs[codec]
				t.Logf("FIGURE sizes: %s with %s: %s", row.name, codec, log.Compare(t, n, prefix+codec, log.BytesFrom(0)/2))
				t.Logf("FIGURE sizes: %s with %s, the same batches under the worst limit: %s", row.name, codec, log.Replay(t, n, "same."+prefix+codec))
			}
			for _, reader := range rows[1:] {
				if row.repacked > 0 {
					run(t, reader.dir, slices.Concat(env, []string{"BROKERS=" + n.Kafka, "READ=1"}, reader.command)...)
				}
			}
		})
	}
}

func writeOrders(t *testing.T, count int) (path string) {
	var lines []byte
	for _, r := range rig.Orders(count) {
		lines = fmt.Appendf(lines, "%d\t%s\t%s\n", r.Millis, r.Key, r.Value)
	}
	path = filepath.Join(t.TempDir(), "orders")
	harness.Must(t, os.WriteFile(path, lines, 0o600))
	return path
}

// fetchKafkaLog relies on Kafka to serve its files as they are.
func fetchKafkaLog(t *testing.T, c *kgo.Client, topic string, end int64) (log rig.KafkaLog) {
	metadata, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}).RequestWith(t.Context(), c)
	harness.Must(t, err)
	for log.End() < end {
		partition := kmsg.NewFetchRequestTopicPartition()
		partition.FetchOffset = log.End()
		partition.PartitionMaxBytes = 16 << 20
		q := kmsg.NewPtrFetchRequest()
		q.Topics = []kmsg.FetchRequestTopic{{Topic: topic, TopicID: metadata.Topics[0].TopicID, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
		a, err := q.RequestWith(t.Context(), c.SeedBrokers()[0])
		harness.Must(t, err)
		got := a.Topics[0].Partitions[0]
		harness.Must(t, kerr.ErrorForCode(got.ErrorCode))
		if log.Append(got.RecordBatches); got.HighWatermark != end {
			t.Fatalf("Kafka has %d records in %s, want %d", got.HighWatermark, topic, end)
		}
	}
	return log
}
