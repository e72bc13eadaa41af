package clients

import (
	"context"
	"fmt"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
)

// A countedLog has every stored copy of each number.
type countedLog map[int][]countedRecord

// readCountedLog reads topics from their start to their present end. No partition may be empty.
func readCountedLog(t *testing.T, addrs []string, partitions int, topics ...string) countedLog {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), hangs)
	defer cancel()
	client := dialAsKafkaGuest(t, addrs, kgo.ConsumeTopics(topics...), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer client.Close()
	ends := askEnds(ctx, t, client, partitions, topics)
	log := countedLog{}
	for len(ends) > 0 {
		fetches := client.PollFetches(ctx)
		harness.Must(t, fetches.Err())
		for _, r := range fetches.Records() {
			number, err := strconv.Atoi(string(r.Value))
			harness.Must(t, err)
			record := countedRecord{number: number, topic: r.Topic, partition: r.Partition, offset: r.Offset, at: r.Timestamp}
			log[number] = append(log[number], record)
			if r.Offset+1 >= ends[record.topicPartition()] {
				delete(ends, record.topicPartition())
			}
		}
	}
	return log
}

// askEnds returns the partitions' next offsets, by countedRecord.topicPartition.
func askEnds(ctx context.Context, t *testing.T, client *kgo.Client, partitions int, topics []string) map[string]int64 {
	t.Helper()
	const latest = -1
	ends := map[string]int64{}
	for _, topic := range topics {
		for partition := range int32(partitions) {
			request := kmsg.NewPtrListOffsetsRequest()
			request.Topics = []kmsg.ListOffsetsRequestTopic{{
				Topic:      topic,
				Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: partition, CurrentLeaderEpoch: -1, Timestamp: latest}},
			}}
			answer, err := request.RequestWith(ctx, client)
			harness.Must(t, err)
			end := answer.Topics[0].Partitions[0]
			harness.Must(t, kerr.ErrorForCode(end.ErrorCode))
			ends[countedRecord{topic: topic, partition: partition}.topicPartition()] = end.Offset
		}
	}
	return ends
}

// wantEachOnce fails unless each record is stored once, at the offset that its producer was told. It returns the counts as text.
func (log countedLog) wantEachOnce(t *testing.T, producer string, acknowledged []countedRecord) string {
	t.Helper()
	var lost, repeated, negative, misplaced int
	var wrong []countedRecord
	for _, told := range acknowledged {
		switch copies := log[told.number]; {
		case len(copies) == 0:
			lost++
		case len(copies) > 1:
			repeated++
		case told.offset < 0:
			negative++
		case !copies[0].sameOffset(told):
			misplaced++
		default:
			continue
		}
		wrong = append(wrong, told)
	}
	counts := fmt.Sprintf("%d records acknowledged, %d lost, %d stored twice, %d with a negative offset, %d with a wrong one",
		len(acknowledged), lost, repeated, negative, misplaced)
	if wrong != nil {
		t.Errorf("K1: %s has %s. It was told %v, and the log has %v", producer, counts, wrong[0], log[wrong[0].number])
	}
	return counts
}

// produceNumbers sends numbers to the client's default topic, and returns them as they were acknowledged.
func produceNumbers(t *testing.T, client *kgo.Client, first, count int) (stored []countedRecord) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), hangs)
	defer cancel()
	outcome := kgo.AbortingFirstErrPromise(client)
	var records []*kgo.Record
	for i := range count {
		records = append(records, plainNumber(first+i))
		client.Produce(ctx, records[i], outcome.Promise())
	}
	harness.Must(t, client.Flush(ctx))
	harness.Must(t, outcome.Err())
	for i, r := range records {
		stored = append(stored, countedRecord{number: first + i, topic: r.Topic, partition: r.Partition, offset: r.Offset, at: r.Timestamp})
	}
	return stored
}
