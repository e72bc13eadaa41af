package rig

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
)

// This file writes and checks the topics with configs in the recorded data of releases from 0.10 on, so its values must not change.

// KeepCompactTopics is the setting that WriteConfiguredSample needs on release 0.10.
const KeepCompactTopics = "MILLRACE_KAFKA__COMPACT_TOPICS=keep"

const (
	// LargeTable is a compact topic with more records than a small local limit allows.
	LargeTable = "balances"
	// SampleStart is where DeleteRecords has put the start of trimmedTopic. It lies inside a packed batch.
	SampleStart = 13

	trimmedTopic   = "readings"
	sampleBatch    = 10 // records
	sampleGroup    = "parallel"
	sampleCommit   = 25
	sampleMetadata = "done: 27, 31–33"
)

// A configuredTopic has one partition.
type configuredTopic struct {
	name    string
	configs map[string]string
	batches int
	padding int // bytes in each value
	first   int // the first offset that DeleteRecords has left
}

var configuredTopics = []configuredTopic{
	{name: trimmedTopic, batches: 4, padding: 100, first: SampleStart, configs: map[string]string{
		"compression.type": "producer", "retention.ms": "3153600000000", "retention.bytes": "50000000", "max.message.bytes": "500000", "flush.ms": "1000",
	}},
	{name: "profiles", batches: 4, padding: 100, configs: map[string]string{
		"cleanup.policy": "compact", "compression.type": "producer", "delete.retention.ms": "1000",
	}},
	{name: LargeTable, batches: 80, padding: 1000, configs: map[string]string{"cleanup.policy": "compact", "segment.bytes": "32000"}},
}

// sampleCodecs has the codecs in the order of their numbers, from 1. A topic's batches use them in turn.
var sampleCodecs = []kgo.CompressionCodec{kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()}

// ConfiguredStreams returns the names of the partitions that WriteConfiguredSample creates.
func ConfiguredStreams() (names []string) {
	for _, topic := range configuredTopics {
		names = append(names, topic.name+"-0")
	}
	return names
}

// record returns the record at an offset. Seven keys take turns, and every third record is a tombstone.
// So some keys end with a tombstone, and others have a value after one.
func (topic configuredTopic) record(offset int) *kgo.Record {
	r := &kgo.Record{Topic: topic.name, Key: fmt.Append(nil, "key-", offset%7), Timestamp: time.UnixMilli(1_700_000_000_000 + int64(offset))}
	if offset%3 != 0 {
		r.Value = fmt.Append(nil, offset, strings.Repeat(".", topic.padding))
	}
	return r
}

// WriteConfiguredSample writes packed batches, compact topics with tombstones, a commit with metadata and a deleted start.
func WriteConfiguredSample(t *testing.T, n *harness.Node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), UsableWithin)
	defer cancel()
	n.Run(t, "user", "tags", "guest", "administrator", "kafka-alter").Want(0)
	var producers []*kgo.Client
	for _, codec := range sampleCodecs {
		producer := KafkaClient(t, n, kgo.ProducerBatchCompression(codec), kgo.ManualFlushing())
		defer producer.Close()
		producers = append(producers, producer)
	}
	plain := KafkaClient(t, n, kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ManualFlushing())
	defer plain.Close()
	c := producers[0]
	for _, topic := range configuredTopics {
		topic.create(ctx, t, c)
		for i := range topic.batches {
			producer := producers[i%len(producers)]
			if topic.name == LargeTable {
				producer = plain
			}
			topic.produce(ctx, t, producer, i*sampleBatch)
		}
	}

	commit := kmsg.OffsetCommitRequestTopic{Topic: trimmedTopic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: sampleCommit, Metadata: new(sampleMetadata)}}}
	_, err := (&kmsg.OffsetCommitRequest{Group: sampleGroup, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{commit}}).RequestWith(ctx, c)
	harness.Must(t, err)
	deletion := kmsg.DeleteRecordsRequestTopic{Topic: trimmedTopic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: SampleStart}}}
	deleted, err := (&kmsg.DeleteRecordsRequest{TimeoutMillis: 10_000, Topics: []kmsg.DeleteRecordsRequestTopic{deletion}}).RequestWith(ctx, c)
	harness.Must(t, err)
	harness.Must(t, kerr.ErrorForCode(deleted.Topics[0].Partitions[0].ErrorCode))
	n.Run(t, "user", "tags", "guest", "administrator").Want(0)
	WantConfiguredSample(t, n)
}

