package kafkadiff

import (
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file deletes records, offsets and groups. generate_topics.go deletes topics.

// deleteRecords takes the lasting topics, so that all later requests meet partitions that begin above 0.
func (g *generator) deleteRecords() {
	q := &kmsg.DeleteRecordsRequest{Version: g.version(kmsg.DeleteRecords), TimeoutMillis: timeoutMillis}
	byTopic := g.somePartitions()
	for _, list := range byTopic {
		t := kmsg.DeleteRecordsRequestTopic{Topic: list[0].topic}
		for _, p := range list {
			offset := mostly(g, 2, g.Int64N(p.end+1), 0, p.start, p.end, p.end+1, latest, earliest, -3, math.MaxInt64)
			t.Partitions = append(t.Partitions, kmsg.DeleteRecordsRequestTopicPartition{Partition: p.number, Offset: offset})
			p.hasDeletions = true
			if offset == latest {
				p.start = p.end
			} else if offset <= p.end {
				p.start = max(p.start, offset)
			}
		}
		q.Topics = append(q.Topics, t)
	}
	step := Step{request: q}
	g.vary(&step, 8, []variation{
		{"a partition twice", func() {
			t := &q.Topics[0]
			t.Partitions = append([]kmsg.DeleteRecordsRequestTopicPartition{{Partition: t.Partitions[0].Partition, Offset: latest}}, t.Partitions...)
		}},
		{"a topic without partitions", func() { q.Topics = append(q.Topics, kmsg.DeleteRecordsRequestTopic{Topic: g.oddTopic().name}) }},
	})
	g.addStep(step)

	starts := &kmsg.ListOffsetsRequest{Version: g.version(kmsg.ListOffsets), ReplicaID: -1}
	for _, list := range byTopic {
		t := kmsg.ListOffsetsRequestTopic{Topic: list[0].topic}
		for _, p := range list {
			t.Partitions = append(t.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p.number, CurrentLeaderEpoch: -1, Timestamp: mostly[int64](g, 4, earliest, latest)})
		}
		starts.Topics = append(starts.Topics, t)
	}
	g.add(starts)
	p := byTopic[0][0]
	below := g.newFetch()
	below.Topics = []kmsg.FetchRequestTopic{{Topic: p.topic, Partitions: []kmsg.FetchRequestTopicPartition{fetchAt(p, max(p.start-1, 0))}}}
	g.add(below)
	g.readBack(p, 0)
}

// groupToDelete returns a lasting group, which may have members, or a new one with offsets, or an odd one.
func (g *generator) groupToDelete() string {
	if g.oneIn(2) {
		return g.groupID()
	}
	q := &kmsg.OffsetCommitRequest{Version: g.version(kmsg.OffsetCommit), Group: g.scratchName(), Generation: -1, RetentionTimeMillis: -1}
	for _, list := range g.somePartitions() {
		t := kmsg.OffsetCommitRequestTopic{Topic: list[0].topic}
		for _, p := range list {
			t.Partitions = append(t.Partitions, kmsg.OffsetCommitRequestTopicPartition{
				Partition: p.number, Offset: p.start + g.Int64N(3), Timestamp: -1, LeaderEpoch: -1, Metadata: pick(g, nil, new("note")),
			})
		}
		q.Topics = append(q.Topics, t)
	}
	g.add(q)
	return q.Group
}

func (g *generator) readGroupBack(group string) {
	g.add(&kmsg.OffsetFetchRequest{Version: g.versionFrom(kmsg.OffsetFetch, 2), Group: group})
	g.describe(group)
}

func (g *generator) deleteGroups() {
	var groups []string
	for range mostly(g, 3, 1, 0, 2, 3) {
		groups = append(groups, g.groupToDelete())
	}
	g.add(&kmsg.DeleteGroupsRequest{Version: g.version(kmsg.DeleteGroups), Groups: groups})
	for _, group := range groups {
		g.readGroupBack(group)
	}
}

func (g *generator) deleteOffsets() {
	q := &kmsg.OffsetDeleteRequest{Group: g.groupToDelete()}
	byTopic := g.somePartitions()
	if g.oneIn(3) { // no member reads this topic
		odd := pick(g, g.oddTopic().partitions...)
		byTopic = append(byTopic, []*partitionModel{odd})
		if g.oneIn(2) {
			g.commitInOddTopic(q.Group, odd)
		}
	}
	for _, list := range mostly(g, 8, byTopic, nil, append(byTopic, byTopic[0])) {
		t := kmsg.OffsetDeleteRequestTopic{Topic: list[0].topic}
		for _, p := range list {
			t.Partitions = append(t.Partitions, kmsg.OffsetDeleteRequestTopicPartition{Partition: p.number})
		}
		q.Topics = append(q.Topics, t)
	}
	g.add(q)
	g.readGroupBack(q.Group)
}

// commitInOddTopic gives a lasting group an offset that its members don't need. The group then has one new member.
func (g *generator) commitInOddTopic(name string, p *partitionModel) {
	for _, group := range g.groups {
		if group.name != name {
			continue
		}
		g.empty(group)
		g.add(&kmsg.OffsetCommitRequest{Version: g.version(kmsg.OffsetCommit), Group: name, Generation: -1, RetentionTimeMillis: -1, Topics: []kmsg.OffsetCommitRequestTopic{
			{Topic: p.topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: p.number, Offset: 2, Timestamp: -1, LeaderEpoch: -1}}},
		}})
		join, _ := g.newJoin(group, g.addMember(group))
		g.addStep(join)
	}
}
