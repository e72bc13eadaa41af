package kafkadiff

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fetch reads as a consumer does, until each partition has an error or is at its high watermark. Kafka returns whole
// batches, with records before the wanted offset and a cut one at the end, so only the result of reading on can agree.
// The answer has the fields of the first response, and all records.
func (s *session) fetch(first *kmsg.FetchRequest) (Answer, error) {
	q := *first
	q.Topics = slices.Clone(q.Topics)
	for i := range q.Topics {
		q.Topics[i].Partitions = slices.Clone(q.Topics[i].Partitions)
	}
	var answer Answer
	var session fetchSession
	err := await("a Fetch has reached the end", func() (bool, error) {
		a, err := session.ask(s.conn, &q)
		if err != nil {
			return false, err
		}
		read := Answer{}
		done := readRecords(&q, a, read)
		for i := range q.Topics { // only the first request names a partition twice
			q.Topics[i].Partitions = lastOfEach(q.Topics[i].Partitions)
		}
		if answer == nil {
			answer = s.read(Step{request: first}, a)
		}
		maps.Copy(answer, read)
		return done && session.isAtEnd(&q), nil
	})
	if err == nil && session.id != 0 {
		err = session.try(s.conn, first, &q, answer)
	}
	return answer, err
}

// readRecords moves a response's records into an answer, and the request's offsets behind them.
func readRecords(q *kmsg.FetchRequest, a *kmsg.FetchResponse, into Answer) (done bool) {
	done = true
	var batches, bytes int
	for _, t := range a.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			path := partitionPath(t.Topic, p.Partition)
			asked := askedPartition(q, t.Topic, p.Partition)
			if asked == nil || p.ErrorCode != 0 {
				done = done && p.ErrorCode != kerr.NotLeaderForPartition.Code
				p.RecordBatches = nil
				continue
			}
			count := 0
			decoded, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: asked.FetchOffset, KeepControlRecords: true}, p, kgo.DefaultDecompressor(), func(kgo.FetchBatchMetrics) { count++ })
			for _, r := range decoded.Records {
				addRecord(into, path+subject("record", r.Offset), r)
			}
			if decoded.Err != nil {
				into[path+outcome] = "unreadable"
			}
			if count > 1 && len(p.RecordBatches) > int(asked.PartitionMaxBytes) {
				into[path+"overLimit"] = "true"
			}
			batches += count
			bytes += len(p.RecordBatches)
			p.RecordBatches = nil
			asked.FetchOffset = next
			if next < p.HighWatermark && decoded.Err == nil {
				done = false
			}
		}
	}
	if batches > 1 && bytes > int(q.MaxBytes) { // only the first batch may exceed a limit, so that a consumer can go on
		into["overLimit"] = "true"
	}
	return done
}

func lastOfEach(partitions []kmsg.FetchRequestTopicPartition) (kept []kmsg.FetchRequestTopicPartition) {
	for i, p := range partitions {
		if !slices.ContainsFunc(partitions[i+1:], func(later kmsg.FetchRequestTopicPartition) bool { return later.Partition == p.Partition }) {
			kept = append(kept, p)
		}
	}
	return kept
}

// askedPartition returns the last entry of a partition, which is the one that counts on Kafka.
func askedPartition(q *kmsg.FetchRequest, topic string, partition int32) (asked *kmsg.FetchRequestTopicPartition) {
	for _, t := range q.Topics {
		for i := range t.Partitions {
			if t.Topic == topic && t.Partitions[i].Partition == partition {
				asked = &t.Partitions[i]
			}
		}
	}
	return asked
}

func addRecord(a Answer, path string, r *kgo.Record) {
	var headers []string
	for _, h := range r.Headers {
		headers = append(headers, showText(h.Key)+"="+showBytes(h.Value))
	}
	a[path+"listed"] = "true"
	a[path+"content"] = fmt.Sprintf("key=%s value=%s headers=[%s]", showBytes(r.Key), showBytes(r.Value), strings.Join(headers, " "))
	a[path+"timestamp"] = showTime(r.Timestamp.UnixMilli())
	if r.Attrs.TimestampType() != 0 || r.Attrs.IsControl() || r.Attrs.IsTransactional() {
		a[path+"attributes"] = fmt.Sprint(r.Attrs.TimestampType(), r.Attrs.IsControl(), r.Attrs.IsTransactional())
	}
}
