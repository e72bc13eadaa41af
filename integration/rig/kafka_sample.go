package rig

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/millrace/millrace/integration/harness"
)

// This file writes and checks the Kafka topic in the recorded data of releases, so its values must not change.

// SampleTopic has two partitions.
const SampleTopic = "payments"

// sampleRecords has each form in which a record can be stored.
func sampleRecords() []*kgo.Record {
	records := []*kgo.Record{
		{Value: []byte("no key")},
		{Key: []byte("customer-1"), Value: []byte("a header"), Headers: []kgo.RecordHeader{{Key: "region", Value: []byte("eu")}}},
		{Key: []byte{0xff, 0}, Value: []byte{}},
		{Key: []byte("a null value")},
		{Key: []byte{}, Value: []byte("a repeated header"), Headers: []kgo.RecordHeader{{Key: "hop", Value: []byte{0xfe}}, {Key: "hop"}}},
		{Partition: 1, Value: []byte("a filter value"), Headers: []kgo.RecordHeader{{Key: "x-stream-filter-value", Value: []byte("eu")}}},
		{Partition: 1, Value: []byte("the last")},
	}
	for i, r := range records {
		r.Topic = SampleTopic
		r.Timestamp = time.UnixMilli(1_700_000_000_000 + int64(i))
	}
	return records
}

// sampleCommits has each group's commits by partition. Those of 0 and 1 are stored differently from the others.
var sampleCommits = map[string][]int64{"ledger": {3, 2}, "audit": {0, 1}}

// KafkaClient logs in as guest, and sends each record to the partition that it names.
func KafkaClient(t testing.TB, n *harness.Node, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	login := kgo.SASL(plain.Auth{User: "guest", Pass: "guest"}.AsMechanism())
	c, err := kgo.NewClient(append(options, kgo.SeedBrokers(n.Kafka), login, kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	harness.Must(t, err)
	t.Cleanup(c.Close)
	return c
}

// WriteKafkaSample creates SampleTopic, fills it through an idempotent producer, and commits offsets.
func WriteKafkaSample(t *testing.T, n *harness.Node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), UsableWithin)
	defer cancel()
	c := KafkaClient(t, n)
	defer c.Close()
	topic := kmsg.CreateTopicsRequestTopic{Topic: SampleTopic, NumPartitions: 2, ReplicationFactor: -1}
	created, err := (&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{topic}}).RequestWith(ctx, c)
	harness.Must(t, err)
	harness.Must(t, kerr.ErrorForCode(created.Topics[0].ErrorCode))
	harness.Must(t, c.ProduceSync(ctx, sampleRecords()...).FirstErr())
	for group, offsets := range sampleCommits {
		commit := kmsg.OffsetCommitRequestTopic{Topic: SampleTopic}
		for i, offset := range offsets {
			commit.Partitions = append(commit.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: int32(i), Offset: offset})
		}
		_, err := (&kmsg.OffsetCommitRequest{Group: group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{commit}}).RequestWith(ctx, c)
		harness.Must(t, err)
	}
	WantKafkaSample(t, n)
}

// WantKafkaSample checks all that WriteKafkaSample has written.
func WantKafkaSample(t *testing.T, n *harness.Node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), UsableWithin)
	defer cancel()
	c := KafkaClient(t, n, kgo.ConsumeTopics(SampleTopic), kgo.ConsumeResetOffset(kgo.NoResetOffset().AtStart()))
	defer c.Close()
	want := sampleRecords()
	var got []*kgo.Record
	for len(got) < len(want) {
		fetches := c.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("V1: %d of %d Kafka records: %v", len(got), len(want), err)
		}
		got = append(got, fetches.Records()...)
	}
	if got, want := showRecords(got), showRecords(want); got != want {
		t.Errorf("V1: the Kafka records are\n%s\nwant\n%s", got, want)
	}
	for group, offsets := range sampleCommits {
		asked := kmsg.OffsetFetchRequestTopic{Topic: SampleTopic, Partitions: []int32{0, 1}}
		a, err := (&kmsg.OffsetFetchRequest{Group: group, Topics: []kmsg.OffsetFetchRequestTopic{asked}}).RequestWith(ctx, c)
		harness.Must(t, err)
		harness.Must(t, kerr.ErrorForCode(a.ErrorCode))
		for i, want := range offsets {
			if p := a.Topics[0].Partitions[i]; p.Offset != want {
				t.Errorf("K4: %s has the offset %d in partition %d (code %d), want %d", group, p.Offset, i, p.ErrorCode, want)
			}
		}
	}
}

// showRecords lists records by partition, and tells null from empty.
func showRecords(records []*kgo.Record) string {
	var partitions [2]strings.Builder
	for _, r := range records {
		fmt.Fprintf(&partitions[r.Partition], "%d %d %#v %#v", r.Partition, r.Timestamp.UnixMilli(), r.Key, r.Value)
		for _, h := range r.Headers {
			fmt.Fprintf(&partitions[r.Partition], " %s=%#v", h.Key, h.Value)
		}
		partitions[r.Partition].WriteByte('\n')
	}
	return partitions[0].String() + partitions[1].String()
}
