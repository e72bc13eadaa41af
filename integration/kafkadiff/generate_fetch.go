package kafkadiff

import (
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// These stand for a partition's ends in place of a time. Some clients commit them too.
const latest, earliest = -1, -2

const fetchBytes = 50 << 20

func (g *generator) newFetch() *kmsg.FetchRequest {
	q := kmsg.NewPtrFetchRequest()
	q.Version = g.version(kmsg.Fetch)
	q.MaxBytes = fetchBytes
	q.MinBytes = 1
	q.MaxWaitMillis = 1
	q.IsolationLevel = int8(g.IntN(2))
	return q
}

func fetchAt(p *partitionModel, offset int64) kmsg.FetchRequestTopicPartition {
	at := kmsg.NewFetchRequestTopicPartition()
	at.Partition = p.number
	at.FetchOffset = offset
	at.PartitionMaxBytes = fetchBytes
	return at
}

func (g *generator) readBack(p *partitionModel, from int64) {
	q := g.newFetch()
	q.Topics = []kmsg.FetchRequestTopic{{Topic: p.topic, Partitions: []kmsg.FetchRequestTopicPartition{fetchAt(p, max(from, p.start))}}}
	g.add(q)
}

func (g *generator) fetch() {
	q := g.newFetch()
	q.MaxBytes = mostly[int32](g, 3, fetchBytes, 0, 1, 300, 5000, math.MaxInt32)
	q.MinBytes = mostly[int32](g, 4, 1, 0, -1, math.MaxInt32)
	q.MaxWaitMillis = mostly[int32](g, 4, 1, 0, -1)
	for _, list := range g.somePartitions() {
		t := kmsg.FetchRequestTopic{Topic: list[0].topic}
		for _, p := range list {
			at := fetchAt(p, mostly(g, 3, p.start+g.Int64N(p.end-p.start+1), 0, p.end, p.end+1, -1, -2, math.MaxInt64, math.MinInt64))
			at.PartitionMaxBytes = mostly[int32](g, 3, fetchBytes, 0, 1, 300, 5000, math.MaxInt32)
			t.Partitions = append(t.Partitions, at)
		}
		q.Topics = append(q.Topics, t)
	}
	first := &q.Topics[0].Partitions[0]
	step := Step{request: q}
	g.vary(&step, 3, []variation{
		{"an unknown session", func() {
			q.SessionID = 77
			q.SessionEpoch = 1
		}},
		{"the end of an unknown session", func() { q.SessionID = 77 }},
		{"a leader epoch", func() { first.CurrentLeaderEpoch = pick[int32](g, 0, 5) }},
		{"a last fetched epoch", func() {
			first.LastFetchedEpoch = 0
			first.FetchOffset = 0
		}},
		{"a rack", func() { q.Rack = "rack" }},
		{"a partition twice", func() { q.Topics[0].Partitions = append(q.Topics[0].Partitions, *first) }},
		{"no partitions", func() { q.Topics = pick(g, nil, []kmsg.FetchRequestTopic{{Topic: q.Topics[0].Topic}}) }},
	})
	if step.note == "" && g.IntN(3) == 0 {
		step.note = "a new session"
		q.SessionEpoch = 0
	}
	g.addStep(step)
}

func (g *generator) listOffsets() {
	q := &kmsg.ListOffsetsRequest{Version: g.version(kmsg.ListOffsets), ReplicaID: mostly[int32](g, 10, -1, -2), IsolationLevel: int8(g.IntN(2))}
	for _, list := range g.somePartitions() {
		t := kmsg.ListOffsetsRequestTopic{Topic: list[0].topic}
		for _, p := range list {
			timestamp := mostly[int64](g, 2, pick[int64](g, latest, earliest), 0, recordMillis+500, futureMillis, math.MaxInt64, highestTime, -4, -100)
			t.Partitions = append(t.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p.number, CurrentLeaderEpoch: -1, Timestamp: p.searchable(timestamp)})
		}
		q.Topics = append(q.Topics, t)
	}
	step := Step{request: q}
	g.vary(&step, 6, []variation{
		{"a leader epoch", func() { q.Topics[0].Partitions[0].CurrentLeaderEpoch = pick[int32](g, 0, 5) }},
		{"a partition twice", func() {
			t := &q.Topics[0]
			t.Partitions = append(t.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: t.Partitions[0].Partition, CurrentLeaderEpoch: -1, Timestamp: latest})
		}},
	})
	g.addStep(step)
}
