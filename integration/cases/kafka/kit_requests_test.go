//go:build cases

package kafka

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
)

// This file builds requests in their newest versions. A list of batches or offsets is for the partitions from 0 on.

const latest, earliest = -1, -2

func metadata(topics ...string) *kmsg.MetadataRequest {
	q := &kmsg.MetadataRequest{Version: 10}
	for _, name := range topics {
		q.Topics = append(q.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	return q
}

func autoCreate(topic string) *kmsg.MetadataRequest {
	q := metadata(topic)
	q.AllowAutoTopicCreation = true
	return q
}

// topics lists all topics.
func (c *conn) topics() string {
	c.t.Helper()
	var names []string
	for _, t := range c.ask(metadata()).(*kmsg.MetadataResponse).Topics {
		names = append(names, *t.Topic)
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

// createTopic takes configs as name=value. Release 0.9 knows its version too, and so can write data for a test.
func createTopic(topic string, partitions int32, configs ...string) *kmsg.CreateTopicsRequest {
	t := kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: partitions, ReplicationFactor: 1}
	for _, config := range configs {
		name, value, _ := strings.Cut(config, "=")
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	return &kmsg.CreateTopicsRequest{Version: 4, Topics: []kmsg.CreateTopicsRequestTopic{t}, TimeoutMillis: longPoll}
}

func (c *conn) create(topic string, partitions int32, configs ...string) {
	c.t.Helper()
	c.want(0, createTopic(topic, partitions, configs...))
}

func deleteTopic(topic string) *kmsg.DeleteTopicsRequest {
	return &kmsg.DeleteTopicsRequest{Version: 5, TopicNames: []string{topic}, TimeoutMillis: longPoll}
}

func createPartitions(topic string, count int32) *kmsg.CreatePartitionsRequest {
	return &kmsg.CreatePartitionsRequest{Version: 3, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: count}}, TimeoutMillis: longPoll}
}

// reassign asks for one replica of each of a topic's first partitions.
func reassign(topic string, partitions int32) *kmsg.AlterPartitionAssignmentsRequest {
	t := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: topic}
	for i := range partitions {
		t.Partitions = append(t.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: i, Replicas: []int32{1}})
	}
	return &kmsg.AlterPartitionAssignmentsRequest{Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{t}}
}

func describeConfigs(topic string, names ...string) *kmsg.DescribeConfigsRequest {
	r := kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: names}
	return &kmsg.DescribeConfigsRequest{Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{r}}
}

// alterConfigs takes configs as name=value.
func alterConfigs(topic string, configs ...string) *kmsg.AlterConfigsRequest {
	r := kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}
	for _, config := range configs {
		name, value, _ := strings.Cut(config, "=")
		r.Configs = append(r.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	return &kmsg.AlterConfigsRequest{Version: 2, Resources: []kmsg.AlterConfigsRequestResource{r}}
}

// editConfigs takes edits as name=value, name+=items and name-=items. A bare name is deleted.
func editConfigs(topic string, edits ...string) *kmsg.IncrementalAlterConfigsRequest {
	r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}
	for _, edit := range edits {
		name, value, hasValue := strings.Cut(edit, "=")
		c := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: strings.TrimRight(name, "+-"), Value: &value}
		switch {
		case !hasValue:
			c.Op = kmsg.IncrementalAlterConfigOpDelete
			c.Value = nil
		case strings.HasSuffix(name, "+"):
			c.Op = kmsg.IncrementalAlterConfigOpAppend
		case strings.HasSuffix(name, "-"):
			c.Op = kmsg.IncrementalAlterConfigOpSubtract
		}
		r.Configs = append(r.Configs, c)
	}
	return &kmsg.IncrementalAlterConfigsRequest{Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{r}}
}

func deleteRecords(topic string, offsets ...int64) *kmsg.DeleteRecordsRequest {
	t := kmsg.DeleteRecordsRequestTopic{Topic: topic}
	for i, offset := range offsets {
		t.Partitions = append(t.Partitions, kmsg.DeleteRecordsRequestTopicPartition{Partition: int32(i), Offset: offset})
	}
	return &kmsg.DeleteRecordsRequest{Version: 2, Topics: []kmsg.DeleteRecordsRequestTopic{t}, TimeoutMillis: longPoll}
}

