package kafkadiff

import "github.com/twmb/franz-go/pkg/kmsg"

// createPartitions grows only topics of its own. A lasting one would make Millrace's groups rebalance, whereas Kafka
// leaves that to their clients.
func (g *generator) createPartitions() {
	old := &partitionModel{topic: g.scratchName()}
	g.add(g.newTopic(old.topic, 1))
	g.produceTo(old)
	group := g.scratchName()
	g.add(&kmsg.OffsetCommitRequest{Version: g.version(kmsg.OffsetCommit), Group: group, Generation: -1, RetentionTimeMillis: -1, Topics: []kmsg.OffsetCommitRequestTopic{
		{Topic: old.topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1, Timestamp: -1, LeaderEpoch: -1}}},
	}})
	q := &kmsg.CreatePartitionsRequest{Version: g.version(kmsg.CreatePartitions), TimeoutMillis: timeoutMillis, ValidateOnly: g.oneIn(4)}
	q.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: old.topic, Count: int32(2 + g.IntN(3))}}
	t := &q.Topics[0]
	step := Step{request: q}
	g.vary(&step, 2, []variation{
		{"an odd count", func() { t.Count = pick[int32](g, -1, 0, 1) }},
		{"a lasting topic's count", func() {
			lasting := pick(g, g.topics...)
			*t = kmsg.CreatePartitionsRequestTopic{Topic: lasting.name, Count: int32(len(lasting.partitions))}
		}},
		{"beside a missing topic", func() {
			q.Topics = append(q.Topics, kmsg.CreatePartitionsRequestTopic{Topic: g.missingTopic(), Count: 2})
		}},
		{"a name twice", func() { q.Topics = append(q.Topics, kmsg.CreatePartitionsRequestTopic{Topic: t.Topic, Count: 5}) }},
		{"a placement", func() {
			t.Count = pick[int32](g, 1, 2, 2, 3)
			t.Assignment = []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: []int32{pick[int32](g, theBroker, theBroker, 77)}}}
		}},
		{"an empty placement", func() { t.Assignment = []kmsg.CreatePartitionsRequestTopicAssignment{} }},
	})
	g.addStep(step)
	g.readTopicBack(old.topic)
	added := &partitionModel{topic: old.topic, number: 1}
	g.produceTo(added)
	g.readBack(old, 0)
	g.readBack(added, 0)
	g.readOffsetsBack(group, [][]*partitionModel{{old, added}})
}

func (g *generator) produceTo(p *partitionModel) {
	version := g.versionFrom(kmsg.Produce, batchesSince)
	b := g.nextBatch(p, version)
	g.addStep(Step{request: produceOne(version, p, b.encode()), note: b.String()})
}

func (g *generator) describeLogDirs() {
	q := &kmsg.DescribeLogDirsRequest{Version: g.version(kmsg.DescribeLogDirs)}
	if !g.oneIn(4) { // null means all topics
		q.Topics = []kmsg.DescribeLogDirsRequestTopic{}
		byTopic := g.somePartitions()
		for _, list := range mostly(g, 5, byTopic, nil, append(byTopic, byTopic[0])) {
			t := kmsg.DescribeLogDirsRequestTopic{Topic: list[0].topic}
			for _, p := range list {
				t.Partitions = append(t.Partitions, p.number)
			}
			q.Topics = append(q.Topics, t)
		}
	}
	g.add(q)
}