func (topic configuredTopic) create(ctx context.Context, t *testing.T, c *kgo.Client) {
	t.Helper()
	asked := kmsg.CreateTopicsRequestTopic{Topic: topic.name, NumPartitions: 1, ReplicationFactor: -1}
	for _, name := range slices.Sorted(maps.Keys(topic.configs)) {
		asked.Configs = append(asked.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: new(topic.configs[name])})
	}
	created, err := (&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{asked}}).RequestWith(ctx, c)
	harness.Must(t, err)
	harness.Must(t, kerr.ErrorForCode(created.Topics[0].ErrorCode))
}

// produce sends one batch.
func (topic configuredTopic) produce(ctx context.Context, t *testing.T, producer *kgo.Client, first int) {
	t.Helper()
	stored := kgo.AbortingFirstErrPromise(producer)
	for i := range sampleBatch {
		producer.Produce(ctx, topic.record(first+i), stored.Promise())
	}
	harness.Must(t, producer.Flush(ctx))
	harness.Must(t, stored.Err())
}

// WantConfiguredSample checks all that WriteConfiguredSample has written, except the start, which not every copy has.
func WantConfiguredSample(t *testing.T, n *harness.Node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), UsableWithin)
	defer cancel()
	c := KafkaClient(t, n)
	defer c.Close()
	for _, topic := range configuredTopics {
		topic.wantRecords(ctx, t, n)
		topic.wantConfigs(ctx, t, c)
	}
	asked := kmsg.OffsetFetchRequestTopic{Topic: trimmedTopic, Partitions: []int32{0}}
	a, err := (&kmsg.OffsetFetchRequest{Group: sampleGroup, Topics: []kmsg.OffsetFetchRequestTopic{asked}}).RequestWith(ctx, c)
	harness.Must(t, err)
	harness.Must(t, kerr.ErrorForCode(a.ErrorCode))
	if p := a.Topics[0].Partitions[0]; p.Offset != sampleCommit || *p.Metadata != sampleMetadata {
		t.Errorf("K4: %s has the offset %d with %q (code %d), want %d with %q", sampleGroup, p.Offset, *p.Metadata, p.ErrorCode, sampleCommit, sampleMetadata)
	}
}

// wantRecords also checks that a packed batch still has its producer's codec.
func (topic configuredTopic) wantRecords(ctx context.Context, t *testing.T, n *harness.Node) {
	t.Helper()
	from := map[string]map[int32]kgo.Offset{topic.name: {0: kgo.NewOffset().At(int64(topic.first))}}
	c := KafkaClient(t, n, kgo.ConsumePartitions(from), kgo.ConsumeResetOffset(kgo.NoResetOffset()))
	defer c.Close()
	packs := topic.configs["compression.type"] == "producer"
	for next := topic.first; next < topic.batches*sampleBatch; {
		fetches := c.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("V1: %s at offset %d: %v", topic.name, next, err)
		}
		for _, r := range fetches.Records() {
			got := showRecords([]*kgo.Record{r})
			if want := showRecords([]*kgo.Record{topic.record(next)}); r.Offset != int64(next) || got != want {
				t.Fatalf("V1: %s has %s at offset %d, want %s at %d", topic.name, got, r.Offset, want, next)
			}
			if codec := 1 + next/sampleBatch%len(sampleCodecs); packs && int(r.Attrs.CompressionType()) != codec {
				t.Fatalf("V1: %s has the codec %d at offset %d, want %d", topic.name, r.Attrs.CompressionType(), next, codec)
			}
			next++
		}
	}
}

func (topic configuredTopic) wantConfigs(ctx context.Context, t *testing.T, c *kgo.Client) {
	t.Helper()
	asked := kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic.name}
	a, err := (&kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{asked}}).RequestWith(ctx, c)
	harness.Must(t, err)
	got := map[string]string{}
	for _, config := range a.Resources[0].Configs {
		if config.Source == kmsg.ConfigSourceDynamicTopicConfig {
			got[config.Name] = *config.Value
		}
	}
	if !maps.Equal(got, topic.configs) {
		t.Errorf("M3: %s has the configs %v, want %v", topic.name, got, topic.configs)
	}
}

// StartOfSample returns the first offset of the topic in which WriteConfiguredSample has deleted records.
func StartOfSample(t *testing.T, n *harness.Node) int64 {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), UsableWithin)
	defer cancel()
	c := KafkaClient(t, n, kgo.ConsumeTopics(trimmedTopic), kgo.ConsumeResetOffset(kgo.NoResetOffset().AtStart()))
	defer c.Close()
	fetches := c.PollRecords(ctx, 1)
	harness.Must(t, fetches.Err())
	return fetches.Records()[0].Offset
}
