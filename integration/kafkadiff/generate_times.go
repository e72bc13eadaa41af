package kafkadiff

import (
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// highestTime asks for the record with the highest timestamp.
const highestTime = -3

// searchable replaces a search by time in a lasting partition that has lost records. Such a partition has several
// segments on Kafka, which looks only into the first one that reaches the time. If that one's late records are deleted,
// Kafka finds nothing. searchByTime covers deleted records in one segment.
func (p *partitionModel) searchable(timestamp int64) int64 {
	if searches := timestamp >= 0 || timestamp == highestTime; p.hasDeletions && searches {
		return earliest
	}
	return timestamp
}

// searchByTime searches records whose timestamps are out of order, before and after some of them are deleted.
func (g *generator) searchByTime(timestampType string) {
	const spreadMillis = 60
	p := &partitionModel{topic: g.scratchName()}
	q := g.newTopic(p.topic, 1)
	q.Topics[0].Configs = []configValue{
		config("message.timestamp.type", timestampType), config("compression.type", pick(g, "producer", "uncompressed")),
	}
	g.add(q)
	g.readConfigsBack(p.topic)
	producer := g.newProducer(p)
	for range 4 {
		version := g.versionFrom(kmsg.Produce, batchesSince)
		b := g.batch(version)
		b.FirstTimestamp = recordMillis + g.Int64N(spreadMillis)
		for i := range b.records {
			b.records[i].TimestampDelta64 = g.Int64N(spreadMillis/2) - spreadMillis/4
		}
		p.end += int64(b.NumRecords)
		step := Step{request: produceOne(version, p, producer.number(b).encode()), note: b.String()}
		for range mostly(g, 3, 1, 2) {
			g.addStep(step)
		}
	}
	search := func() {
		for _, timestamp := range []int64{0, recordMillis + g.Int64N(spreadMillis), recordMillis + g.Int64N(spreadMillis), recordMillis + spreadMillis, pick[int64](g, futureMillis, math.MaxInt64), highestTime} {
			version := g.version(kmsg.ListOffsets)
			if timestamp == highestTime {
				version = g.versionFrom(kmsg.ListOffsets, 7)
			}
			partition := kmsg.ListOffsetsRequestTopicPartition{CurrentLeaderEpoch: -1, Timestamp: timestamp}
			g.add(&kmsg.ListOffsetsRequest{Version: version, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{
				{Topic: p.topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{partition}},
			}})
		}
	}
	g.readBack(p, 0)
	search()
	g.add(&kmsg.DeleteRecordsRequest{Version: g.version(kmsg.DeleteRecords), TimeoutMillis: timeoutMillis, Topics: []kmsg.DeleteRecordsRequestTopic{
		{Topic: p.topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: g.Int64N(p.end)}}},
	}})
	search()
}