// declared returns name=value for each config that is set on a topic.
func (c *conn) declared(topic string) string {
	c.t.Helper()
	var list []string
	for _, config := range c.want(0, describeConfigs(topic)).(*kmsg.DescribeConfigsResponse).Resources[0].Configs {
		if config.Source == kmsg.ConfigSourceDynamicTopicConfig {
			list = append(list, config.Name+"="+*config.Value)
		}
	}
	return strings.Join(list, " ")
}

// configs returns name=value for each config, with a star if it is set on the topic.
func (c *conn) configs(q *kmsg.DescribeConfigsRequest) string {
	c.t.Helper()
	var list []string
	for _, config := range c.want(0, q).(*kmsg.DescribeConfigsResponse).Resources[0].Configs {
		text := config.Name + "=" + *config.Value
		if config.Source == kmsg.ConfigSourceDynamicTopicConfig {
			text += "*"
		}
		list = append(list, text)
	}
	slices.Sort(list)
	return strings.Join(list, " ")
}

// batch is of a producer that is not idempotent.
func batch(values ...string) kmsg.RecordBatch {
	now := time.Now().UnixMilli()
	b := kmsg.RecordBatch{
		Magic: 2, PartitionLeaderEpoch: -1, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1,
		FirstTimestamp: now, MaxTimestamp: now, NumRecords: int32(len(values)), LastOffsetDelta: int32(len(values) - 1),
	}
	for i, value := range values {
		record := (&kmsg.Record{OffsetDelta: int32(i), Value: []byte(value)}).AppendTo(nil)[1:] // without its length
		b.Records = append(binary.AppendVarint(b.Records, int64(len(record))), record...)
	}
	return b
}

func sequenced(producer int64, sequence int32, values ...string) kmsg.RecordBatch {
	b := batch(values...)
	b.ProducerID = producer
	b.ProducerEpoch = 0
	b.FirstSequence = sequence
	return b
}

// filler returns count values of a size.
func filler(count, size int) []string {
	return slices.Repeat([]string{strings.Repeat("x", size)}, count)
}

func produce(topic string, batches ...kmsg.RecordBatch) *kmsg.ProduceRequest {
	const lengthAt, checksumAt = 8, 17 // each covers what follows it
	t := kmsg.ProduceRequestTopic{Topic: topic}
	for i, b := range batches {
		data := b.AppendTo(nil)
		binary.BigEndian.PutUint32(data[lengthAt:], uint32(len(data[lengthAt+4:])))
		binary.BigEndian.PutUint32(data[checksumAt:], crc32.Checksum(data[checksumAt+4:], crc32.MakeTable(crc32.Castagnoli)))
		t.Partitions = append(t.Partitions, kmsg.ProduceRequestTopicPartition{Partition: int32(i), Records: data})
	}
	return &kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: longPoll, Topics: []kmsg.ProduceRequestTopic{t}}
}

func produced(a kmsg.Response) []kmsg.ProduceResponseTopicPartition {
	return a.(*kmsg.ProduceResponse).Topics[0].Partitions
}

// store adds a batch to partition 0, and returns its offset.
func (c *conn) store(topic string, values ...string) int64 {
	c.t.Helper()
	return produced(c.want(0, produce(topic, batch(values...))))[0].BaseOffset
}

// fetch waits until it has a record or an error.
func fetch(topic string, offsets ...int64) *kmsg.FetchRequest {
	const bytesMax = 50 << 20
	t := kmsg.FetchRequestTopic{Topic: topic}
	for i, offset := range offsets {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition = int32(i)
		p.FetchOffset = offset
		p.PartitionMaxBytes = bytesMax
		t.Partitions = append(t.Partitions, p)
	}
	q := kmsg.NewPtrFetchRequest()
	q.Version = 12
	q.MaxWaitMillis = longPoll
	q.MinBytes = 1
	q.MaxBytes = bytesMax
	q.Topics = []kmsg.FetchRequestTopic{t}
	return q
}

