package whole

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file builds Produce and Fetch requests, and takes their answers apart.

// The values of acks.
const (
	acksAll    = -1
	acksNone   = 0
	acksLeader = 1
)

// zstdFetchMin is the first version of Fetch whose clients know zstd.
const zstdFetchMin = 10

// anyTags now and then returns a field of a later release, which the port must skip.
func anyTags() (tags kmsg.Tags) {
	if rand.IntN(4) == 0 {
		tags.Set(200, []byte("unknown"))
	}
	return tags
}

// addressedBatch is one partition of a Produce.
type addressedBatch struct {
	to   topicPartition
	data []byte
}

func (p topicPartition) gets(b *kmsg.RecordBatch) addressedBatch {
	return addressedBatch{to: p, data: seal(b)}
}

func produceRequest(acks int16, batches ...addressedBatch) *kmsg.ProduceRequest {
	q := &kmsg.ProduceRequest{Acks: acks, TimeoutMillis: 10_000, UnknownTags: anyTags()}
	for _, b := range batches {
		if len(q.Topics) == 0 || q.Topics[len(q.Topics)-1].Topic != b.to.topic {
			q.Topics = append(q.Topics, kmsg.ProduceRequestTopic{Topic: b.to.topic, UnknownTags: anyTags()})
		}
		t := &q.Topics[len(q.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.ProduceRequestTopicPartition{Partition: b.to.number, Records: b.data, UnknownTags: anyTags()})
	}
	return q
}

// produced is the answer for one partition.
type produced struct {
	err  error
	base int64
}

func (p produced) String() string {
	return fmt.Sprintf("the offset %d and the error %v", p.base, p.err)
}

func readProduced(q *kmsg.ProduceRequest, a *kmsg.ProduceResponse) (map[topicPartition]produced, error) {
	all := map[topicPartition]produced{}
	for _, t := range a.Topics {
		for _, p := range t.Partitions {
			got := produced{err: kerr.ErrorForCode(p.ErrorCode), base: p.BaseOffset}
			if (got.err == nil) != (got.base >= 0) {
				return nil, fmt.Errorf("a Produce gets the offset %d with the code %d", p.BaseOffset, p.ErrorCode)
			}
			if p.LogAppendTime != -1 { // clients would report it as the records' timestamp
				return nil, fmt.Errorf("a Produce gets the append time %d", p.LogAppendTime)
			}
			if errors.Is(got.err, kerr.UnknownProducerID) && a.Version >= 5 && p.LogStartOffset < 0 {
				return nil, fmt.Errorf("%w comes without a log start offset, so Java would retry for ever", got.err)
			}
			all[topicPartition{topic: t.Topic, number: p.Partition}] = got
		}
	}
	for _, t := range q.Topics {
		for _, p := range t.Partitions {
			if _, found := all[topicPartition{topic: t.Topic, number: p.Partition}]; !found {
				return nil, fmt.Errorf("the answer to a Produce lacks partition %d of %s", p.Partition, t.Topic)
			}
		}
	}
	return all, nil
}

// fetchLimits says when a Fetch is to be answered, and with how much.
type fetchLimits struct {
	wait                                  time.Duration
	bytesMin, bytesMax, partitionBytesMax int
}

// usualLimits are the clients' defaults.
var usualLimits = fetchLimits{wait: 500 * time.Millisecond, bytesMin: 1, bytesMax: 50 << 20, partitionBytesMax: 1 << 20}

func (l fetchLimits) request(from ...partitionOffset) *kmsg.FetchRequest {
	q := kmsg.NewPtrFetchRequest()
	q.MaxWaitMillis = int32(l.wait.Milliseconds())
	q.MinBytes = int32(l.bytesMin)
	q.MaxBytes = int32(l.bytesMax)
	for _, at := range from {
		if len(q.Topics) == 0 || q.Topics[len(q.Topics)-1].Topic != at.partition.topic {
			q.Topics = append(q.Topics, kmsg.FetchRequestTopic{Topic: at.partition.topic, UnknownTags: anyTags()})
		}
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition = at.partition.number
		p.FetchOffset = at.offset
		p.UnknownTags = anyTags()
		p.PartitionMaxBytes = int32(l.partitionBytesMax)
		t := &q.Topics[len(q.Topics)-1]
		t.Partitions = append(t.Partitions, p)
	}
	return q
}

// fetchedPartition is the answer for one partition.
type fetchedPartition struct {
	err     error
	records []fetchedRecord
	bytes   int
	// units counts what a limit can't split. That is a record, unless the partition may have packed batches.
	units      int
	skipped    int   // the records of the first batch that precede the request's offset; records lacks them
	compressed int   // batches
	first, end int64 // the log start offset, which is -1 in version 4, and the high watermark
}

func (p fetchedPartition) String() string {
	text := fmt.Sprintf("%d records, the bounds %d and %d, and the error %v", len(p.records), p.first, p.end, p.err)
	if len(p.records) > 0 {
		text = fmt.Sprintf("from offset %d on %s", p.records[0].offset, text)
	}
	return text
}

// readFetched checks what holds for every answer, even during a fault.
func readFetched(q *kmsg.FetchRequest, a *kmsg.FetchResponse, mayBePacked bool) (map[topicPartition]fetchedPartition, error) {
	isUnwanted := a.SessionID != 0 && q.SessionEpoch < 0
	if a.ErrorCode != 0 || isUnwanted || a.ThrottleMillis != 0 {
		return nil, fmt.Errorf("a Fetch gets the code %d, the session %d and a throttle of %d ms", a.ErrorCode, a.SessionID, a.ThrottleMillis)
	}
	all := map[topicPartition]fetchedPartition{}
	for _, t := range a.Topics {
		for _, p := range t.Partitions {
			batches, err := readBatches(p.RecordBatches, mayBePacked)
			if err != nil {
				return nil, err
			}
			if p.LastStableOffset != p.HighWatermark || p.PreferredReadReplica != -1 || len(p.AbortedTransactions) > 0 {
				return nil, fmt.Errorf("a Fetch with the high watermark %d has the last stable offset %d, the preferred replica %d and %d aborted transactions",
					p.HighWatermark, p.LastStableOffset, p.PreferredReadReplica, len(p.AbortedTransactions))
			}
			if q.Version < zstdFetchMin && slices.ContainsFunc(batches, func(b fetchedBatch) bool { return b.codec == zstdCodec }) {
				return nil, fmt.Errorf("version %d of Fetch gets a batch in zstd", q.Version)
			}
			partition := topicPartition{topic: t.Topic, number: p.Partition}
			got := fetchedPartition{err: kerr.ErrorForCode(p.ErrorCode), bytes: len(p.RecordBatches), first: p.LogStartOffset, end: p.HighWatermark}
			got.add(batches)
			if mayBePacked && len(batches) > 0 {
				got.units = len(batches)
				got.skipTo(offsetAsked(q, partition), batches[0])
			}
			all[partition] = got
		}
	}
	return all, checkFetched(q, all)
}

func (p *fetchedPartition) add(batches []fetchedBatch) {
	for _, b := range batches {
		p.records = append(p.records, b.records...)
		p.compressed += int(min(b.codec, 1))
	}
	p.units = len(p.records)
}

// skipTo keeps the first batch's last record. So checkOffsets fails if that batch has nothing for the reader.
func (p *fetchedPartition) skipTo(offset int64, first fetchedBatch) {
	p.skipped = int(min(max(offset-first.records[0].offset, 0), int64(len(first.records)-1)))
	p.records = p.records[p.skipped:]
}

func offsetAsked(q *kmsg.FetchRequest, of topicPartition) int64 {
	for _, t := range q.Topics {
		for _, p := range t.Partitions {
			if t.Topic == of.topic && p.Partition == of.number {
				return p.FetchOffset
			}
		}
	}
	return 0
}

// checkFetched allows only an answer's first record or packed batch to exceed a limit.
func checkFetched(q *kmsg.FetchRequest, all map[topicPartition]fetchedPartition) error {
	var bytes, units, oversized int
	for _, t := range q.Topics {
		for _, p := range t.Partitions {
			at := topicPartition{topic: t.Topic, number: p.Partition}.at(p.FetchOffset)
			got, found := all[at.partition]
			if !found {
				return fmt.Errorf("the answer to a Fetch lacks %v", at.partition)
			}
			if err := got.checkOffsets(at.offset); err != nil {
				return fmt.Errorf("a Fetch at %v %w", at, err)
			}
			bytes += got.bytes
			units += got.units
			if got.bytes > int(p.PartitionMaxBytes) {
				oversized += got.units
			}
		}
	}
	if exceeds := bytes > int(q.MaxBytes) && units > 1; exceeds || oversized > 1 {
		return fmt.Errorf("a Fetch for %d bytes gets %d in %d records or batches, and %d of those are beyond their partitions' limits", q.MaxBytes, bytes, units, oversized)
	}
	return nil
}

func (p fetchedPartition) checkOffsets(next int64) error {
	for _, r := range p.records {
		if r.offset < next {
			return fmt.Errorf("gets offset %d in place of %d", r.offset, next)
		}
		next = r.offset + 1
	}
	switch {
	case p.err != nil && len(p.records) > 0:
		return fmt.Errorf("gets records with %w", p.err)
	case p.err == nil && (p.end < next || p.first > p.end):
		return fmt.Errorf("reads up to %d, but gets the log start offset %d and the high watermark %d", next, p.first, p.end)
	}
	return nil
}
