package rig

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/internal/packed/packedtest"
)

// This file compares what a topic keeps, and its disk space, with Kafka's.

// Orders returns records of JSON, which compress about as well as real ones.
func Orders(count int) []packedtest.Record {
	random := rand.New(rand.NewPCG(1, 2))
	records := make([]packedtest.Record, count)
	for i := range records {
		customer := random.IntN(5000)
		records[i] = packedtest.Record{Millis: 1_700_000_000_000 + int64(i/10), Key: fmt.Append(nil, "customer-", customer), Value: fmt.Appendf(nil,
			`{"order":%d,"customer":"customer-%d","status":%q,"currency":"EUR","total":%d,"warehouse":"rotterdam-%d","items":[{"sku":"SKU-%d","quantity":%d}]}`,
			i, customer, []string{"placed", "paid", "shipped"}[random.IntN(3)], random.IntN(1000), random.IntN(4), random.IntN(300), random.IntN(5))}
	}
	return records
}

// CreateTopic creates a topic of one partition, unless it exists. A config has the form name=value.
func CreateTopic(t *testing.T, c *kgo.Client, name string, configs ...string) error {
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: 1, ReplicationFactor: -1}
	for _, config := range configs {
		key, value, _ := strings.Cut(config, "=")
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	a, err := (&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{topic}, TimeoutMillis: 30_000}).RequestWith(t.Context(), c)
	if err == nil {
		err = kerr.ErrorForCode(a.Topics[0].ErrorCode)
	}
	if errors.Is(err, kerr.TopicAlreadyExists) {
		return nil
	}
	return err
}

// A KafkaLog is a partition as Kafka stores it: the producer's batches, as they were sent.
type KafkaLog []KafkaBatch

// A KafkaBatch has the offsets from Base up to End.
type KafkaBatch struct {
	Base, End int64
	Data      []byte
}

// Append adds batches that lie back to back. It ignores a truncated one at the end.
func (l *KafkaLog) Append(data []byte) {
	const lengthEnd = 12
	for b := new(kmsg.RecordBatch); b.ReadFrom(data) == nil; data = data[lengthEnd+b.Length:] {
		*l = append(*l, KafkaBatch{Base: l.End(), End: l.End() + int64(b.NumRecords), Data: data[:lengthEnd+b.Length]})
	}
}

// End follows the last record.
func (l KafkaLog) End() int64 {
	if len(l) == 0 {
		return 0
	}
	return l[len(l)-1].End
}

// BytesFrom returns the size of the records from an offset on. A part of a batch counts by its share of the records.
func (l KafkaLog) BytesFrom(offset int64) (bytes int64) {
	for _, b := range l {
		bytes += int64(len(b.Data)) * max(b.End-max(b.Base, offset), 0) / (b.End - b.Base)
	}
	return bytes
}

// firstWithin returns the base offset of the fewest newest batches that reach a limit. Kafka keeps at least those.
func (l KafkaLog) firstWithin(limit int64) int64 {
	for _, b := range slices.Backward(l) {
		if limit -= int64(len(b.Data)); limit <= 0 {
			return b.Base
		}
	}
	return 0
}

// Compare runs the retention of a topic that has the log's records and a size limit. It fails unless the topic keeps
// what Kafka must keep, has deleted something, and takes at most 1.1 times Kafka's disk. It describes the result.
func (l KafkaLog) Compare(t *testing.T, n *harness.Node, topic string, limit int64) string {
	t.Helper()
	var stream admin.Stream
	Eventually(t, "retention deletes records of "+topic, func() bool {
		n.Run(t, "stream", "retention", topic+"-0", "--run").Want(0)
		readJSON(t, n, &stream, "stream", "describe", topic+"-0")
		return stream.FirstOffset > 0
	})
	first := int64(stream.FirstOffset)
	due := l.firstWithin(limit)
	if first > due || int64(stream.NextOffset) != l.End() {
		t.Errorf("V1: %s has the offsets from %d up to %d, but Kafka keeps those from %d up to %d", topic, first, stream.NextOffset, due, l.End())
	}
	disk := float64(stream.Bytes.Disk) / float64(l.BytesFrom(first))
	if disk > 1.1 {
		t.Errorf("%s takes %.3f times Kafka's disk", topic, disk)
	}
	return fmt.Sprintf("keeps %d records where %d fill the limit on Kafka, in %.3f times its disk", l.End()-first, l.End()-due, disk)
}

// Replay sends the batches to a new topic, and compares it under the worst limit: one byte more than Kafka needs for the
// newest units. The unit before those goes if the topic counts a byte more than Kafka.
func (l KafkaLog) Replay(t *testing.T, n *harness.Node, topic string) string {
	t.Helper()
	c := KafkaClient(t, n)
	harness.Must(t, CreateTopic(t, c, topic, fmt.Sprint("retention.bytes=", 2*l.BytesFrom(0)), fmt.Sprint("segment.bytes=", max(l.BytesFrom(0)/8, 64<<10))))
	for _, b := range l {
		partitions := []kmsg.ProduceRequestTopicPartition{{Records: b.Data}}
		a, err := (&kmsg.ProduceRequest{Topics: []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: partitions}}}).RequestWith(t.Context(), c.SeedBrokers()[0])
		harness.Must(t, err)
		harness.Must(t, kerr.ErrorForCode(a.Topics[0].Partitions[0].ErrorCode))
	}
	var retention admin.Retention
	readJSON(t, n, &retention, "stream", "retention", topic+"-0")
	boundary := int64(retention.Units[len(retention.Units)*2/3].FirstOffset)
	holder := l[slices.IndexFunc(l, func(b KafkaBatch) bool { return b.End > boundary })]
	limit := l.BytesFrom(holder.Base)
	if holder.Base == boundary {
		limit++
	}
	config := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: "retention.bytes", Value: new(fmt.Sprint(limit))}
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{config}}
	a, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}).RequestWith(t.Context(), c)
	harness.Must(t, err)
	harness.Must(t, kerr.ErrorForCode(a.Resources[0].ErrorCode))
	return l.Compare(t, n, topic, limit)
}

func readJSON(t *testing.T, n *harness.Node, into any, command ...string) {
	t.Helper()
	result := n.Run(t, append(command, "-o", "json")...)
	result.Want(0)
	harness.Must(t, json.Unmarshal([]byte(result.Out), into))
}