func fetched(a kmsg.Response) []kmsg.FetchResponseTopicPartition {
	return a.(*kmsg.FetchResponse).Topics[0].Partitions
}

// recordsOf decodes a partition with franz-go's checks.
func recordsOf(t *testing.T, p kmsg.FetchResponseTopicPartition) []*kgo.Record {
	t.Helper()
	decoded, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{}, &p, kgo.DefaultDecompressor(), nil)
	harness.Must(t, decoded.Err)
	return decoded.Records
}

// listed shows records as offset:value.
func listed(records []*kgo.Record) string {
	var list []string
	for _, r := range records {
		list = append(list, fmt.Sprintf("%d:%s", r.Offset, r.Value))
	}
	return strings.Join(list, " ")
}

// each visits the records of partition 0 from an offset to the present end.
func (c *conn) each(topic string, from int64, visit func(*kgo.Record)) {
	c.t.Helper()
	for end := c.offset(topic, latest); from < end; {
		for _, r := range recordsOf(c.t, fetched(c.want(0, fetch(topic, from)))[0]) {
			visit(r)
			from = r.Offset + 1
		}
	}
}

func (c *conn) wantLog(topic string, from int64, want string) {
	c.t.Helper()
	var records []*kgo.Record
	c.each(topic, from, func(r *kgo.Record) { records = append(records, r) })
	same(c.t, "V1: the records of "+topic, listed(records), want)
}

// wantNothing fails unless a short poll has neither records nor an error. It returns the high watermark.
func (c *conn) wantNothing(topic string, from int64) int64 {
	c.t.Helper()
	q := fetch(topic, from)
	q.MaxWaitMillis = 20
	p := fetched(c.want(0, q))[0]
	same(c.t, "V2: records", listed(recordsOf(c.t, p)), "")
	return p.HighWatermark
}

func listOffsets(topic string, at int64) *kmsg.ListOffsetsRequest {
	t := kmsg.ListOffsetsRequestTopic{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: at}}}
	return &kmsg.ListOffsetsRequest{Version: 6, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{t}}
}

func (c *conn) search(topic string, at int64) kmsg.ListOffsetsResponseTopicPartition {
	c.t.Helper()
	return c.want(0, listOffsets(topic, at)).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
}

func (c *conn) offset(topic string, at int64) int64 {
	c.t.Helper()
	return c.search(topic, at).Offset
}

func commit(group, topic string, offset int64) *kmsg.OffsetCommitRequest {
	t := kmsg.OffsetCommitRequestTopic{Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}}}
	return &kmsg.OffsetCommitRequest{Version: 8, Group: group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{t}}
}

func offsetFetch(group, topic string, partitions ...int32) *kmsg.OffsetFetchRequest {
	return &kmsg.OffsetFetchRequest{Version: 7, Group: group, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: partitions}}}
}

// positions shows the answer to an OffsetFetch as topic/partition=offset, each with its metadata and its code if it has any.
func positions(a kmsg.Response) string {
	var list []string
	for _, t := range a.(*kmsg.OffsetFetchResponse).Topics {
		for _, p := range t.Partitions {
			list = append(list, strings.TrimSuffix(fmt.Sprintf("%s/%d=%d%s!%d", t.Topic, p.Partition, p.Offset, *p.Metadata, p.ErrorCode), "!0"))
		}
	}
	return strings.Join(list, " ")
}

func (c *conn) allPositions(group string) string {
	c.t.Helper()
	return positions(c.ask(&kmsg.OffsetFetchRequest{Version: 7, Group: group}))
}

func (c *conn) wantPosition(group, topic string, want int64) {
	c.t.Helper()
	same(c.t, "K4: the offset of "+group, positions(c.want(0, offsetFetch(group, topic, 0))), fmt.Sprintf("%s/0=%d", topic, want))
}
